package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/cluster-sim/search"
	"coordd.dev/test/cluster-sim/trial"
	"coordd.dev/test/overlay"
)

const (
	// completenessSteps is the number of fault steps after which a search must pass the completeness check.
	completenessSteps = 200_000

	progressInterval = 30 * time.Second
	storyLines       = 60
)

type settings struct {
	engine           trial.Engine
	seed             uint64
	duration, shrink time.Duration
	steps, repeat    int
	only, workload   string
	with, cover      string
	plain, logs      bool
}

func main() {
	var s settings
	flag.Func("engine", "the `engine`: raft (the default), etcd or etcd-external", func(name string) (err error) {
		s.engine, err = trial.ParseEngine(name)
		return err
	})
	flag.Uint64Var(&s.seed, "seed", 0, "the first seed (default: a random one)")
	flag.DurationVar(&s.duration, "duration", time.Minute, "search at least this long")
	flag.IntVar(&s.steps, "steps", 0, "search for at least this many fault steps")
	flag.DurationVar(&s.shrink, "shrink", 2*time.Minute, "shrink a failure for at most this long")
	flag.StringVar(&s.workload, "workload", "", "search with only this workload or procedure, such as shards or grow")
	flag.StringVar(&s.with, "with", "", "search under these comma-separated conditions, such as secure,slow-disk")
	flag.StringVar(&s.only, "case", "", "run only this case, such as 'seed=7 steps=0-3,17', and print its trace")
	flag.IntVar(&s.repeat, "repeat", 1, "with -case: run it this often, and count the runs that were the same")
	flag.BoolVar(&s.logs, "logs", false, "with -case: add the logs of nodes and clients to the trace")
	flag.BoolVar(&s.plain, "plain", false, "build without the overlay of Go's runtime; runs then cannot be repeated")
	flag.StringVar(&s.cover, "cover", "", "report the statement coverage, and write a profile to this `file`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, s, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "cluster-sim:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, s settings, out io.Writer) error {
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q; put a case in quotes, as in -case 'seed=7 steps=0-3'", flag.Arg(0))
	}
	only, err := trial.Parse(s.only)
	if err != nil && s.only != "" {
		return err
	}
	only.Engine = cmp.Or(only.Engine, s.engine)
	root, err := overlay.Root(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "cluster-sim")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	fmt.Fprintln(out, "Building the simulation, which takes minutes the first time.")
	program, err := search.Build(ctx, root, dir, search.BuildOptions{Etcd: only.Engine != trial.Raft, Plain: s.plain, Cover: s.cover != ""})
	if err != nil {
		return err
	}
	if s.only != "" {
		err = replay(ctx, program, only, s, out)
	} else {
		err = searchSeeds(ctx, root, program, s, out)
	}
	if c := program.Coverage; c != nil {
		fmt.Fprintf(out, "Coverage (for details, run go tool cover -html %s):\n%v", s.cover, c)
		err = errors.Join(err, os.WriteFile(s.cover, c.Profile(), 0o600))
	}
	return err
}

func searchSeeds(ctx context.Context, root string, program search.Program, s settings, out io.Writer) error {
	features, err := search.FindFeatures(root)
	if err != nil {
		return err
	}
	if s.seed == 0 {
		s.seed = 1 + rand.Uint64N(1e9)
	}
	fmt.Fprintf(out, "Searching from seed %d on.\n", s.seed)
	var totals search.Totals
	began, reported := time.Now(), time.Now()
	first := trial.New(s.seed, trial.DefaultSteps)
	first.Engine, first.Only = s.engine, s.workload
	if s.with != "" {
		first.With = strings.Split(s.with, ",")
	}
	failed, err := program.Search(ctx, first, &totals, func() bool {
		if time.Since(reported) > progressInterval {
			reported = time.Now()
			fmt.Fprintf(out, "%6v  %v\n", time.Since(began).Round(time.Second), &totals)
		}
		return time.Since(began) >= s.duration && totals.Steps >= s.steps
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w, after %v", err, &totals)
	case failed != nil:
		fmt.Fprintf(out, "FAILED after %v.\n", &totals)
		return shrink(ctx, program, *failed, s.shrink, out)
	}
	census := totals.Census(features)
	if s.engine == trial.ExternalEtcd {
		delete(census, "rpc: ClusterService.AddMember") // the nodes register themselves in etcd
	}
	fmt.Fprint(out, census)
	minutes := totals.CPU.Minutes()
	fmt.Fprintf(out, "No violation in %v.\nIn each processor minute: %.0f seeds, %.0f fault steps, %.0f minutes of virtual time.\n",
		&totals, float64(totals.Seeds)/minutes, float64(totals.Steps)/minutes, totals.Virtual.Minutes()/minutes)
	if totals.Steps >= completenessSteps && s.workload == "" && s.with == "" {
		return census.Check()
	}
	return nil
}

func shrink(ctx context.Context, program search.Program, failed search.Run, limit time.Duration, out io.Writer) error {
	fmt.Fprintf(out, "%s: %s\nmake cluster-sim CASE='%s' repeats it. Shrinking for up to %v.\n", failed.Violation.Check, failed.Violation.Text, failed.Case, limit)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	small, err := program.Shrink(limited, failed, func(r *search.Run) { fmt.Fprintf(out, "%4d faults: %s\n", len(r.Taken), r.Case) })
	fmt.Fprintf(out, "\n%s; workloads %v\n%s\n", small.Settings, small.Workloads, small.Story(storyLines))
	return errors.Join(err, fmt.Errorf("a promise is broken; to see it again with all logs: make cluster-sim CASE='%s' CLUSTERFLAGS=-logs", small.Case))
}

// replay runs one case s.repeat times, and prints the trace of the first run that fails, or else of the first run.
func replay(ctx context.Context, program search.Program, c trial.Case, s settings, out io.Writer) error {
	shown, err := program.Run(ctx, c, true)
	if err != nil {
		return err
	}
	digest, same, failed := shown.Digest, 0, 0
	for r, err := range program.RunAll(ctx, slices.Values(slices.Repeat([]trial.Case{c}, max(0, s.repeat-1)))) {
		if err != nil {
			return err
		}
		if r.Digest == digest {
			same++
		}
		if r.Violation != nil {
			failed++
			if shown.Violation == nil {
				shown = r
			}
		}
	}
	fmt.Fprintf(out, "%s; workloads %v\n", shown.Settings, shown.Workloads)
	for i := range shown.Trace {
		shown.Trace[i].Log = shown.Trace[i].Log && !s.logs
	}
	var totals search.Totals
	totals.Add(&shown)
	fmt.Fprintf(out, "%s%v; digest %016x\n", shown.Story(len(shown.Trace)), &totals, shown.Digest)
	if s.repeat > 1 {
		fmt.Fprintf(out, "Of %d further runs, %d have the first run's digest and %d fail.\n", s.repeat-1, same, failed)
	}
	if shown.Violation != nil {
		return errors.New("a promise is broken")
	}
	return nil
}
