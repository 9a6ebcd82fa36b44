package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"coordd.dev/test/bench/latency"
	"coordd.dev/test/daemons"
)

// A bench is one run of this program.
type bench struct {
	options
	root   string  // of the checkout
	builds []build // the current one first
	dir    string  // for the data of the nodes; removed at the end
	text   io.Writer
	report report

	etcd, etcdctl, etcdutl, natsServer string // paths of the peers' programs, if they are needed
}

// A part is one of the measurements, with clusters of its own.
type part struct {
	name string
	run  func(*bench, context.Context) error

	bothSettings bool // if not, a run with both settings measures it only in the local one
}

// parts returns all measurements in their order.
func parts() []part {
	return []part{
		{"pairs", (*bench).measureSystems, true},
		{"builds", (*bench).measureBuilds, true},
		{"clients", (*bench).measureClients, true},
		{"failover", (*bench).measureFailover, true},
		{"etcd-faults", (*bench).measureEtcdFaults, false},
		{"speed", (*bench).measureSpeed, true},
		{"redis-pairs", (*bench).measureRedisPairs, true},
		{"redis-fairness", (*bench).measureFairness, false},
		{"redis-polling", (*bench).measurePolling, false},
	}
}

func main() {
	latency.Main()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	setting := local
	if len(args) > 0 {
		switch args[0] {
		case holderCommand:
			return runHolder(ctx, args[1:], os.Stdin, out)
		case productionCommand:
			setting, args = production, args[1:]
		case peerDriverCommand:
			return runPeerDriver(ctx, args[1:], os.Stdin, out)
		case fleetCommand:
			return runFleetWorker(ctx, args[1:], os.Stdin, out)
		}
	}
	s, err := parse(args)
	if err != nil {
		return err
	}
	b := &bench{options: s, text: out, report: report{Machine: describeMachine(), Setting: setting}}
	if b.dir, err = os.MkdirTemp(s.dir, "coordd-bench-"); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	if b.programs, err = filepath.Abs(cmp.Or(s.programs, b.dir)); err != nil {
		return fmt.Errorf("find the programs: %w", err)
	}
	if err := b.prepare(ctx); err != nil || s.onlyPrepare {
		return err
	}
	if s.fleet.enabled() {
		return b.measureFleets(ctx)
	}
	if s.teams != "" {
		return b.measureTeams(ctx)
	}
	if s.fill != "" {
		return b.measureFill(ctx)
	}
	if s.backupMiB > 0 {
		return errors.Join(b.measureBackup(ctx), b.report.write(s.out))
	}
	if s.scale.enabled {
		b.report.Scale, err = s.scale.run(ctx, b.coordd, b.dir, out)
		return errors.Join(err, b.report.write(s.out))
	}
	if setting == production {
		return b.measureParts(ctx)
	}
	return b.measureSettings(ctx, args)
}

// progress says on stderr what is being measured.
func (b *bench) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...)
}

// startNodes starts a cluster of coordd in a new directory. stop stops it and removes the directory.
func (b *bench) startNodes(ctx context.Context, name string, flags ...string) (d *daemons.Cluster, stop func() error, err error) {
	dir, err := b.newDir(name)
	if err != nil {
		return nil, nil, err
	}
	if d, err = daemons.Start(ctx, b.coordd, dir, nodes, flags...); err != nil {
		return nil, nil, err
	}
	return d, func() error { return errors.Join(d.Stop(), os.RemoveAll(dir)) }, nil
}

// newDir makes a directory for the data of a cluster.
func (b *bench) newDir(name string) (string, error) {
	dir, err := os.MkdirTemp(b.dir, name+"-")
	if err != nil {
		return "", fmt.Errorf("make a directory: %w", err)
	}
	return dir, nil
}

// inParallel calls f with 0 to n-1, all at the same time.
func inParallel(n int, f func(int) error) error {
	errs := make([]error, n)
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() { errs[i] = f(i) })
	}
	calls.Wait()
	return errors.Join(errs...)
}
