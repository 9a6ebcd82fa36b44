package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// config holds the command line.
type config struct {
	packages             []string
	pattern              *regexp.Regexp
	count, workers       int
	duration, timeout    time.Duration
	short, race, verbose bool
	logDir               string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	cfg, err := parseFlags(args, out)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "stress")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	tests, err := findTests(ctx, cfg, dir, out)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "running %d tests up to %d times each, for up to %v\n", len(tests), cfg.count, cfg.duration)
	if err := repeat(ctx, cfg, tests, out); err != nil {
		return err
	}
	return errors.Join(report(cfg, tests, out), context.Cause(ctx))
}

func parseFlags(args []string, out io.Writer) (cfg config, err error) {
	f := flag.NewFlagSet("stress", flag.ContinueOnError)
	f.SetOutput(out)
	f.Usage = func() {
		fmt.Fprintln(out, "Usage: stress [flags] packages\nExample: make stress PKG=./client RUN=Flight STRESSFLAGS='-count 5000'")
		f.PrintDefaults()
	}
	pattern := f.String("run", "", "run only the top-level tests that match this `regexp`")
	f.IntVar(&cfg.count, "count", 1000, "maximum number of runs per test")
	f.IntVar(&cfg.workers, "p", runtime.GOMAXPROCS(0), "number of tests that run in parallel")
	f.DurationVar(&cfg.duration, "duration", 10*time.Minute, "time limit for all repetitions, not counting the build")
	f.DurationVar(&cfg.timeout, "timeout", 5*time.Minute, "time after which a test counts as hung")
	f.BoolVar(&cfg.short, "short", true, "pass -short to the tests, as make test does")
	f.BoolVar(&cfg.race, "race", false, "enable the race detector")
	f.BoolVar(&cfg.verbose, "v", false, "also list the tests that never failed")
	f.StringVar(&cfg.logDir, "logs", "bin/stress", "`directory` for the output of failed runs")
	if err := f.Parse(args); err != nil {
		return cfg, err
	}
	switch cfg.packages = f.Args(); {
	case len(cfg.packages) == 0:
		return cfg, errors.New("name at least one package, such as ./client")
	case cfg.count < 1 || cfg.workers < 1 || cfg.duration <= 0 || cfg.timeout <= 0:
		return cfg, errors.New("-count, -p, -duration and -timeout must be positive")
	case strings.Contains(*pattern, "/"):
		return cfg, errors.New("-run cannot select subtests; name the top-level test")
	}
	if cfg.pattern, err = regexp.Compile(*pattern); err != nil {
		return cfg, fmt.Errorf("parse -run: %w", err)
	}
	return cfg, nil
}
