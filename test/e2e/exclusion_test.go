package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Eight shell loops increment a counter in a file. The leader is killed twice meanwhile.
func TestCounterWhileLeadersAreKilled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	kill := func() { killLeader(ctx, t, c) }
	countDuring(ctx, t, c, kill, kill)
}

// countDuring lets eight shell loops increment a counter in a file, each time in a `coordctl lock`,
// and causes the faults meanwhile. No increment may be lost, tokens must rise, and no command may
// fail.
//
// The loops count in stages, one more than there are faults. Each fault strikes when half of a
// stage is done, and the next stage begins after the fault. So every loop counts before and after
// each fault, however fast the machine is.
func countDuring(ctx context.Context, t *testing.T, c *daemons.Cluster, faults ...func()) {
	t.Helper()
	const loops, perStage = 8, 4
	total := loops * perStage * (len(faults) + 1)
	dir := t.TempDir()
	counter, tokens, stage := filepath.Join(dir, "counter"), filepath.Join(dir, "tokens"), filepath.Join(dir, "stage")
	create := func(name string) { testenv.Must(t, os.WriteFile(name, nil, 0o600)) }
	create(counter)
	create(tokens)
	create(stage + "0")
	// Only the lock protects the counter: the shell reads it, adds one, and writes it.
	increment := fmt.Sprintf(`n=$(cat %[1]s); echo $((n+1)) > %[1]s; echo $COORD_FENCING_TOKEN >> %[2]s`, counter, tokens)
	script := fmt.Sprintf(`i=0; while [ $i -lt %d ]; do
		until [ -e %s$((i/%d)) ]; do sleep 0.1; done
		%s --timeout 60 lock --ttl 30s counter -- sh -c '%s' || exit; i=$((i+1)); done`,
		total/loops, stage, perStage, coordctlBinary(t), increment)
	ended := make(chan error, loops)
	for range loops {
		go func() { ended <- shell(ctx, c, script) }()
	}
	for i, fault := range faults {
		testenv.Eventually(t, func() error {
			b, err := os.ReadFile(tokens)
			if n := bytes.Count(b, []byte("\n")); err == nil && n < loops*perStage*i+loops*perStage/2 {
				err = fmt.Errorf("%d of %d increments are done", n, total)
			}
			return err
		})
		fault()
		create(stage + strconv.Itoa(i+1))
	}
	for range loops {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	b, err := os.ReadFile(counter)
	testenv.Must(t, err)
	if got := strings.TrimSpace(string(b)); got != strconv.Itoa(total) {
		t.Errorf("the counter is %s after %d increments", got, total)
	}
	b, err = os.ReadFile(tokens)
	testenv.Must(t, err)
	last := uint64(0)
	for _, line := range strings.Fields(string(b)) {
		token, err := strconv.ParseUint(line, 10, 63)
		if err != nil || token <= last {
			t.Errorf("token %q comes after %d: %v", line, last, err)
		}
		last = token
	}
	if n := len(strings.Fields(string(b))); n != total {
		t.Errorf("there are %d tokens for %d increments", n, total)
	}
}

// shell runs a script as a client of the cluster. When ctx ends, it also kills what the script has
// started, because a coordctl that waits for a lock outlives the cluster.
func shell(ctx context.Context, c *daemons.Cluster, script string) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Env = append(os.Environ(), "COORD_ENDPOINTS="+c.Target())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run shell script: %w\n%s", err, out)
	}
	return nil
}

// 64 goroutines in four processes use a mutex, a read-write mutex and a semaphore. Meanwhile
// leaders are killed, and one is stopped for three election timeouts.
func TestExclusionOfProcesses(t *testing.T) {
	t.Parallel()
	const electionTimeout = 300 * time.Millisecond // the default of coordd
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	inside := sections{dir: t.TempDir()}
	ended := make(chan error, 4)
	for range cap(ended) {
		p := startRole(ctx, t, c, "exclude", "E2E_SECTIONS="+inside.dir)
		go func() { ended <- p.Cmd.Wait() }()
	}
	testenv.Eventually(t, func() error {
		_, err := os.Stat(inside.path("mutex.token"))
		return err
	})
	killLeader(ctx, t, c)
	leader, err := c.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Signal(syscall.SIGSTOP))
	time.Sleep(3 * electionTimeout) // this is the fault; nothing is waited for
	testenv.Must(t, leader.Signal(syscall.SIGCONT))
	killLeader(ctx, t, c)
	testenv.Must(t, inside.enter("stop"))
	for range cap(ended) {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	waitUntilEmpty(ctx, t, c)
}

// exclude is a process of TestExclusionOfProcesses. It uses the three locks until the test ends it.
func exclude(ctx context.Context) error {
	const goroutines = 16
	// With a TTL of a minute no lease ends because the machine is slow. Lost leases have their own
	// tests.
	c, err := client.Dial(ctx, "", client.WithTTL(time.Minute), client.WithName("exclude"))
	if err != nil {
		return err
	}
	errs := make([]error, goroutines)
	var running sync.WaitGroup
	for i := range errs {
		s := sections{os.Getenv("E2E_SECTIONS"), fmt.Sprintf("%d-%d", os.Getpid(), i)}
		r := rand.New(rand.NewPCG(uint64(os.Getpid()), uint64(i)))
		running.Go(func() {
			for errs[i] == nil && s.count("stop") == 0 {
				errs[i] = errors.Join(s.useMutex(ctx, c), s.useRWMutex(c, r), s.useSemaphore(ctx, c, r))
			}
		})
	}
	running.Wait()
	return errors.Join(append(errs, c.Close())...)
}

// sections is a directory with a file for each goroutine that is inside a critical section, so that
// goroutines of all processes see each other there.
type sections struct {
	dir string
	id  string // of a goroutine
}

func (s sections) path(name string) string { return filepath.Join(s.dir, name) }

// enter creates a file. It fails if the file exists, because another goroutine is inside.
func (s sections) enter(name string) error {
	f, err := os.OpenFile(s.path(name), os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("enter critical section: %w", err)
	}
	return f.Close()
}

func (s sections) leave(name string) error { return os.Remove(s.path(name)) }

func (s sections) count(pattern string) int {
	found, _ := filepath.Glob(s.path(pattern)) // the only possible error is a malformed pattern
	return len(found)
}

func (s sections) useMutex(ctx context.Context, c *client.Client) error {
	return c.Mutex("mutex").Do(ctx, func(_ context.Context, token client.Token) error {
		return errors.Join(s.enter("mutex"), s.checkToken(token), s.leave("mutex"))
	})
}

// checkToken compares a token with that of the previous holder. The mutex protects the file.
func (s sections) checkToken(token client.Token) error {
	file := s.path("mutex.token")
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	last, _ := strconv.ParseUint(string(b), 10, 64) // the first holder finds no file
	if uint64(token) <= last {
		return fmt.Errorf("token %v comes after %d", token, last)
	}
	return os.WriteFile(file, []byte(token.String()), 0o600)
}

// useRWMutex writes one time in four. Readers and writers create their own file before they look
// for others, so that of two that overlap at least one notices it.
func (s sections) useRWMutex(c *client.Client, r *rand.Rand) error {
	rw := c.RWMutex("rwmutex")
	if r.IntN(4) == 0 {
		rw.Lock()
		defer rw.Unlock()
		err := s.enter("writer")
		if n := s.count("reader-*"); n > 0 {
			err = errors.Join(err, fmt.Errorf("%d readers are beside a writer", n))
		}
		return errors.Join(err, s.leave("writer"))
	}
	rw.RLock()
	defer rw.RUnlock()
	err := s.enter("reader-" + s.id)
	if s.count("writer") > 0 {
		err = errors.Join(err, errors.New("a writer is beside a reader"))
	}
	return errors.Join(err, s.leave("reader-"+s.id))
}

func (s sections) useSemaphore(ctx context.Context, c *client.Client, r *rand.Rand) error {
	const permits = 5
	n := 1 + r.Int64N(3)
	sem := c.Semaphore("semaphore", permits)
	if err := sem.Acquire(ctx, n); err != nil {
		return err
	}
	defer sem.Release(n)
	var err error
	for i := range n {
		err = errors.Join(err, s.enter(fmt.Sprintf("permit-%s-%d", s.id, i)))
	}
	if taken := s.count("permit-*"); taken > permits {
		err = errors.Join(err, fmt.Errorf("%d permits are taken of %d", taken, permits))
	}
	for i := range n {
		err = errors.Join(err, s.leave(fmt.Sprintf("permit-%s-%d", s.id, i)))
	}
	return err
}
