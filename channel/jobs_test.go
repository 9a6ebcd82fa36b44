package channel_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
)

// The model in package machine also covers delayed jobs, dead letters and the summaries of queues.

// compareJobs checks the list of jobs, that it can continue at each of them, and that their IDs are stable.
func (c *comparison) compareJobs(t *rapid.T, obj core.Object) {
	got, want := slices.Collect(c.table.Jobs(obj, channel.Cursor{})), cmp.Or(c.model.find(obj), &modelChannel{}).jobs()
	if len(got) != len(want) {
		t.Fatalf("%v has the jobs %+v, want %d", obj, got, len(want))
	}
	for i, e := range want {
		if e.id == (channel.ElementID{}) || !c.tracksJobs {
			e.id = got[i].ID
		}
		job := channel.Job{Cursor: got[i].Cursor, ID: e.id, Value: e.value, Priority: e.priority, Attempts: e.attempts, Failed: e.failed, Removed: e.removed}
		if job.State = e.state(); got[i] != job || job.State == channel.Running && job.Holder() != e.holder {
			t.Fatalf("job %d of %v is %+v, want %+v", i, obj, got[i], e)
		}
		if rest := slices.Collect(c.table.Jobs(obj, job.Cursor)); !slices.Equal(rest, got[i:]) {
			t.Fatalf("from job %d of %v, the jobs are %+v, want %+v", i, obj, rest, got[i:])
		}
	}
}

// removeJob removes an element, or tries to with the name of another channel.
func (c *comparison) removeJob(t *rapid.T, seen situations) {
	obj := drawArm(t, 0).On
	ch := c.model.find(obj)
	if !c.tracksJobs || ch == nil || len(ch.elements) == 0 {
		return
	}
	id := rapid.SampledFrom(ch.elements).Draw(t, "job").id
	obj = rapid.SampledFrom([]core.Object{obj, obj, object("aa")}).Draw(t, "from")
	got, want := c.table.Remove(obj, id), c.model.removeJob(obj, id)
	if got != want {
		t.Fatalf("Remove(%v, %v) returned %d, want %d", obj, id, got, want)
	}
	seen[fmt.Sprint("removed in state ", got)]++
}

// A page starts at the next job if the one at its cursor is gone.
func TestCursorOutlivesItsJob(t *testing.T) {
	tab := channel.NewTable()
	tab.TrackJobs()
	tab.Admit(send("c", "", 9))
	for n := range 6 {
		tab.Commit(id(n), with(send("c", "", 9), func(a *core.Arm) { a.After = int64(n / 4) }), 0, nil)
	}
	tab.Commit(id(1), recvAck("c", 9), 0, nil)
	tab.Commit(id(2), recvAck("c", 9), 0, nil)
	all := slices.Collect(tab.Jobs(object("c"), channel.Cursor{}))
	for i, job := range all {
		tab := tab.Copy()
		if tab.Remove(object("c"), job.ID) == channel.Running {
			tab.Undeliver(job.Holder(), object("c"), false, single)
		}
		if rest := slices.Collect(tab.Jobs(object("c"), job.Cursor)); !slices.Equal(rest, all[i+1:]) {
			t.Errorf("after job %d, the jobs are %+v, want %+v", i, rest, all[i+1:])
		}
	}
}

// If the cluster is full, a failure must not grow the state by more than a short reason, which is cut between characters.
func TestReasonOfFullCluster(t *testing.T) {
	tab, long := channel.NewTable(), "a"+strings.Repeat("ä", 200)
	tab.TrackJobs()
	tab.Admit(send("c", "", 1))
	tab.Commit(id(1), send("c", "", 1), 0, nil)
	for _, step := range []struct {
		how  channel.Attempt
		want string
	}{
		{channel.Attempt{Reason: long, OmitReason: true}, long[:127]},
		{channel.Attempt{Reason: long[:301]}, long[:301]},
		{channel.Attempt{Reason: long, OmitReason: true}, long[:301]},
		{channel.Attempt{Reason: "short", OmitReason: true}, "short"},
	} {
		tab.Commit(id(1), recvAck("c", 1), 0, nil)
		tab.Fail(id(1), recvAck("c", 1), 0, step.how)
		if got := tab.Queue(object("c")).LastFailure.Reason; got != step.want {
			t.Errorf("after %+v, the reason is %q, want %q", step.how, got, step.want)
		}
	}
}

func TestEqualDeadLettersShareMemory(t *testing.T) {
	tab := channel.NewTable()
	tab.SetPolicy(object("c"), 2, "", core.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"})
	for range 2 {
		tab.Commit(id(1), send("c", "", 2), 0, nil)
		tab.Commit(id(1), recvAck("c", 2), 0, nil)
		tab.Fail(id(1), recvAck("c", 2), 0, channel.Attempt{Reason: "why"})
	}
	tab.MoveDeadLetters(object("dead"))
	restored, err := restore(saved(t, tab.Save))
	if err != nil {
		t.Fatal(err)
	}
	for name, tab := range map[string]*channel.Table{"original": &tab, "restored": &restored} {
		if letters := slices.Collect(tab.BufferedDeadLetters(object("dead"))); letters[0] != letters[1] {
			t.Errorf("the %s table stores %+v twice", name, letters[0])
		}
	}
}
