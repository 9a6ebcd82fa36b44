package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/raftstore"
)

// A recorder keeps the entries of a log, so that they can be applied again, as at the start of a node.
type recorder struct {
	t       *testing.T
	entries []raftstore.Entry
	last    time.Time // of the last entry
}

// add appends an entry with the present time, and applies it.
func (l *recorder) add(to *Replica, term uint64, commands ...machine.Command) {
	l.t.Helper()
	e := raftstore.Entry{Term: term}
	if n := len(l.entries); n > 0 && l.entries[n-1].Term == term {
		e.Increment = time.Since(l.last)
	}
	l.last = time.Now()
	for _, c := range commands {
		e.Commands = append(e.Commands, machine.AppendCommand(nil, c))
	}
	l.entries = append(l.entries, e)
	if _, err := to.Apply(uint64(len(l.entries)), e); err != nil {
		l.t.Fatal(err)
	}
}

// replayed returns a new replica that has applied all entries now.
func (l *recorder) replayed() *Replica {
	l.t.Helper()
	r := New()
	for i, e := range l.entries {
		if _, err := r.Apply(uint64(i+1), e); err != nil {
			l.t.Fatal(err)
		}
	}
	return r
}

// The history of an object has the right times, on a node that was there and on one that started
// later, although the clock of the cluster stood still while there was no leader.
func TestHistoryTimesAfterOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := core.Object{Kind: core.Lock, Name: "x"}
		live, log := New(), &recorder{t: t}
		log.add(live, 1, &machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: machine.Version},
			&machine.Attach{Instance: 1, Epoch: 1, TTL: machine.MaxTTL})
		seq := core.Seq(0)
		const session = core.SessionID(1)
		hold := func(term uint64) time.Time {
			time.Sleep(time.Minute)
			log.add(live, term, &machine.Frame{Session: session, Epoch: 1, Ops: []machine.Op{
				{Seq: seq + 1, Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{{On: on, N: 1}}}},
				{Seq: seq + 2, Type: machine.OpEnd, Target: seq + 1},
			}})
			seq += 2
			return time.Now()
		}
		logWallTime := func(term uint64) { log.add(live, term, &machine.WallTime{Now: time.Now().UnixMilli()}) }
		var want []time.Time
		logWallTime(1)
		want = append(want, hold(1))
		time.Sleep(time.Hour) // no leader
		want = append(want, hold(2))
		time.Sleep(time.Second)
		logWallTime(2)
		time.Sleep(24 * time.Hour)
		logWallTime(3)
		want = append(want, hold(3))
		time.Sleep(time.Hour)
		log.add(live, 4) // the log does not have the wall time of this leader yet

		for name, r := range map[string]*Replica{"live": live, "restarted": log.replayed()} {
			past := r.Journal.History(on, 0, len(want))
			if len(past) != len(want) {
				t.Fatalf("%s: the history has %d holds, want %d", name, len(past), len(want))
			}
			for i := range past {
				if got, want := r.EndTime(&past[i]), want[len(want)-1-i]; got.Sub(want).Abs() > time.Millisecond {
					t.Errorf("%s: hold %d ended at %v, want %v", name, i, got, want)
				}
			}
		}
	})
}

// The clock of one leader is a year ahead; the next leader corrects that. Only the latest terms are
// kept.
func TestClockOrigins(t *testing.T) {
	var e clockOrigins
	day := 24 * time.Hour
	start := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	e.set(1, 0, start.UnixMilli())
	e.set(2, 0, start.Add(365*day).UnixMilli()) // a year ahead
	e.set(3, 0, start.Add(day).UnixMilli())
	e.set(4, 0, 0)
	for term, want := range map[uint64]time.Time{1: start, 2: start.Add(day), 3: start.Add(day)} {
		if got, ok := e.latest(term, core.Clock(time.Hour)); !ok || !got.Equal(want.Add(time.Hour)) {
			t.Errorf("term %d: the time is %v, %t, want %v", term, got, ok, want.Add(time.Hour))
		}
	}
	if got, ok := e.latest(4, 0); ok {
		t.Errorf("a term without a wall time has the time %v", got)
	}
	for term := range uint64(2 * maxClockOrigins) {
		e.set(10+term, 0, start.UnixMilli())
	}
	if len(e) != maxClockOrigins {
		t.Errorf("%d terms are kept, want %d", len(e), maxClockOrigins)
	}
}

// A node that applies old entries at its start does not take the present for the time of a change.
func TestEndTimeOfReplayedChange(t *testing.T) {
	r := New()
	if _, err := r.Apply(1, raftstore.Entry{Increment: 10 * time.Second}); err != nil {
		t.Fatal(err)
	}
	c := &KeptChange{Change: machine.Change{Clock: core.Clock(4 * time.Second)}, appliedAt: r.applied}
	if got := r.EndTime(c); !got.Equal(r.applied.Add(-6 * time.Second)) {
		t.Errorf("a replayed change ended %v ago, want 6s", r.applied.Sub(got))
	}
	c.appliedAt = r.applied.Add(-time.Hour) // then there was no leader for most of an hour
	if got := r.EndTime(c); !got.Equal(c.appliedAt) {
		t.Errorf("a change that this node applied an hour ago ended %v ago", r.applied.Sub(got))
	}
}
