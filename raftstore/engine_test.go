package raftstore_test

import (
	"context"
	"fmt"
	"testing"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/latest"
)

// A fakeEngine lets the test control the leadership and the outcome of each entry.
type fakeEngine struct {
	raftstore.Engine
	t         *testing.T
	state     *latest.Value[raftstore.State]
	appends   chan *proposedEntry
	transfers chan struct{}
}

// A proposedEntry is an entry that is pending until the test commits or fails it.
type proposedEntry struct {
	raftstore.Entry
	answer chan appendResult
}

type appendResult struct {
	index   uint64
	results []any
	err     error
}

func newFakeEngine(t *testing.T) *fakeEngine {
	return &fakeEngine{
		t:         t,
		state:     latest.New(raftstore.State{}),
		appends:   make(chan *proposedEntry),
		transfers: make(chan struct{}, 100),
	}
}

func (e *fakeEngine) State() (raftstore.State, <-chan struct{}) { return e.state.Get() }

func (e *fakeEngine) Append(ctx context.Context, data []byte) (uint64, []any, error) {
	entry, err := raftstore.DecodeEntry(data)
	if err != nil {
		e.t.Errorf("append: %v", err)
	}
	a := &proposedEntry{entry, make(chan appendResult, 1)}
	unknown := fmt.Errorf("append: %w", raftstore.ErrUnknown)
	select {
	case e.appends <- a:
	case <-ctx.Done():
		return 0, nil, unknown
	}
	select {
	case r := <-a.answer:
		return r.index, r.results, r.err
	case <-ctx.Done():
		return 0, nil, unknown
	}
}

func (e *fakeEngine) Transfer(context.Context, string) error {
	e.transfers <- struct{}{}
	return raftstore.ErrUnknown
}

// commit reports that the entry was applied. Each command's result is its own text.
func (a *proposedEntry) commit(index uint64) {
	results := make([]any, len(a.Commands))
	for i, c := range a.Commands {
		results[i] = string(c)
	}
	a.answer <- appendResult{index, results, nil}
}

func (a *proposedEntry) fail(err error) { a.answer <- appendResult{0, nil, err} }

// commands returns the commands of the entry as text.
func (a *proposedEntry) commands() []string {
	var s []string
	for _, c := range a.Commands {
		s = append(s, string(c))
	}
	return s
}

// startLog starts a log on a fake engine that is the leader in term 1, and commits the barrier.
func startLog(t *testing.T, cfg raftstore.Config) (*fakeEngine, *raftstore.Log) {
	e := newFakeEngine(t)
	l := raftstore.NewLog(e, cfg)
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	e.lead(t, l, 1)
	return e, l
}

// lead makes the engine the leader in the given term, and commits the barrier.
func (e *fakeEngine) lead(t *testing.T, l *raftstore.Log, term uint64) {
	t.Helper()
	e.state.Set(raftstore.State{Term: term, Leader: true, LeaderID: "me"})
	barrier := <-e.appends
	if len(barrier.Commands) > 0 || barrier.Increment != 0 || barrier.Term != term {
		t.Errorf("the barrier of term %d is %+v", term, barrier.Entry)
	}
	if lead, _ := l.Leadership(); lead.Leading {
		t.Error("the log leads before its barrier is applied")
	}
	barrier.commit(term * 1000)
	awaitLeading(l, true)
}

// awaitLeading waits until Leadership.Leading has the given value.
func awaitLeading(l *raftstore.Log, leading bool) raftstore.Leadership {
	for {
		lead, changed := l.Leadership()
		if lead.Leading == leading {
			return lead
		}
		<-changed
	}
}

// answers collects the results of Submit calls, in the order in which they arrive.
type answers struct{ received []string }

func (o *answers) submit(l *raftstore.Log, command string) {
	l.Submit([]byte(command), 0, raftstore.Ordinary, o.done(command))
}

func (o *answers) done(command string) func(uint64, any, error) {
	return func(index uint64, result any, err error) {
		if err != nil {
			o.received = append(o.received, fmt.Sprintf("%s: %v", command, err))
			return
		}
		o.received = append(o.received, fmt.Sprintf("%s: %d %v", command, index, result))
	}
}
