package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/redact"
	"coordd.dev/internal/server/replica"
)

// These limits keep an objectSummary cheap to compute, even for a large state.
const (
	summarizedObjects = 200_000
	summarizedQueues  = 2_000
	longestWaits      = 20
)

// An objectSummary holds the number of objects of each kind, and lists the calls that have waited
// longest.
type objectSummary struct {
	Complete bool                   `json:"complete"` // false if there are too many objects to scan them all
	Kinds    map[string]*kindCounts `json:"kinds"`
	Waits    []longWait             `json:"longest_waits"`
}

type kindCounts struct {
	Objects int   `json:"objects"`
	Held    int   `json:"held"`
	Waited  int   `json:"waited_for"`
	Waiters int64 `json:"waiters"`

	// Counts of channel elements.
	Delayed  int64 `json:"delayed,omitempty"`
	SetAside int64 `json:"set_aside,omitempty"`
}

// A longWait describes an object and its longest-waiting call.
type longWait struct {
	Kind    string `json:"kind"`
	Object  string `json:"object"`
	Waited  string `json:"waited"`
	Waiter  string `json:"waiter"`
	Waiters int64  `json:"waiters"`
	Holder  string `json:"holder,omitempty"` // the first one
	HeldFor string `json:"held_for,omitempty"`

	age int64
}

// summarizeObjects summarizes this node's state. It registers every name that it encounters with r.
func summarizeObjects(ctx context.Context, from *replica.Replica, r *redact.Redactor) *objectSummary {
	s := &objectSummary{Kinds: make(map[string]*kindCounts), Waits: []longWait{}}
	list, queues, seen := &machine.List{Max: listMax}, 0, 0
	for ctx.Err() == nil && seen < summarizedObjects {
		page := from.View(false).ListObjects(list)
		for i := range page.Objects {
			o := &page.Objects[i]
			s.count(o, r)
			if o.Waiting > 0 && queues < summarizedQueues {
				queues++
				s.addWait(from.Describe(o.On), r)
			}
		}
		seen += len(page.Objects)
		if !page.More || len(page.Objects) == 0 {
			s.Complete = queues < summarizedQueues
			break
		}
		list.After = page.Objects[len(page.Objects)-1].On
	}
	slices.SortFunc(s.Waits, func(a, b longWait) int { return cmp.Compare(b.age, a.age) })
	s.Waits = s.Waits[:min(len(s.Waits), longestWaits)]
	return s
}

func (s *objectSummary) count(o *machine.Summary, r *redact.Redactor) {
	kind := s.Kinds[o.On.Kind.String()]
	if kind == nil {
		kind = new(kindCounts)
		s.Kinds[o.On.Kind.String()] = kind
	}
	kind.Objects++
	kind.Waiters += o.Waiting
	if o.Waiting > 0 {
		kind.Waited++
	}
	kind.Delayed += o.Properties.Delayed
	kind.SetAside += o.Properties.Aside
	r.AddNames(o.On.Name, o.Properties.Policy.DeadLetter)
	if o.Holder != nil {
		kind.Held++
		addClient(r, o.Holder)
	}
}

// addClient registers a client's names with r, and returns a redacted label for the client.
func addClient(r *redact.Redactor, p *machine.Party) string {
	who := protocol.DecodeWho(p.Metadata)
	r.AddNames(who.GetName(), p.Note, p.Value, p.Group)
	r.AddNames(slices.Collect(maps.Values(who.GetMetadata()))...)
	return "session " + p.Session.String() + " of " + r.Name(who.GetName())
}

func (s *objectSummary) addWait(d *machine.Description, r *redact.Redactor) {
	if len(d.Waiters) == 0 {
		return // the waiter acquired the object after the object was listed
	}
	longest := slices.MaxFunc(d.Waiters, func(a, b machine.Party) int { return cmp.Compare(a.Age, b.Age) })
	w := longWait{
		Kind: d.On.Kind.String(), Object: r.Name(d.On.Name), Waiters: d.Waiting,
		Waited: age(longest.Age), Waiter: addClient(r, &longest), age: longest.Age,
	}
	if len(d.Holders) > 0 {
		w.Holder, w.HeldFor = addClient(r, &d.Holders[0]), age(d.Holders[0].Age)
	}
	s.Waits = append(s.Waits, w)
}

func age(nanoseconds int64) string {
	return time.Duration(nanoseconds).Round(time.Millisecond).String()
}
