package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
	"coordd.dev/test/jepsen-lite/report"
)

// A fault is one kind of fault. A run makes it any number of times.
type fault struct {
	kind  string           // such as "network: halves"; the family stands before the colon
	lasts [2]time.Duration // shortest and longest duration

	// alone forbids other faults at the same time: the fault takes away data, votes or members, so
	// that a majority must be healthy, or it waits for nodes to become ready. Outside the family
	// "process", so does each fault that restarts a node, because two faults cannot restart the same one.
	alone bool

	tolerated bool // throughput must recover while the fault lasts; see prolong

	once bool // the fault makes sense only once a run

	// unavailable returns why this run cannot have the fault, or "". nil means that every run can.
	unavailable func(h *harness) string

	// inject makes the fault. It returns the target as text for the report, and the function that
	// ends the fault, which is called even if inject returns an error.
	inject func(ctx context.Context, h *harness, r *rand.Rand) (target string, end endFunc, err error)
}

// An endFunc ends a fault, and repairs its damage if nobody else does.
type endFunc func(ctx context.Context) error

// nothingToEnd is the endFunc of faults that end by themselves.
func nothingToEnd(context.Context) error { return nil }

// endAll ends several faults at the same time, because a node may need the others to become ready.
func endAll(ends []endFunc) endFunc {
	return func(ctx context.Context) error {
		errs := make([]error, len(ends))
		var all sync.WaitGroup
		for i, end := range ends {
			all.Go(func() { errs[i] = end(ctx) })
		}
		all.Wait()
		return errors.Join(errs...)
	}
}

// allFaults returns the faults that runs with an engine can have.
func allFaults(e engine) []fault {
	all := slices.Concat(networkFaults(), processFaults(), clockFaults(), diskFaults(), memberFaults(), failpointFaults())
	if e.external {
		all = append(all, etcdFaults()...)
	}
	for _, f := range all {
		if slices.Contains(e.prolonged, f.kind) {
			all = append(all, prolong(f, e))
		}
	}
	return all
}

// prolong returns a variant of f that lasts long enough to check progress during it. It runs alone, because a
// second fault could leave no quorum.
func prolong(f fault, e engine) fault {
	d := e.recoveryLimit + report.ProgressWindow
	f.kind += " (prolonged)"
	f.lasts, f.alone, f.tolerated = [2]time.Duration{d, d}, true, true
	return f
}

func family(f fault) string {
	name, _, _ := strings.Cut(f.kind, ":")
	return name
}

// matches reports whether one of the patterns matches a kind of fault. No patterns match every kind.
func matches(patterns []string, kind string) (bool, error) {
	for _, p := range patterns {
		ok, err := path.Match(p, kind)
		if err != nil {
			return false, fmt.Errorf("faults %q: %w", p, err)
		}
		if ok {
			return true, nil
		}
	}
	return len(patterns) == 0, nil
}

// A schedule chooses the faults. It shuffles them, and again each time that all of them have come. So
// even a short run has each kind about as often as any other.
type schedule struct {
	faults    []fault
	remaining []fault // of this round, in their order
	rand      *rand.Rand
}

// morePauses is how often clients are paused in the first round, after the first time.
const morePauses = 3

// newSchedule returns a schedule of all faults that this run can have, and the others with the reasons.
func newSchedule(h *harness) (*schedule, []report.SkippedFault, error) {
	s := &schedule{rand: h.rand}
	var skipped []report.SkippedFault
	for _, f := range allFaults(h.engine) {
		if matched, err := matches(h.faultPatterns, f.kind); err != nil {
			return nil, nil, err
		} else if !matched {
			continue
		}
		reason := h.engine.unsupportedReason(f.kind)
		if reason == "" && f.unavailable != nil {
			reason = f.unavailable(h)
		}
		if reason != "" {
			skipped = append(skipped, report.SkippedFault{Kind: f.kind, Reason: reason})
			continue
		}
		s.faults = append(s.faults, f)
	}
	s.shuffle()
	// Every run needs paused clients, whose late writes show that fencing is necessary. It begins with one. There are
	// more, because a pause may hit no worker between its read and its write.
	if i := slices.IndexFunc(s.faults, func(f fault) bool { return f.kind == clientPaused }); i >= 0 {
		for range morePauses {
			s.remaining = slices.Insert(s.remaining, s.rand.IntN(len(s.remaining)), s.faults[i])
		}
	}
	first := []string{clientPaused}
	first = append(first, h.engine.first...)
	if h.release != "" { // both versions lead for a while before the upgrade
		first = append(first, "process: leader killed", "process: node changes its release", "process: rolling restart",
			"process: leader stopped by SIGTERM", "process: all killed", "network: leader alone")
	}
	first = append(first, upgrade) // early, so that most of the run uses the current version
	for at, kind := range first {
		if i := slices.IndexFunc(s.remaining, func(f fault) bool { return f.kind == kind }); i > at {
			s.remaining[at], s.remaining[i] = s.remaining[i], s.remaining[at]
		}
	}
	return s, skipped, nil
}

func (s *schedule) shuffle() {
	s.remaining = slices.Clone(s.faults)
	s.rand.Shuffle(len(s.remaining), func(i, j int) { s.remaining[i], s.remaining[j] = s.remaining[j], s.remaining[i] })
}

// next returns the next fault.
func (s *schedule) next() fault {
	if len(s.remaining) == 0 {
		s.shuffle()
	}
	return s.take(0)
}

// nextBeside returns the next fault that may take place at the same time as another one.
func (s *schedule) nextBeside(other fault) (fault, bool) {
	for i, f := range s.remaining {
		if !f.alone && !other.alone && family(f) != family(other) {
			return s.take(i), true
		}
	}
	return fault{}, false
}

func (s *schedule) take(i int) fault {
	f := s.remaining[i]
	s.remaining = slices.Delete(s.remaining, i, i+1)
	if f.once {
		s.faults = slices.DeleteFunc(s.faults, func(other fault) bool { return other.kind == f.kind })
	}
	return f
}

// makeFaults makes one fault after the other, or two at a time, until the given time. Each ends before
// the next begins.
func (h *harness) makeFaults(ctx context.Context, s *schedule, until int64) {
	for len(s.faults) > 0 && history.Now() < until && ctx.Err() == nil {
		f := s.next()
		faults := []fault{f}
		if h.rand.IntN(2) == 0 {
			if other, ok := s.nextBeside(f); ok {
				faults = append(faults, other)
			}
		}
		h.makeTogether(ctx, faults)
		h.awaitAllReady(ctx)
	}
}

// maxLastPauses is how often pauseUntilUpdateIsLost tries.
const maxLastPauses = 20

// pauseUntilUpdateIsLost pauses more clients if the run has to show a lost update, and has had none.
func (h *harness) pauseUntilUpdateIsLost(ctx context.Context, s *schedule) {
	i := slices.IndexFunc(s.faults, func(f fault) bool { return f.kind == clientPaused })
	if i < 0 || !slices.ContainsFunc(h.selectedWorkloads(), func(l load.Workload) bool { return l.Name == "unfenced" }) {
		return
	}
	for range maxLastPauses {
		select {
		case <-time.After(time.Second): // clients take locks again, and the one that was paused writes
		case <-ctx.Done():
			return
		}
		if h.register.LostUpdate() {
			return
		}
		h.makeTogether(ctx, s.faults[i:i+1])
	}
}

// makeTogether begins the faults, waits, and ends them.
func (h *harness) makeTogether(ctx context.Context, faults []fault) {
	var ends []endFunc
	var lasts time.Duration
	first := len(h.faults)
	for _, f := range faults {
		began := history.Now()
		target, end, err := f.inject(ctx, h, h.rand)
		record := history.Fault{Kind: f.kind, Target: target, Begin: began}
		switch {
		case errors.Is(err, disk.ErrNoFile): // no failure: the node has not written such a file yet
			record.Error = err.Error()
			h.logf("%s (%s): could not be made: %v", f.kind, target, err)
		case err != nil:
			record.Error = err.Error()
			h.failf("%s: %v", f.kind, err)
		default:
			h.logf("%s (%s)", f.kind, target)
			if f.tolerated {
				record.ProgressFrom = history.Now() + int64(h.engine.recoveryLimit)
			}
		}
		h.faults = append(h.faults, record)
		ends = append(ends, end)
		lasts = max(lasts, randomDuration(h.rand, f.lasts))
	}
	select {
	case <-time.After(lasts):
	case <-ctx.Done():
	}
	endCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*readyTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i, end := range ends { // at the same time, because a node may need the network to become ready
		all.Go(func() {
			if err := end(endCtx); err != nil {
				h.failf("%s: end: %v", faults[i].kind, err)
			}
			h.faults[first+i].End = history.Now()
		})
	}
	all.Wait()
}

// randomDuration returns a duration between two limits.
func randomDuration(r *rand.Rand, limits [2]time.Duration) time.Duration {
	return limits[0] + time.Duration(r.Int64N(int64(limits[1]-limits[0])+1))
}

// seconds returns limits for randomDuration.
func seconds(from, to float64) [2]time.Duration {
	return [2]time.Duration{time.Duration(from * float64(time.Second)), time.Duration(to * float64(time.Second))}
}

func pickOne[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }
