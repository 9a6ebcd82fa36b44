package machine_test

import (
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A future is a possible state of a small world. Any hold that no wait names may end, and the first
// wait that can proceed does, with any of its ready arms. No call is cancelled or moves up, and no new
// one comes. The code shares nothing with the machine: it tries everything.
type future struct {
	calls []*worldCall
	limit int64 // of the only semaphore
	order int
}

func (f *future) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "limit %d", f.limit)
	for _, c := range f.calls {
		fmt.Fprintf(&b, "\n  %d/%d holds %v commit %d prio %d group %q round %d names %v:",
			c.id.Session, c.id.Seq, c.holds, c.commit, c.prio, c.group, c.round, c.names)
		for _, a := range c.arms {
			fmt.Fprintf(&b, " %d%s", a.On.Kind, a.On.Name)
			if a.N > 1 {
				fmt.Fprintf(&b, "*%d", a.N)
			}
			if a.Shared {
				b.WriteString("(shared)")
			}
		}
	}
	return b.String()
}

func (f *future) call(id core.ID) *worldCall {
	for _, c := range f.calls {
		if c.id == id {
			return c
		}
	}
	return nil
}

func (c *worldCall) before(o *worldCall) bool {
	return c.prio > o.prio || c.prio == o.prio && c.order < o.order
}

// named reports whether a wait names a hold.
func (f *future) named(h *worldCall) bool {
	for _, c := range f.calls {
		if !c.holds && slices.Contains(c.names, h.id) {
			return true
		}
	}
	return false
}

// canBeGranted returns the waits that are granted in some future.
func (f *future) canBeGranted() map[core.ID]bool {
	e := &explorer{visited: map[string]bool{}, granted: map[core.ID]bool{}}
	for _, c := range f.calls {
		if !c.holds {
			e.waits++
		}
	}
	e.explore(*f)
	return e.granted
}

type explorer struct {
	visited map[string]bool
	granted map[core.ID]bool
	waits   int
}

// explore visits all states that can follow.
func (e *explorer) explore(f future) {
	if len(e.granted) == e.waits {
		return // all waits are found already
	}
	key := f.key()
	if e.visited[key] {
		return
	}
	e.visited[key] = true
	if c, arms := f.firstReady(); c != nil {
		e.granted[c.id] = true
		for _, got := range arms {
			e.explore(f.with(c, &worldCall{id: c.id, arms: got, holds: true}))
		}
		return
	}
	for _, c := range f.calls {
		if c.holds && !f.named(c) {
			e.explore(f.with(c, nil))
		}
	}
}

// with returns the state with a call replaced by another one, or removed.
func (f *future) with(c, other *worldCall) future {
	g := future{limit: f.limit}
	for _, o := range f.calls {
		switch {
		case o != c:
			g.calls = append(g.calls, o)
		case other != nil:
			g.calls = append(g.calls, other)
		}
	}
	return g
}

// key identifies a state by its waits and holds.
func (f *future) key() string {
	var b []byte
	for _, c := range f.calls {
		b = append(b, byte(c.id.Session), byte(c.id.Seq))
		if !c.holds {
			continue
		}
		for _, a := range c.arms {
			b = append(b, 0xff, byte(a.On.Kind), a.On.Name[0], byte(a.N))
			if a.Shared {
				b = append(b, 1)
			}
		}
	}
	return string(b)
}

// firstReady returns the first wait that can proceed, and the ways in which it can. It returns nil
// if none can.
func (f *future) firstReady() (*worldCall, [][]core.Arm) {
	var first *worldCall
	var got [][]core.Arm
	for _, c := range f.calls {
		if c.holds || first != nil && !c.before(first) {
			continue
		}
		if arms := f.waysToProceed(c); len(arms) > 0 {
			first, got = c, arms
		}
	}
	return first, got
}

// waysToProceed returns what a wait could hold next, one list of arms for each possibility.
func (f *future) waysToProceed(c *worldCall) (ways [][]core.Arm) {
	for i, a := range c.arms {
		if f.armIsFree(c, a) {
			ways = append(ways, c.arms[i:i+1])
		}
	}
	if c.commit != core.CommitAll {
		return ways
	}
	if len(ways) < len(c.arms) {
		return nil
	}
	return [][]core.Arm{c.arms}
}

func (f *future) armIsFree(c *worldCall, a core.Arm) bool {
	permits := a.N
	for _, o := range f.calls {
		for _, b := range o.arms {
			switch {
			case o == c || b.On != a.On:
			case !o.holds:
				if o.aheadOf(c, a.On) {
					return false
				}
			case a.On.Kind == core.Semaphore:
				permits += b.N
			case !a.Shared || !b.Shared:
				return false
			}
		}
	}
	return a.On.Kind != core.Semaphore || permits <= f.limit
}

// checkCycle checks each link of a reported cycle, and counts which cases were reached.
func (w *smallWorld) checkCycle(e machine.Event) {
	fault := func(format string, args ...any) {
		w.t.Errorf("entry %d: %s: %+v in %s", w.index, fmt.Sprintf(format, args...), e.Cycle, w)
	}
	if len(e.Cycle) == 0 || e.Cycle[0].ID != (core.ID{Session: e.Session, Seq: e.Seq}) {
		fault("the cycle does not begin with the refused wait")
		return
	}
	w.reached[fmt.Sprintf("a cycle of %d", len(e.Cycle))]++
	for i, from := range e.Cycle {
		to := e.Cycle[(i+1)%len(e.Cycle)]
		c, d := w.call(from.ID), w.call(to.ID)
		if c == nil || d == nil || c.holds || d.holds {
			fault("%v or %v does not wait", from.ID, to.ID)
			return
		}
		if from.Metadata != fmt.Sprint("who ", w.session(from.ID)) || from.Wants.Site != c.site {
			fault("the description of %v is wrong", from.ID)
		}
		if !w.blocks(c, d, from.Wants.On, to.Holds) {
			fault("%v does not wait for %v", c.id, d.id)
		}
		for _, ref := range to.Holds {
			if !slices.ContainsFunc(d.names, func(id core.ID) bool {
				return ref.Site == fmt.Sprint("hold ", id) && slices.ContainsFunc(w.heldBy(id), func(a core.Arm) bool { return a.On == ref.On })
			}) {
				fault("%v does not hold %v", d.id, ref)
			}
		}
		w.countInCycle(c, len(e.Cycle))
	}
}

// heldBy returns what a call holds.
func (w *smallWorld) heldBy(id core.ID) []core.Arm {
	if c := w.call(id); c != nil {
		return c.arms
	}
	return nil
}

// countInCycle counts what kind of wait is in a cycle.
func (w *smallWorld) countInCycle(c *worldCall, length int) {
	switch {
	case len(c.arms) > 1 && c.commit == core.CommitAll:
		w.reached["through a LockAll"]++
	case len(c.arms) > 1:
		w.reached["through a select"]++
	}
	if len(c.names) == 0 {
		w.reached["through a wait without a lineage"]++
	}
	for _, id := range c.names {
		if id.Session != c.id.Session {
			w.reached["through another session's hold"]++
		}
		h := w.heldBy(id)
		if len(h) != 1 || len(c.arms) != 1 || !h[0].Shared || h[0].On != c.arms[0].On {
			continue
		}
		switch {
		case length == 1:
			w.reached["an upgrade"]++
		case length == 2 && c.arms[0].Shared:
			w.reached["a reader behind a writer behind itself"]++
		}
	}
}

// blocks reports whether a wait blocks another one on an object: it is ahead in the queue, or
// promises to keep a hold of the object, which then must come first in its description.
func (w *smallWorld) blocks(c, d *worldCall, on core.Object, refs []machine.ObjectRef) bool {
	ahead, holds := false, false
	for _, a := range c.arms {
		if a.On != on {
			continue
		}
		for _, b := range d.arms {
			ahead = ahead || b.On == on && d.aheadOf(c, on)
		}
		if on.Kind == core.Semaphore && w.limit-w.permitsKept() >= a.N {
			continue // there are permits enough
		}
		for _, id := range d.names {
			for _, b := range w.heldBy(id) {
				holds = holds || b.On == on && !(a.Shared && b.Shared) && len(refs) > 0 && refs[0].On == on
			}
		}
	}
	switch {
	case holds:
		w.reached["through a hold"]++
	case ahead:
		w.reached["through a queue"]++
	}
	if holds && on.Kind == core.Semaphore {
		w.reached["through a semaphore"]++
	}
	if holds && on.Kind == core.Election {
		w.reached["through an election"]++
	}
	return ahead || holds
}
