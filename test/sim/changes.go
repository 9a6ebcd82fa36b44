package main

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// A term is one leadership.
type term struct {
	on    core.Object
	token core.Token
}

// A leader is the leader of an election, as the watcher knows it.
type leader struct {
	session core.SessionID
	token   core.Token
	value   string
}

// A watcher is a client that watches all elections and maps. It moves from node to node, and resumes after
// the last revision that it has seen. If a node has dropped changes that it needs, it reads the present
// leaders and entries instead.
type watcher struct {
	w          *world
	revision   uint64 // of the last change that it has seen
	node       *node
	leaders    map[core.Object]leader
	lastTokens map[core.Object]core.Token // of the leaders so far
	maps       map[core.Object]*watchedMap
	terms      []term // all that it has seen
	skipped    bool   // it had to skip changes, and may have missed terms
	reading    bool
	readID     int // of the latest read; answers to earlier ones are ignored
}

func newWatcher(w *world) *watcher {
	x := &watcher{
		w: w, leaders: map[core.Object]leader{}, lastTokens: map[core.Object]core.Token{}, maps: map[core.Object]*watchedMap{},
	}
	x.pollSoon()
	return x
}

func (x *watcher) pollSoon() {
	d := upTo(x.w.netRand, 20*time.Millisecond)
	if chance(x.w.netRand, 16) {
		d += upTo(x.w.netRand, 500*time.Millisecond)
	}
	x.w.after(d, func() {
		x.poll()
		x.pollSoon()
	})
}

func (x *watcher) poll() {
	if x.reading {
		return
	}
	if x.node == nil || chance(x.w.netRand, 8) {
		n := x.w.nodes[x.w.netRand.IntN(len(x.w.nodes))]
		if x.node != nil && n != x.node && x.revision > 0 {
			x.w.coverage.hit(reachedWatchMoved)
		}
		x.node = n
	}
	if x.node.paused {
		x.node = nil
		return
	}
	changes, ok := x.node.changesSince(x.revision)
	if !ok {
		x.read()
		return
	}
	for i := range changes {
		x.apply(&changes[i])
	}
}

func (x *watcher) apply(c *machine.Change) {
	if c.Revision != x.revision+1 {
		x.w.failf("watch: the revision goes from %d to %d", x.revision, c.Revision)
	}
	x.revision = c.Revision
	switch c.On.Kind {
	case core.Election:
		x.applyElection(c)
	case core.Map:
		x.applyMap(c)
	default:
	}
}

func (x *watcher) applyElection(c *machine.Change) {
	l, led := x.leaders[c.On]
	now := leader{c.ID.Session, c.Token, c.Value}
	switch c.Type {
	case machine.ChangeGranted:
		if led {
			x.w.failf("watch: %s gets leader %v before the term of %v has ended", c.On.Name, now, l)
		}
		x.addLeader(c.On, now)
	case machine.ChangeEnded:
		if l != now {
			x.w.failf("watch: the term of %v ends in %s, but the leader is %v", now, c.On.Name, l)
		}
		delete(x.leaders, c.On)
	case machine.ChangeProclaimed:
		if !led || l.token != now.token {
			x.w.failf("watch: %v proclaims a value in %s, but the leader is %v", now, c.On.Name, l)
		}
		x.leaders[c.On] = now
	case machine.ChangeDelayed:
		if l != now {
			x.w.failf("watch: the lock-delay of %v begins in %s, but the leader is %v", now, c.On.Name, l)
		}
	default:
		x.w.failf("watch: an election has a change of type %d", c.Type)
	}
}

func (x *watcher) addLeader(on core.Object, l leader) {
	if l.token <= x.lastTokens[on] {
		x.w.failf("watch: the token of %s goes from %d to %d", on.Name, x.lastTokens[on], l.token)
	}
	x.leaders[on], x.lastTokens[on] = l, l.token
	x.terms = append(x.terms, term{on, l.token})
}

// read asks the leader for the state of all elections and maps.
func (x *watcher) read() {
	n := x.w.log.leader
	if n == nil || n.paused {
		return
	}
	x.reading = true
	x.readID++
	try, left := x.readID, 1
	var list machine.ObjectList
	answered := func() {
		if left--; left == 0 && x.readID == try {
			x.reading = false
			x.setLeaders(&list)
		}
	}
	n.submit(command{
		data: machine.AppendCommand(nil, &machine.List{Kind: core.Election, Max: 1000}),
		done: func(result any, ok bool) {
			if ok {
				list, _ = result.(machine.ObjectList)
				answered()
			}
		},
	})
	left += x.readMaps(n, answered)
	x.w.after(300*time.Millisecond, func() {
		if x.readID == try {
			x.readID++
			x.reading = false
		}
	})
}

func (x *watcher) setLeaders(list *machine.ObjectList) {
	x.w.coverage.hit(reachedWatchSkipped)
	x.skipped = true
	x.revision = list.Revision
	old := x.leaders
	x.leaders = map[core.Object]leader{}
	slices.SortFunc(list.Objects, func(a, b machine.Summary) int { return cmp.Compare(tokenOf(&a), tokenOf(&b)) })
	for i := range list.Objects {
		s := &list.Objects[i]
		if s.Holder == nil {
			continue
		}
		l := leader{s.Holder.Session, s.Holder.Token, s.Holder.Value}
		if l.token == old[s.On].token {
			x.leaders[s.On] = l
			continue
		}
		x.addLeader(s.On, l)
	}
}

func tokenOf(s *machine.Summary) core.Token {
	if s.Holder == nil {
		return 0
	}
	return s.Holder.Token
}

// caughtUp reports whether the watcher has seen all changes.
func (x *watcher) caughtUp() bool { return x.revision == x.w.model.Revision }

// check checks that the watcher has seen each term once. Some may be missing if it had to skip changes.
func (x *watcher) check() {
	x.checkMaps()
	all := x.w.history.terms
	if len(x.leaders) > 0 {
		x.w.failf("watch: all sessions have ended, but the watcher still knows the leaders %v", x.leaders)
	}
	if !x.skipped && !slices.Equal(x.terms, all) {
		x.w.failf("watch: the watcher has seen the terms %v, want %v", x.terms, all)
	}
	for _, t := range x.terms {
		i := slices.Index(all, t)
		if i < 0 {
			x.w.failf("watch: the watcher has seen term %v twice, or it never existed", t)
			return
		}
		all = all[i+1:]
	}
}

// A watchedMap has the entries of a map at a revision.
type watchedMap struct {
	revision uint64
	pairs    map[string]string
}

func (x *watcher) watchedMap(on core.Object) *watchedMap {
	m := x.maps[on]
	if m == nil {
		m = &watchedMap{pairs: map[string]string{}}
		x.maps[on] = m
	}
	return m
}

// applyMap applies a change of a map, unless the watcher has read the map after it.
func (x *watcher) applyMap(c *machine.Change) {
	m := x.watchedMap(c.On)
	if c.Revision <= m.revision {
		return
	}
	old, had := m.pairs[c.Key]
	switch c.Type {
	case machine.ChangeStored:
		m.pairs[c.Key] = c.Value
		x.w.coverage.hit(reachedMapWatched)
	case machine.ChangeDeleted:
		if !had || old != c.Value {
			x.w.failf("watch: %q is deleted from key %q of %s, whose value was %q", c.Value, c.Key, c.On.Name, old)
		}
		delete(m.pairs, c.Key)
	case machine.ChangeRemoved:
		if len(m.pairs) > 0 {
			x.w.failf("watch: %s is deleted before its entries %v", c.On.Name, m.pairs)
		}
	default:
		x.w.failf("watch: a map has a change of type %d", c.Type)
	}
}

// readMaps reads all maps, each at a revision of its own, and calls done for each. It returns their
// number.
func (x *watcher) readMaps(n *node, done func()) (maps int) {
	for _, o := range x.w.objects {
		if o.on.Kind != core.Map {
			continue
		}
		maps++
		read := &machine.Read{On: o.on, Op: table.Op{Verb: table.Range}}
		n.submit(command{data: machine.AppendCommand(nil, read), done: func(result any, ok bool) {
			r, _ := result.(machine.ReadResult)
			if !ok || r.Revision < x.revision { // the answer belongs to an earlier read
				return
			}
			m := &watchedMap{revision: r.Revision, pairs: map[string]string{}}
			for _, p := range r.Entries {
				m.pairs[p.Key] = p.Value
			}
			x.maps[o.on] = m
			done()
		}})
	}
	return maps
}

// checkMaps checks that the watcher's copy of each map is up to date.
func (x *watcher) checkMaps() {
	for on, m := range x.maps {
		if there := x.w.entries(on); !maps.Equal(m.pairs, there) {
			x.w.failf("watch: the watcher knows the entries %v of %s, want %v", m.pairs, on.Name, there)
		}
	}
}

// entries returns the entries of a map in the model.
func (w *world) entries(on core.Object) map[string]string {
	entries := map[string]string{}
	for _, p := range w.model.FindMap(on).Sorted() {
		entries[p.Key] = p.Value
	}
	return entries
}

// A ledger computes all holds from the changes alone, as a watcher of everything would.
type ledger struct {
	revision uint64
	holds    map[heldObject]machine.Change // the grant of each hold, with its later changes
	terms    []term
}

// A heldObject names an object within a hold, which may have several.
type heldObject struct {
	id core.ID
	on core.Object
}

// apply applies the changes of an entry.
func (l *ledger) apply(w *world, changes []machine.Change) {
	for _, c := range changes {
		if l.revision++; c.Revision != l.revision {
			w.failf("ledger: the revision goes from %d to %d", l.revision-1, c.Revision)
		}
		at := heldObject{c.ID, c.On}
		h, held := l.holds[at]
		switch c.Type {
		case machine.ChangeGranted:
			if h = c; c.On.Kind == core.Election {
				l.terms = append(l.terms, term{c.On, c.Token})
			}
		case machine.ChangeEnded:
			h.N -= c.N
		case machine.ChangeProclaimed:
			h.Value = c.Value
		case machine.ChangeDelayed:
		default:
			continue // it concerns no hold
		}
		if held == (c.Type == machine.ChangeGranted) {
			w.failf("ledger: %+v does not follow from the earlier changes of this hold: %+v", c, l.holds[at])
		}
		if l.holds[at] = h; h.N <= 0 {
			delete(l.holds, at)
		}
	}
}

// compareHolds checks that the changes lead to the holds of the model.
func (l *ledger) compareHolds(w *world) {
	arms := 0
	for _, c := range w.holds() {
		for _, a := range c.Arms {
			if h := l.holds[heldObject{c.ID(), a.On}]; h.N != a.N || h.Token != c.Token || h.Value != a.Value {
				w.failf("ledger: the hold of call %v is %+v by the changes, and %+v in the model", c.ID(), h, a)
			}
			arms++
		}
	}
	if arms != len(l.holds) {
		w.failf("ledger: there are %d held objects by the changes, and %d in the model", len(l.holds), arms)
	}
}
