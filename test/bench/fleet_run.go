package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"coordd.dev/test/bench/fleet"
)

const (
	rampParallelism  = 8 // clients that connect at the same time, except in a surge
	progressInterval = 3 * time.Second
)

// A fleetRun is one fleet on a new cluster.
type fleetRun struct {
	*bench
	library string
	size    int
	results *fleetReport
	cluster *fleetCluster
	workers fleetWorkers

	countedLosses int // locks whose loss was intended, or reported in an earlier phase

	// These describe the current phase, which is a scenario or the ramp-up.
	phase        string
	leader       int // at its start
	began        time.Time
	reported     time.Time // the last progress message
	allHeldAfter time.Duration
}

func (r *fleetRun) run(ctx context.Context, scenarios []string) (err error) {
	var s system
	defer func() { r.workers.kill(); err = errors.Join(err, s.close()) }()
	r.phase = scenarios[0]
	if err := r.startCluster(ctx, &s); err != nil {
		return err
	}
	empty, err := r.cluster.footprints(ctx)
	if err != nil {
		return err
	}
	initial := r.size
	if slices.Contains(scenarios, "surge") {
		initial /= surgeFactor
	}
	err = r.runPhase(ctx, "connect", func(r *fleetRun, ctx context.Context) error {
		if err := r.addClients(ctx, initial, rampParallelism); err != nil {
			return err
		}
		return r.observe(ctx, r.fleet.ttl*2/5) // includes background connections and the first renewal
	})
	for i := 0; i < len(scenarios) && err == nil; i++ {
		if err = r.runPhase(ctx, scenarios[i], fleetScenarios()[scenarios[i]]); err == nil && scenarios[i] == "idle" {
			err = r.reportMemory(ctx, empty)
		}
	}
	return err
}

// runPhase measures a scenario, checks the queues, and adds the result to the report.
func (r *fleetRun) runPhase(ctx context.Context, name string, scenario fleetScenario) (err error) {
	r.phase, r.began, r.allHeldAfter = name, time.Now(), 0
	if err := r.cluster.revive(ctx); err != nil {
		return err
	}
	var queues []fleetQueue
	if r.library != redisFleet && name != "restart" { // Redis clients poll, and a full restart ends all sessions
		if queues, err = r.fillQueues(ctx); err != nil {
			return err
		}
	}
	result, failure := r.measurePhase(ctx, scenario)
	if failure != nil && !errors.Is(failure, errFleetFailed) {
		return failure
	}
	if result.places, result.lostPlaces, err = r.drainQueues(ctx, queues); err != nil {
		return err
	}
	lost := r.workers.total().Lost // including the losses while the queues drained
	result.Lost, r.countedLosses = lost-r.countedLosses, lost
	r.results.add(r.label(), result)
	r.say("lost %d locks and %d of %d places", result.Lost, result.lostPlaces, result.places)
	for i, w := range r.workers {
		if result.Lost > 0 {
			r.say("worker %d: %d lost so far, lag %s ms", i, w.status.Lost, formatMilliseconds(w.status.Lag))
		}
	}
	if result.LastError != "" {
		r.say("last error of a client: %s", result.LastError)
	}
	if failure == nil && result.Lost+result.lostPlaces > 0 {
		return fmt.Errorf("%w: it lost %d locks and %d places", errFleetFailed, result.Lost, result.lostPlaces)
	}
	return failure
}

// measurePhase returns a result even if the error is errFleetFailed.
func (r *fleetRun) measurePhase(ctx context.Context, scenario fleetScenario) (result fleetResult, err error) {
	leader, term, err := r.cluster.leader(ctx)
	if err != nil {
		return result, err
	}
	defer r.startProfiles(ctx)()
	before, err := r.cpu()
	if err = errors.Join(err, r.workers.ask(fleet.Reset)); err != nil {
		return result, err
	}
	r.leader, r.began, r.reported = leader, time.Now(), time.Now()
	r.say("the leader is %s", r.cluster.nodes[leader].Name)
	failure := scenario(r, ctx)
	after, err := r.cpu()
	if err = errors.Join(err, r.workers.ask(fleet.Report)); err != nil {
		return result, err
	}
	result = fleetResult{
		Counters: r.workers.total().Counters, clients: r.workers.clients(),
		elapsed: time.Since(r.began), allHeldAfter: r.allHeldAfter, cpu: after.minus(before), elections: "?",
	}
	ctx, cancel := context.WithTimeout(ctx, sessionTTL)
	defer cancel()
	if _, last, err := r.cluster.leader(ctx); err == nil { // an overloaded cluster might not respond
		result.elections = fmt.Sprint(last - term)
	}
	return result, failure
}

// poll updates the workers' statuses after a delay.
func (r *fleetRun) poll(ctx context.Context, delay time.Duration) error {
	if !sleepUnlessDone(ctx, delay) {
		return ctx.Err()
	}
	if err := r.workers.ask(fleet.Report); err != nil {
		return err
	}
	if time.Since(r.reported) >= progressInterval {
		r.reported = time.Now()
		s := r.workers.total()
		r.say("%d holding, %d lost, %d connections, %d handshakes, lag %s ms", s.Holding, s.Lost, s.Connections, s.Handshakes, formatMilliseconds(s.Lag))
	}
	return nil
}

func (r *fleetRun) say(format string, args ...any) {
	r.progress("%s %d %s, %.0f s: %s", r.library, r.size, r.phase, time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// label returns the first cells of a row in the report.
func (r *fleetRun) label() []string {
	return []string{r.library, r.phase, formatCount(float64(r.workers.clients()))}
}

// file returns the path for a process's log or profile, without an extension.
func (r *fleetRun) file(dir, process string) string {
	return filepath.Join(dir, fmt.Sprintf("%s-%d-%s-%s", r.library, r.size, r.phase, process))
}

// startProfiles implements -fleet-profiles for the processes that are running. A node's CPU profile covers the first
// TTL of the phase. Errors are only printed, because scenarios stop nodes on purpose.
func (r *fleetRun) startProfiles(ctx context.Context) (finish func()) {
	if r.fleet.profiles == "" {
		return func() {}
	}
	var saving sync.WaitGroup
	workers := r.workers
	profile := func(path, extension string) {
		for _, n := range r.cluster.nodes {
			saving.Go(func() {
				data, err := n.profiler.fetch(ctx, path)
				if err == nil {
					err = os.WriteFile(r.file(r.fleet.profiles, n.Name)+extension, []byte(data), 0o600)
				}
				if err != nil {
					r.progress("no profile of %s: %v", n.Name, err)
				}
			})
		}
		for i, w := range workers {
			if err := w.ask(fleet.Request{Do: fleet.Profile, Name: r.file(r.fleet.profiles, fmt.Sprint("worker", i))}); err != nil {
				r.progress("no profile of worker %d: %v", i, err)
			}
		}
	}
	profile(fmt.Sprintf("profile?seconds=%.0f", max(r.fleet.ttl.Seconds(), 1)), ".cpu.pprof")
	return func() {
		profile("heap?gc=1", ".heap.pprof")
		saving.Wait()
	}
}

func sleepUnlessDone(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
