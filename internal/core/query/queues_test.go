package query_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
)

// A queueHarness works on channels in one session.
type queueHarness struct {
	*harness
	session core.SessionID
}

func newQueueHarness(t *testing.T) queueHarness {
	r := newHarness(t)
	r.apply(0, &machine.WallTime{Now: 1_800_000_000_000})
	return queueHarness{r, r.open(1, machine.MaxTTL)}
}

func (r queueHarness) call(name string, a core.Arm) core.Seq {
	a.On, a.N, a.Limit = channel.Named(name), 1, core.MaxCapacity
	r.frame(r.session, machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{a}}})
	return r.last[r.session]
}

func (r queueHarness) send(name string, n int) {
	for range n {
		r.call(name, core.Arm{Side: core.SideSend, Value: "job"})
	}
}

func (r queueHarness) receive(name string) core.Seq {
	return r.call(name, core.Arm{Side: core.SideRecv, Ack: true})
}

// fail sends one job, and fails its first attempt under a policy.
func (r queueHarness) fail(name string, policy core.RetryPolicy) {
	r.frame(r.session, machine.Op{Type: machine.OpSetPolicy, On: channel.Named(name), N: core.MaxCapacity, Policy: &policy})
	r.send(name, 1)
	r.frame(r.session, machine.Op{Type: machine.OpNack, Target: r.receive(name), Value: "boom"})
}

// search returns the names that a search finds, reading them in pages of three.
func (r queueHarness) search(s query.ObjectSearch) string {
	var names []string
	for s.Limit, s.MinBacklogAge = 3, 2*time.Second; ; s.Offset += s.Limit {
		found := query.SearchObjects(r.machine.View(0), &s)
		for _, o := range found.Objects {
			names = append(names, o.On.Name)
		}
		if len(found.Objects) == 0 {
			return fmt.Sprintf("%s (%d, %d)", strings.Join(names, " "), found.Total, found.Contended)
		}
	}
}

func TestTroubledQueuesComeFirst(t *testing.T) {
	r := newQueueHarness(t)
	r.play("A free, A x, B x, W idle:recv")
	r.send("stopped", 1)
	r.send("stopped-long", 2)
	r.send("busy", 9)
	r.receive("busy")
	r.send("running", 1)
	r.receive("running")
	r.fail("failing", core.RetryPolicy{Backoff: minute})
	r.receive("failing")
	r.fail("source", core.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"})
	r.apply(2000 * ms)
	r.send("new", 5)

	for want, s := range map[string]query.ObjectSearch{
		"stopped-long stopped failing busy dead source x idle free new running (11, 3)": {},
		"stopped-long stopped source (3, 0)":                                            {Scope: query.Scope{Prefix: "s"}},
		"source (1, 0)":                                                                 {Contains: query.NewSubstring("source")},
		"failing busy running (3, 1)":                                                   {Session: r.session},
		"x free (2, 1)":                                                                 {Scope: query.Scope{Hidden: []core.Kind{core.Channel}}},
	} {
		if got := r.search(s); got != want {
			t.Errorf("%+v finds %s, want %s", s, got, want)
		}
	}
}

func TestAbandonedChannelsLeaveRoomForLocks(t *testing.T) {
	r := newQueueHarness(t)
	r.play("A x, B x, W idle:recv")
	for _, name := range strings.Fields("a b c d e f g h i j k l") {
		r.send(name, 1)
	}
	r.apply(minute)
	if got, want := r.search(query.ObjectSearch{}), "a b c d e f g h i j x idle k l (14, 2)"; got != want {
		t.Errorf("all kinds: got %s, want %s", got, want)
	}
	if got, want := r.search(query.ObjectSearch{Scope: query.Scope{Kind: core.Channel}}), "a b c d e f g h i j k l idle (13, 1)"; got != want {
		t.Errorf("channels: got %s, want %s", got, want)
	}
}
