package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	// groupPeriod is how long all processes use one wait group before they move on to the next. Workers
	// call Add only during the first part, addPeriod, so that the counter can reach 0 afterwards.
	groupPeriod = 600 * time.Millisecond
	addPeriod   = 350 * time.Millisecond

	// finalGroups is the number of wait groups that Final waits for.
	finalGroups = 20

	// cutShortResult is the Value of a wait that returned ErrCutShort: a session ended before its Dones.
	cutShortResult = "cut_short"
)

// waitGroupWorkload uses wait groups. All operations have the session in which they were done, see
// recordInSession.
//
//	add     N
//	done    Parent is the add; Found is false if the counter was 0 already
//	wait    Found if everything is done; otherwise Value is cutShortResult
func waitGroupWorkload() Workload {
	return Workload{
		Name: "group", Threads: 2,
		About: "Workers add to wait groups, call Done, and wait. A wait must return when everything is done that was added before. It must " +
			"report that it was cut short if a client died before its Done, and only then.",
		Run: func(ctx context.Context, w *Worker) {
			w.repeat(ctx, func(ctx context.Context) {
				now := history.Now()
				object := fmt.Sprintf("group/%d", now/int64(groupPeriod))
				if now%int64(groupPeriod) <= int64(addPeriod) && w.Rand.IntN(6) > 0 {
					w.addAndDone(ctx, object)
					return
				}
				ctx, cancel := context.WithTimeout(ctx, 2*groupPeriod)
				defer cancel()
				_ = w.waitForGroup(ctx, object)
			})
		},
		Final: func(ctx context.Context, w *Worker) error {
			for last, i := period(groupPeriod), int64(0); i < finalGroups; i++ {
				if err := w.waitForGroup(ctx, fmt.Sprintf("group/%d", last-i)); err != nil {
					return fmt.Errorf("wait for a group after the run: %w", err)
				}
			}
			return nil
		},
		Check: checkWaitGroups,
	}
}

// addAndDone calls Add once, and then Done as often as necessary. If the outcome of the Add is unknown, there
// is no Done. The cluster then removes what was added when the session ends.
func (w *Worker) addAndDone(ctx context.Context, object string) {
	wg := w.Client.WaitGroup(object)
	added, err := w.recordInSession(ctx, history.Op{Object: object, Verb: "add", N: 1 + w.Rand.Int64N(3)}, func(o *history.Op) error {
		o.Found = true
		return wg.AddContext(ctx, int(o.N))
	})
	if err != nil {
		return
	}
	ctx, cancel := w.releaseContext(ctx)
	defer cancel()
	for range added.N {
		sleep(ctx, w.randomTime(2*w.Pace))
		_, _ = w.recordInSession(ctx, history.Op{Object: object, Verb: "done", Parent: added.ID}, func(o *history.Op) error {
			err := wg.AddContext(ctx, -1)
			if o.Found = err == nil; errors.Is(err, client.ErrInvalid) {
				return nil
			}
			return err
		})
	}
}

func (w *Worker) waitForGroup(ctx context.Context, object string) error {
	_, err := w.recordInSession(ctx, history.Op{Object: object, Verb: "wait"}, func(o *history.Op) error {
		err := w.Client.WaitGroup(object).WaitContext(ctx)
		if o.Found = err == nil; errors.Is(err, client.ErrCutShort) {
			o.Value = cutShortResult
			return nil
		}
		return err
	})
	return err
}

// A groupAdd is an Add with its Dones.
type groupAdd struct {
	*history.Op
	dones      []*history.Op
	validUntil int64 // the latest time at which its session certainly was valid
}

// A groupHistory is what the history shows of one wait group.
type groupHistory struct {
	object string
	adds   []*groupAdd
	waits  []*history.Op
}

func checkWaitGroups(ops []*history.Op) []Verdict {
	v := Verdict{Checker: "waits", Object: "group"}
	validUntil := map[string]int64{} // by session
	for _, o := range ops {
		validUntil[o.Session] = max(validUntil[o.Session], o.LastValid)
	}
	delete(validUntil, "") // operations whose session was lost or is unknown
	objects := byObject(ops)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		g := newGroupHistory(object, objects[object], validUntil)
		for _, o := range g.waits {
			g.checkWait(&v, o)
		}
		g.checkDones(&v)
	}
	return withCoverage("group", ops, []Verdict{v}, "waits completed")
}

func newGroupHistory(object string, ops []*history.Op, validUntil map[string]int64) *groupHistory {
	g := &groupHistory{object: object}
	adds := map[history.ID]*groupAdd{}
	for _, o := range ops {
		switch {
		case o.Verb == "add" && o.Outcome != history.Failed:
			a := &groupAdd{Op: o, validUntil: max(o.Call, validUntil[o.Session])}
			adds[o.ID] = a
			g.adds = append(g.adds, a)
		case o.Verb == "wait" && o.Outcome == history.OK:
			g.waits = append(g.waits, o)
		case o.Verb == "done" && adds[o.Parent] != nil:
			adds[o.Parent].dones = append(adds[o.Parent].dones, o)
		}
	}
	return g
}

// endedAdds returns the Adds whose sessions may have ended by some time, and the sum of their N.
func (g *groupHistory) endedAdds(by int64) (adds []*groupAdd, n int64) {
	for _, a := range g.adds {
		if a.Call < by && a.validUntil < by {
			adds = append(adds, a)
			n += a.N
		}
	}
	return adds, n
}

// mayHaveRestarted reports whether, by some time, another session may have called Add after one of the ended
// sessions. Before state machine version 12, that clears the mark.
func (g *groupHistory) mayHaveRestarted(ended []*groupAdd, by int64) bool {
	return slices.ContainsFunc(ended, func(e *groupAdd) bool {
		return slices.ContainsFunc(g.adds, func(a *groupAdd) bool {
			return effectiveBy(a.Op) > e.validUntil && a.Call < by && (a.Session != e.Session || a.Session == "")
		})
	})
}

// checkWait checks that everything was done that had been added before the wait. Only Adds of sessions that
// ended may be left, and the wait must report that. The check compares sums: a Done counts for the whole
// group, so one that comes after the end of its session can complete the Add of another session.
func (g *groupHistory) checkWait(v *Verdict, o *history.Op) {
	v.Checked++
	ended, endedN := g.endedAdds(o.Return)
	if o.Value == cutShortResult {
		v.count("waits cut short", 1)
		if endedN == 0 {
			v.violationf("%s reported that %s was cut short, although all its sessions were valid.", o, g.object)
		}
		return
	}
	v.count("waits completed", 1)
	left := int64(0)
	var incomplete *groupAdd
	for _, a := range g.adds {
		if a.Outcome != history.OK || a.Return >= o.Call {
			continue
		}
		n := a.N
		for _, d := range a.dones {
			if d.Call < o.Return && d.Outcome != history.Failed && (d.Outcome != history.OK || d.Found) {
				n--
			}
		}
		if n > 0 {
			left += n
			incomplete = a
		}
	}
	switch {
	case left > endedN:
		v.violationf("%s returned although the counter of %s was still at %d, because %s was not done.", o, g.object, left, incomplete)
	case left > 0 && !g.mayHaveRestarted(ended, o.Return):
		v.violationf("%s did not report that %s was cut short, although %s was not done.", o, g.object, incomplete)
	}
}

// checkDones checks that no Done finds the counter at 0 while all sessions are valid.
func (g *groupHistory) checkDones(v *Verdict) {
	for _, a := range g.adds {
		for _, d := range a.dones {
			v.Checked++
			if _, ended := g.endedAdds(d.Return); d.Outcome == history.OK && !d.Found && ended == 0 {
				v.violationf("%s was refused because the counter of %s was 0, although %s was not done.", d, g.object, a)
			}
		}
	}
}
