package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/daemons"
)

// settings has the values of the flags.
type settings struct {
	parts         []part
	only          *regexp.Regexp // of systems and workloads
	rounds        int
	warm, measure time.Duration
	kills         int
	dir, out      string
	coordd, etcd  string // paths of the programs; "" if they are not built yet
	scale         scaleConfig
	backupMiB     int
	teams         string
	engine        string
}

// A bench is one run of this program.
type bench struct {
	settings
	dir    string // for the data of the nodes; removed at the end
	text   io.Writer
	report report
}

// A part is one of the measurements, with clusters of its own.
type part struct {
	name string
	run  func(*bench, context.Context) error
}

// parts returns all measurements in their order.
func parts() []part {
	return []part{
		{"pairs", (*bench).measureSystems},
		{"delegation", (*bench).measureDelegation},
		{"hot", (*bench).measureHotLock},
		{"failover", (*bench).measureFailover},
		{"queue", (*bench).measureQueue},
		{"worker", (*bench).measureWorker},
		{"redis-pairs", (*bench).measureRedisPairs},
		{"redis-fairness", (*bench).measureFairness},
		{"redis-polling", (*bench).measurePolling},
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	if len(args) > 0 {
		switch args[0] {
		case holderCommand:
			return runHolder(ctx, args[1:], os.Stdin, out)
		case userCommand:
			return runUser(ctx, args[1:], os.Stdin, out)
		}
	}
	s, err := parse(args)
	if err != nil {
		return err
	}
	b := &bench{settings: s, text: out, report: report{Machine: describeMachine()}}
	if b.dir, err = os.MkdirTemp(s.dir, "coordd-bench-"); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	if b.coordd == "" {
		if b.coordd, err = daemons.Build(ctx, "coordd.dev/cmd/coordd", b.dir); err != nil {
			return err
		}
	}
	if s.teams != "" {
		return b.measureTeams(ctx)
	}
	if s.backupMiB > 0 {
		return errors.Join(b.measureBackup(ctx), b.report.write(s.out))
	}
	if s.scale.enabled {
		b.report.Scale, err = s.scale.run(ctx, b.coordd, b.dir, out)
		return errors.Join(err, b.report.write(s.out))
	}
	for _, p := range s.parts {
		if err := p.run(b, ctx); err != nil {
			return fmt.Errorf("measure %s: %w", p.name, err)
		}
	}
	return b.report.write(s.out)
}

func parse(args []string) (settings, error) {
	var s settings
	var names, only string
	var all []string
	for _, p := range parts() {
		all = append(all, p.name)
	}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&names, "parts", strings.Join(all, ","), "what to measure, separated by commas")
	f.StringVar(&only, "only", "", "measure only pairs whose system and workload match this regular expression, such as 'coordd.*own'")
	f.IntVar(&s.rounds, "rounds", 3, "number of rounds in which the systems take turns; the tables have the medians")
	f.DurationVar(&s.warm, "warm", 300*time.Millisecond, "time before a measurement")
	f.DurationVar(&s.measure, "measure", 1200*time.Millisecond, "time of a measurement")
	f.IntVar(&s.kills, "kills", 30, "number of leaders to kill")
	f.StringVar(&s.dir, "dir", ".", "directory for the data of the nodes; its disk is measured")
	f.StringVar(&s.out, "out", "", "write "+resultsFile+" and "+plotFile+" into this directory")
	f.StringVar(&s.coordd, "coordd", "", "path of the coordd program; the default is a new build")
	f.IntVar(&s.backupMiB, "backup", 0, "instead save, restore and compare a cluster with this many MiB of values")
	f.StringVar(&s.engine, "engine", "raft", "with -backup: the engine of the nodes")
	f.StringVar(&s.teams, "teams", "", "instead let one team use up its share of these resources: sessions,maps,map_bytes,channels,channel_bytes")
	s.scale.addFlags(f)
	if err := f.Parse(args); err != nil {
		return s, err
	}
	for name := range strings.SplitSeq(names, ",") {
		known := false
		for _, p := range parts() {
			if p.name == name {
				s.parts, known = append(s.parts, p), true
			}
		}
		if !known {
			return s, fmt.Errorf("unknown part %q; there are %s", name, strings.Join(all, ", "))
		}
	}
	if s.rounds < 1 || s.kills < 1 || s.measure <= 0 {
		return s, errors.New("-rounds, -kills and -measure have to be positive")
	}
	var err1, err2 error
	s.only, err1 = regexp.Compile(only)
	s.dir, err2 = filepath.Abs(s.dir)
	return s, errors.Join(err1, err2)
}

// progress says on stderr what is being measured.
func (b *bench) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...)
}

// startNodes starts a cluster of coordd in a new directory. stop stops it and removes the directory.
func (b *bench) startNodes(ctx context.Context, name string, flags ...string) (d *daemons.Cluster, dir string, stop func() error, err error) {
	if dir, err = b.newDir(name); err != nil {
		return nil, "", nil, err
	}
	if d, err = daemons.Start(ctx, b.coordd, dir, nodes, flags...); err != nil {
		return nil, "", nil, err
	}
	return d, dir, func() error { return errors.Join(d.Stop(), os.RemoveAll(dir)) }, nil
}

// newDir makes a directory for the data of a cluster.
func (b *bench) newDir(name string) (string, error) {
	dir, err := os.MkdirTemp(b.dir, name+"-")
	if err != nil {
		return "", fmt.Errorf("make a directory: %w", err)
	}
	return dir, nil
}
