package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// fleetConfig has the flags of -fleet.
type fleetConfig struct {
	sizes      []int // ascending; empty without -fleet
	libraries  []string
	runs       []string // each has the names of one or more scenarios, joined by "+"
	ttl        time.Duration
	restartGap time.Duration
	patience   time.Duration
	perWorker  int
	nice       int
	profiles   string
	logs       string
}

func (c *fleetConfig) addFlags(f *flag.FlagSet) {
	c.libraries, c.runs = []string{goFleet, etcdFleet}, []string{"idle+kill", "pause", "rolling", "surge", "restart"}
	f.Func("fleet", "instead measure fleets with these numbers of separate clients, such as 1000,3000", c.setSizes)
	f.Func("fleet-clients", "with -fleet: any of go,etcd,python,typescript,redis (default go,etcd)", func(list string) error {
		c.libraries = strings.Split(list, ",")
		return checkNames(c.libraries, fleetLibraries())
	})
	f.Func("fleet-scenarios", "with -fleet: what to run; scenarios joined by + share a fleet (default "+strings.Join(c.runs, ",")+")", func(list string) error {
		c.runs = strings.Split(list, ",")
		return checkNames(strings.Split(strings.ReplaceAll(list, "+", ","), ","), fleetScenarios())
	})
	f.DurationVar(&c.ttl, "fleet-ttl", sessionTTL, "with -fleet: the clients' TTL, which also sets the duration of the scenarios")
	f.DurationVar(&c.restartGap, "fleet-gap", 8*time.Second, "with -fleet: time between the nodes in the scenario rolling")
	f.DurationVar(&c.patience, "fleet-patience", 90*time.Second, "with -fleet: time limit for all clients to acquire their locks")
	f.IntVar(&c.perWorker, "fleet-per-process", 0, "with -fleet: clients per process (default 1000 in Go, otherwise 100)")
	f.IntVar(&c.nice, "fleet-nice", 0, "with -fleet: add this to the workers' niceness, so that their threads cannot starve the nodes")
	f.StringVar(&c.profiles, "fleet-profiles", "", "with -fleet: save CPU and heap profiles of the nodes and Go workers in this `directory`")
	f.StringVar(&c.logs, "fleet-logs", "", "with -fleet: keep the nodes' logs in this `directory`")
}

func (c *fleetConfig) setSizes(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < surgeFactor {
			return fmt.Errorf("%q is not a number of at least %d", text, surgeFactor)
		}
		c.sizes = append(c.sizes, size)
	}
	slices.Sort(c.sizes)
	return nil
}

func (c *fleetConfig) enabled() bool { return len(c.sizes) > 0 }

func (c *fleetConfig) uses(library string) bool {
	return c.enabled() && slices.Contains(c.libraries, library)
}

func checkNames[V any](names []string, known map[string]V) error {
	for _, name := range names {
		if _, ok := known[name]; !ok {
			return fmt.Errorf("unknown name %q; there are %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
	}
	return nil
}

// errFleetFailed means that a fleet did not survive, as opposed to an error in the benchmark.
var errFleetFailed = errors.New("the fleet failed")

// measureFleets runs each scenario with growing fleets, until one fails. Only coordd's failures are errors.
func (b *bench) measureFleets(ctx context.Context) (failures error) {
	for _, dir := range []string{b.fleet.profiles, b.fleet.logs} {
		if dir == "" {
			continue
		}
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return fmt.Errorf("make a directory: %w", err)
		}
	}
	results := newFleetReport()
	defer results.print(b.text)
	for _, scenarios := range b.fleet.runs {
		for _, library := range b.fleet.libraries {
			err := b.growFleet(ctx, library, scenarios, results)
			switch {
			case err == nil || b.leavesOut(library, err):
			case !errors.Is(err, errFleetFailed):
				return err
			case library == etcdFleet:
				b.progress("%v", err)
			default:
				failures = errors.Join(failures, err)
			}
		}
	}
	return failures
}

func (b *bench) growFleet(ctx context.Context, library, scenarios string, results *fleetReport) error {
	survived := "none"
	for _, size := range b.fleet.sizes {
		r := &fleetRun{bench: b, library: library, size: size, results: results}
		if err := r.run(ctx, strings.Split(scenarios, "+")); err != nil {
			if errors.Is(err, errFleetFailed) {
				results.largest.add(library, scenarios, survived, formatCount(float64(size)))
			}
			return fmt.Errorf("%s, %d clients, %s: %w", library, size, r.phase, err)
		}
		survived = formatCount(float64(size))
	}
	results.largest.add(library, scenarios, survived, "")
	return nil
}
