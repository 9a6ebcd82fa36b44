package search

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/cluster-sim/etcdhook/patch"
	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/cluster-sim/trial"
	"coordd.dev/test/overlay"
)

// runLimit is the real time after which a run counts as hanging. One that spins ends itself earlier.
const runLimit = 20 * time.Minute

// A Program is the simulated world, built.
type Program struct {
	Path string
	Env  []string // added to the environment of each run

	// Coverage, if not nil, collects the coverage of the runs that pass.
	Coverage *Coverage
}

// BuildOptions select a variant of the program.
type BuildOptions struct {
	Edits []overlay.Edit // to the checkout
	Etcd  bool           // include the etcd engines
	Plain bool           // omit the overlay of Go's runtime, so that runs cannot be repeated
	Cover bool           // measure statement coverage
}

// Build builds the world of the checkout at root into dir.
func Build(ctx context.Context, root, dir string, o BuildOptions) (Program, error) {
	p := Program{Path: filepath.Join(dir, "world")}
	tags, edits, env := "noetcd", o.Edits, os.Environ()
	args := []string{"test", "-c", "-trimpath", "-vet=off", "-ldflags=-w"}
	if o.Cover {
		flag, err := coverFlag(ctx, root)
		if err != nil {
			return p, err
		}
		p.Coverage, args = new(Coverage), append(args, flag)
	}
	if o.Etcd {
		if o.Plain {
			return p, errors.New("the etcd engines need the overlay of Go's runtime; omit -plain")
		}
		work, err := patch.Workspace(ctx, root, dir)
		if err != nil {
			return p, err
		}
		tags, env = patch.Tag, append(env, "GOWORK="+work)
	}
	if !o.Plain {
		runtime, err := runtimeEdits(ctx, root)
		if err != nil {
			return Program{}, err
		}
		tags, edits = tags+","+seeded.Tag, slices.Concat(edits, runtime, seeded.PaceEdits())
		// This build shares no compiled package with others, so it can use flags that compile faster.
		args = append(args, "-gcflags=all=-dwarf=false", "-gcflags=github.com/redis/...=-N -l")
	}
	list, err := overlay.Write(root, dir, edits)
	if err != nil {
		return Program{}, fmt.Errorf("%w; update test/cluster-sim/seeded/edits.go for this version of Go, or use -plain", err)
	}
	build := exec.CommandContext(ctx, "go", append(args, "-tags", tags, "-overlay", list, "-o", p.Path, "./test/cluster-sim/world")...)
	build.Dir, build.Env = root, env
	out, err := build.CombinedOutput()
	switch {
	case err != nil && bytes.Contains(out, []byte("GOMODCACHE")):
		return p, errors.New("build the simulation: Go refuses an overlay of a toolchain that it has downloaded itself; install this version of Go, or use -plain")
	case err != nil:
		return p, fmt.Errorf("build the simulation: %w\n%s", err, out)
	}
	return p, nil
}

// runtimeEdits returns the edits of package seeded, with paths relative to root.
func runtimeEdits(ctx context.Context, root string) ([]overlay.Edit, error) {
	goroot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("find Go's sources: %w", err)
	}
	src := filepath.Join(strings.TrimSpace(string(goroot)), "src")
	relative, err := filepath.Rel(root, src)
	if err != nil {
		return nil, fmt.Errorf("find Go's sources: %w", err)
	}
	edits, err := seeded.Edits(src)
	for i := range edits {
		edits[i].File = filepath.ToSlash(relative) + "/" + edits[i].File
	}
	return edits, err
}

// A Run is a case with its result.
type Run struct {
	Case trial.Case
	trial.Result
	CPU time.Duration // CPU time
}

// Run runs a case. With trace, the result has a trace even without a violation. The error is that of ctx, or one
// of the machine.
func (p Program) Run(ctx context.Context, c trial.Case, trace bool) (Run, error) {
	r := Run{Case: c}
	dir, err := os.MkdirTemp(memoryDir(), "cluster-sim")
	if err != nil {
		return r, fmt.Errorf("run %s: %w", c, err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	limited, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	cmd := exec.CommandContext(limited, p.Path, "-test.run=^TestCase$", "-case", c.String(), "-dir", dir, "-trace="+strconv.FormatBool(trace))
	profile := filepath.Join(dir, "cover.out")
	if p.Coverage != nil {
		cmd.Args = append(cmd.Args, "-test.coverprofile", profile, "-test.gocoverdir", dir)
	}
	// The run gets no other variables, which could change it. The GOGC and GODEBUG settings save CPU time.
	cmd.Env = append([]string{"GOMAXPROCS=1", "GOGC=800", "GODEBUG=adaptivestackstart=0,gcshrinkstackoff=1,tlsmlkem=0"}, p.Env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		return r, fmt.Errorf("run %s: %w", c, errors.Join(ctx.Err(), err))
	}
	r.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	data, missing := os.ReadFile(filepath.Join(dir, "result.json"))
	if missing == nil {
		if err := json.Unmarshal(data, &r.Result); err != nil {
			return r, fmt.Errorf("run %s: %w", c, err)
		}
	}
	if r.Violation == nil && (err != nil || missing != nil) {
		r.Taken, r.Violation = c.Steps, &trial.Violation{Check: "no crash", Text: string(out[:min(len(out), 8<<10)])}
		if limited.Err() != nil {
			r.Violation.Check = "no hang"
		}
	}
	if r.Violation == nil && p.Coverage != nil {
		return r, p.Coverage.add(profile)
	}
	return r, nil
}

// memoryDir returns a directory in which syncing a file takes no time, or else "" for the usual one.
func memoryDir() string {
	const shm, writable = "/dev/shm", 2
	if syscall.Access(shm, writable) == nil {
		return shm
	}
	return ""
}
