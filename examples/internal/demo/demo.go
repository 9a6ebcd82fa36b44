// Package demo provides the cluster and child processes for multi-process examples.
//
// A [Program] describes an example. Its Scenario runs in the main process, and can start, stop and
// kill child processes. Each child runs the same binary in one of the program's Roles. The main
// process prints the children's output, prefixing each line with the process name.
//
// Examples connect to the cluster at COORD_ENDPOINTS. If that variable is not set, this package builds
// coordd and runs a temporary node. The build requires the Go toolchain and the module's source.
//
// Tests run the roles as functions, with an [Env] and a coordtest cluster in a synctest bubble.
// Package demotest runs a whole program.
//
// Invariants:
//
//  1. Object names are unique to each run (see [Env.Object]), so runs can share a cluster. The
//     objects in Program.Cleanup are deleted at the end of the run.
//  2. Run waits for all child processes to exit. It stops the cluster last, so that they can close
//     their sessions.
//  3. SIGINT and SIGTERM cancel the contexts passed to the scenario and the roles.
package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
)

// cleanupTimeout limits the time for deleting the objects of a run.
const cleanupTimeout = 15 * time.Second

// The environment variables of a process with a role.
const (
	envRole = "STAGE_ROLE"
	envName = "STAGE_NAME"
	envRun  = "STAGE_RUN"
)

// A Role is the main function of a process. ctx ends when the process shall stop. Returning the
// error of ctx does not count as a failure then.
type Role func(ctx context.Context, p Env) error

// A Program is an example.
type Program struct {
	Name string
	// Scenario starts the processes and prints what happens.
	Scenario func(ctx context.Context, s *Runner) error
	Roles    map[string]Role
	// Cleanup has the objects to delete at the end, such as maps and closed channels. They have
	// the names that are passed to Env.Object.
	Cleanup []client.Ref
}

// An Env describes a process to its role.
type Env struct {
	Name string                           // different for each process
	Run  string                           // different for each run
	Args []string                         // from Runner.Start
	Say  func(format string, args ...any) // prints a line
}

// Object returns the name of an object for this run.
func (p Env) Object(name string) string { return p.Run + "/" + name }

// A Runner starts the processes of a scenario. Only the goroutine of the scenario may use it.
type Runner struct {
	Env

	endpoints string
	out       *output
	processes []*Process
}

// Run runs p, or the role for which this process was started, and returns the exit code. Call it
// from main: it reads the command line and the environment and handles signals.
func Run(p Program) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	out := &output{w: os.Stdout}
	env := Env{Name: p.Name, Args: os.Args[1:], Say: out.say}
	var err error
	if role := os.Getenv(envRole); role != "" {
		env.Name, env.Run = os.Getenv(envName), os.Getenv(envRun)
		err = p.runRole(ctx, role, env)
	} else {
		env.Run = p.Name + "-" + rand.Text()[:8]
		err = p.runScenario(ctx, &Runner{Env: env, out: out})
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", env.Name, err)
		return 1
	}
	return 0
}

func (p Program) runRole(ctx context.Context, role string, env Env) error {
	run, ok := p.Roles[role]
	if !ok {
		return fmt.Errorf("no role is named %q", role)
	}
	err := run(ctx, env)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // the process had to stop
	}
	return err
}

func (p Program) runScenario(ctx context.Context, s *Runner) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s.endpoints = os.Getenv("COORD_ENDPOINTS")
	if s.endpoints == "" {
		s.Say("building and starting coordd ...")
		cluster, err := StartCluster(ctx)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, cluster.Stop()) }()
		s.endpoints = cluster.Endpoints
	}
	err = p.Scenario(ctx, s)
	stop()
	for _, process := range s.processes {
		<-process.done
	}
	return errors.Join(err, p.deleteObjects(context.WithoutCancel(ctx), s))
}

// deleteObjects deletes the objects in Cleanup.
func (p Program) deleteObjects(ctx context.Context, s *Runner) error {
	if len(p.Cleanup) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	var errs []error
	for _, ref := range p.Cleanup {
		if err := c.Delete(ctx, ref.Kind, s.Object(ref.Name)); err != nil && !errors.Is(err, client.ErrNotFound) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Dial returns a client for the scenario itself. Roles call client.Dial.
func (s *Runner) Dial(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	return client.Dial(ctx, s.endpoints, append([]client.Option{client.WithName(s.Name)}, opts...)...)
}

// Start starts a process with a role. When ctx ends, the process gets SIGTERM, and is killed if it
// does not end.
func (s *Runner) Start(ctx context.Context, role, name string, args ...string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p, err := start(ctx, self, name, s.out, args,
		"COORD_ENDPOINTS="+s.endpoints, envRole+"="+role, envName+"="+name, envRun+"="+s.Run)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	s.processes = append(s.processes, p)
	return p, nil
}

// EnvTTL names the environment variable with a duration that overrides the argument of [WithTTL].
const EnvTTL = "STAGE_TTL"

// WithTTL is [client.WithTTL] for the short leases that the examples choose, so that nobody waits long for
// the lease of a killed process. On a machine that stalls for seconds, such leases also end while their
// processes run. Set [EnvTTL] there.
func WithTTL(ttl time.Duration) client.Option {
	if longer, err := time.ParseDuration(os.Getenv(EnvTTL)); err == nil {
		ttl = longer
	}
	return client.WithTTL(ttl)
}

// Work stands for work that takes d. It returns early if ctx ends.
func Work(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// An output serializes writes so that lines from different goroutines are not interleaved.
type output struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *output) say(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	fmt.Fprintf(o.w, format+"\n", args...)
}
