package main

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/bench/latency"
)

// options has the values of the flags.
type options struct {
	parts         []part
	settings      []string
	delays        latency.Config // of the production setting
	only          *regexp.Regexp // of systems and workloads
	rounds        int
	warm, measure time.Duration
	warmJVM       time.Duration
	warmNode      int
	kills         int
	faultTime     time.Duration
	speed         speedConfig
	dir, out      string
	programs      string
	onlyPrepare   bool
	coordd        string
	otherNodes    []build
	python        string
	release       string
	scale         scaleConfig
	fleet         fleetConfig
	backupMiB     int
	teams         string
	engine        string
	fill          string
	memoryMiB     int
	diskMiB       int
}

func parse(args []string) (options, error) {
	s := options{parts: parts(), settings: []string{local, production}, only: new(regexp.Regexp)}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.Func("parts", "what to measure, separated by commas (default "+strings.Join(partNames(), ",")+")", s.setParts)
	f.Func("settings", "where to measure (default local,production)", s.setSettings)
	f.DurationVar(&s.delays.RoundTrip, "round-trip", time.Millisecond, "time of a round trip in the production setting")
	f.DurationVar(&s.delays.Sync, "sync", time.Millisecond, "time of a sync in the production setting")
	f.TextVar(s.only, "only", regexp.MustCompile(""), "measure only rows whose \"SYSTEM, WORKLOAD\" matches this regular `expression`, such as 'coordd.*own'")
	f.IntVar(&s.rounds, "rounds", 3, "number of rounds in which the systems take turns")
	f.DurationVar(&s.warm, "warm", 200*time.Millisecond, "time before a measurement")
	f.DurationVar(&s.warmJVM, "warm-jvm", 10*time.Second, "time under load before ZooKeeper is measured")
	f.IntVar(&s.warmNode, "warm-node", 6000, "number of pairs before a client in Node is measured")
	f.DurationVar(&s.measure, "measure", 800*time.Millisecond, "time for which a row is measured in each round")
	f.IntVar(&s.kills, "kills", 16, "number of leaders to kill")
	f.DurationVar(&s.faultTime, "fault-time", 15*time.Second, "duration of each fault in the part etcd-faults")
	f.StringVar(&s.dir, "dir", ".", "directory for the data of the nodes; the local setting measures its disk")
	f.StringVar(&s.out, "out", "", "add the results to those in this directory, and draw "+plotFile)
	f.StringVar(&s.programs, "programs", "", "keep the programs in this directory; those that are there are not built again")
	f.BoolVar(&s.onlyPrepare, "prepare", false, "with -programs: only build the programs")
	f.StringVar(&s.coordd, "coordd", "", "path of the coordd program; the default is a new build")
	f.Func("build", "compare with the coordd program `NAME=PATH` and the current clients; may be repeated", s.addBuild)
	f.StringVar(&s.release, "release", "", "compare with the nodes and clients of this `commit`")
	f.StringVar(&s.python, "python", "python3", "the Python for the parts clients and speed")
	f.IntVar(&s.backupMiB, "backup", 0, "instead save, restore and compare a cluster with this many MiB of values")
	f.StringVar(&s.engine, "engine", "raft", "with -backup, -fleet or the part failover: raft or etcd (embedded); the last two also accept "+externalEtcd)
	f.StringVar(&s.teams, "teams", "", "instead let one team use up its share of these resources: sessions,maps,map_bytes,channels,channel_bytes")
	f.StringVar(&s.fill, "fill", "", "instead let one team fill small nodes with each of these: payloads,objects,sessions,watches,observers,reads,clients,holders; combine them as in payloads+clients=1000")
	f.IntVar(&s.memoryMiB, "memory", 460, "with -fill: the memory budget of a node in MiB, or 0 for the default")
	f.IntVar(&s.diskMiB, "disk", 0, "with -fill: give each node a file system of this many MiB; requires root")
	s.speed.addFlags(f)
	s.scale.addFlags(f)
	s.fleet.addFlags(f)
	if err := f.Parse(args); err != nil {
		return s, err
	}
	if f.NArg() > 0 {
		return s, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if s.rounds < 1 || s.kills < 1 || s.speed.objects < 1 || s.measure <= 0 {
		return s, errors.New("-rounds, -kills, -objects and -measure have to be positive")
	}
	if s.fleet.ttl < time.Second || s.fleet.perWorker < 0 {
		return s, errors.New("-fleet-ttl must be at least 1s, and -fleet-per-process must not be negative")
	}
	if s.faultTime <= recoveryLimit {
		return s, fmt.Errorf("-fault-time must exceed %v", recoveryLimit)
	}
	if s.teams != "" || s.fill != "" || s.backupMiB > 0 || s.scale.enabled || s.fleet.enabled() {
		s.parts = nil
	}
	var err error
	s.dir, err = filepath.Abs(s.dir)
	return s, err
}

func partNames() (names []string) {
	for _, p := range parts() {
		names = append(names, p.name)
	}
	return names
}

func (s *options) setParts(list string) error {
	s.parts = nil
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(partNames(), name)
		if i < 0 {
			return fmt.Errorf("unknown part %q; there are %s", name, strings.Join(partNames(), ", "))
		}
		s.parts = append(s.parts, parts()[i])
	}
	return nil
}

func (s *options) setSettings(list string) error {
	s.settings = strings.Split(list, ",")
	for _, name := range s.settings {
		if name != local && name != production {
			return fmt.Errorf("unknown setting %q; there are %s and %s", name, local, production)
		}
	}
	return nil
}

func (s *options) addBuild(value string) error {
	name, path, _ := strings.Cut(value, "=")
	if name == "" || !exists(path) {
		return errors.New("expected NAME=PATH with the path of a program")
	}
	if name == presentBuild || slices.ContainsFunc(s.otherNodes, func(b build) bool { return b.name == name }) {
		return fmt.Errorf("another build has the name %q", name)
	}
	s.otherNodes = append(s.otherNodes, build{name: name, coordd: path})
	return nil
}
