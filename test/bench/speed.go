package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/test/bench/workload"
)

const (
	turnTimeout = 2 * time.Minute // after which a turn is considered stuck

	// A backlog stays below the smallest size limit of a channel, which charges an overhead for each element.
	backlogBytes    = 48 << 20
	elementOverhead = 128
)

// A speedRow has the results of one system in one case.
type speedRow struct {
	Case   string `json:"case"`
	System string `json:"system"`
	Build  string `json:"build,omitempty"`
	Turns  []turn `json:"turns"` // one per round; Server is the CPU time of all nodes

	// These are the sums of all rounds. Only coordd's log entries are counted.
	Operations int   `json:"operations"`
	Entries    int64 `json:"entries"`
}

// A runner runs a workload once. It also returns the client's CPU time.
type runner func(context.Context, workload.Request) (workload.Result, time.Duration, error)

// An entrant is one system, or one build of coordd, that takes turns in a case.
type entrant struct {
	speedCase
	row     *speedRow
	service *service
	run     runner
	setUp   runner           // the system's Go client, which fills and checks queues
	request workload.Request // for the next turn
}

// measureSpeed measures the selected cases. They share clusters and drivers, which start when they are first needed.
func (b *bench) measureSpeed(ctx context.Context) (err error) {
	cases := b.speedCases()
	if len(cases) == 0 {
		b.progress("-only selects no row of the part speed")
		return nil
	}
	if b.speed.profiles != "" {
		if err := os.MkdirAll(b.speed.profiles, 0o750); err != nil {
			return fmt.Errorf("make a directory: %w", err)
		}
	}
	s := &services{bench: b, running: map[serviceKey]*service{}}
	defer func() { err = errors.Join(err, s.close()) }()
	defer func() { printSpeed(b.text, b.report.Speed) }()
	for i, c := range cases {
		entrants, err := s.entrants(ctx, c, fmt.Sprint("speed", i))
		if err == nil {
			err = b.measureCase(ctx, entrants)
		}
		if err != nil {
			return fmt.Errorf("%v: %w", c, err)
		}
	}
	return nil
}

func (b *bench) measureCase(ctx context.Context, entrants []*entrant) error {
	var rows []*speedRow
	for _, e := range entrants {
		if err := e.warmUp(ctx, b.measure); err != nil {
			return fmt.Errorf("%s: %w", e.row.label(), err)
		}
		rows = append(rows, e.row)
	}
	for range b.rounds {
		for _, e := range entrants {
			if err := e.addTurn(ctx, b.measure, b.speed.profiles); err != nil {
				return fmt.Errorf("%s: %w", e.row.label(), err)
			}
		}
		slices.Reverse(entrants) // so that a trend favours nobody
	}
	for _, r := range rows {
		b.progress("%s, %s: %s/s", r.label(), r.Case, formatRate(medianOfTurns(r.Turns, turn.rate)))
	}
	b.report.Speed = append(b.report.Speed, rows...)
	return nil
}

// warmUp stores what the workload reads, and takes turns that do not count until the rate has settled, which takes
// Node's compiler a few of them.
func (e *entrant) warmUp(ctx context.Context, target time.Duration) error {
	if e.needsLargeState() {
		return nil
	}
	if e.is("map-get") || e.row.System == etcdSystem && e.is("once", "flight-kept") {
		store := e.request
		store.Workload, store.Callers, store.Count = "map-put", 1, 1
		if _, _, err := e.run(ctx, store); err != nil {
			return err
		}
	}
	for count := 0; e.request.Count > count+count/4; {
		count = e.request.Count
		if _, err := e.takeTurn(ctx, target, ""); err != nil {
			return err
		}
	}
	return nil
}

func (e *entrant) addTurn(ctx context.Context, target time.Duration, profiles string) error {
	prefix := ""
	if profiles != "" && e.row.System == coorddSystem {
		prefix = filepath.Join(profiles, strings.ReplaceAll(fmt.Sprint(e.row.Case, " ", e.row.Build), " ", "_"))
	}
	m, err := e.takeFullTurn(ctx, target, prefix)
	if err != nil {
		return err
	}
	count := m.operations
	t := turn{summarize(m.Latencies, m.Elapsed), cost{Client: m.Client / time.Duration(count), Server: m.Server / time.Duration(count)}}
	if t.PerSecond = float64(count) / m.Elapsed.Seconds(); t.P50 > 0 {
		t.PerSecond = 1 / t.P50.Seconds()
	}
	e.row.Turns = append(e.row.Turns, t)
	e.row.Operations += count
	e.row.Entries += m.entries
	return nil
}

// A measurement is the result of a turn, with its total cost.
type measurement struct {
	workload.Result
	cost
	operations int
	entries    int64
}

// takeFullTurn repeats a turn with more operations until it is long enough for fixed costs not to dominate.
func (e *entrant) takeFullTurn(ctx context.Context, target time.Duration, profilePrefix string) (measurement, error) {
	for {
		count := e.request.Count
		m, err := e.takeTurn(ctx, target, profilePrefix)
		if err != nil || m.Elapsed >= target/3 || e.request.Count <= count {
			m.operations = count
			return m, err
		}
	}
}

// takeTurn runs the workload, checks what it left in the queue, and sizes the next turn to take the target time.
func (e *entrant) takeTurn(ctx context.Context, target time.Duration, profilePrefix string) (m measurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout+2*target)
	defer cancel()
	step := func(name string) (workload.Result, error) {
		r := e.request
		r.Workload = name
		result, _, err := e.setUp(ctx, r)
		return result, err
	}
	if e.needsBacklog() {
		if _, err := step("fill"); err != nil {
			return m, err
		}
	}
	if e.is("restart", "restore") { // new processes have new counters
		m.Result, _, err = e.run(ctx, e.request)
		return m, err
	}
	if m, err = e.measure(ctx, target, profilePrefix); err != nil || e.needsLargeState() {
		return m, err
	}
	count, limit := e.request.Count, 16*e.request.Count
	if e.usesQueue() {
		left, err := step("delete")
		if err != nil {
			return m, err
		}
		if e.onlySends() && left.Length != count || !e.onlySends() && left.Length != 0 {
			return m, fmt.Errorf("the queue has %d elements after %d operations", left.Length, count)
		}
		limit = min(limit, backlogBytes/(e.size+elementOverhead))
	}
	e.request.Count = min(limit, max(e.callers, int(float64(count)*float64(target)/float64(m.Elapsed))))
	return m, nil
}

// measure runs the workload between two readings of the service's counters.
func (e *entrant) measure(ctx context.Context, target time.Duration, profilePrefix string) (m measurement, err error) {
	before, err := e.service.counters(ctx)
	if err != nil {
		return m, err
	}
	r := e.request
	var profiles errgroup.Group
	if profilePrefix != "" {
		file := func(process string) string {
			return fmt.Sprintf("%s_%s_%d.pprof", profilePrefix, process, len(e.row.Turns)+1)
		}
		r.Profile = file("driver")
		seconds := (target + time.Second) / time.Second // the handler accepts only whole seconds
		for process, node := range e.service.profiled() {
			profiles.Go(func() error {
				profile, err := profilerOf(node).fetch(ctx, fmt.Sprintf("profile?seconds=%d", seconds))
				return errors.Join(err, os.WriteFile(file(process), []byte(profile), 0o600))
			})
		}
	}
	m.Result, m.Client, err = e.run(ctx, r)
	after, err2 := e.service.counters(ctx)
	m.Server, m.entries = after.cpu-before.cpu, after.entries-before.entries
	return m, errors.Join(err, err2, profiles.Wait())
}
