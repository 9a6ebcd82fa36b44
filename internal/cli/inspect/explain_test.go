package inspect

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/apierror"
)

// explain tells an operator what is going on and what to do, in these sentences.
func TestExplainSentences(t *testing.T) {
	clockTimes := regexp.MustCompile(`since [-0-9: ]+ \(`)
	a := &app.App{Endpoints: "10.0.0.1:7600", Insecure: true}
	past := &coordv1.HoldTimes{Count: 12, Median: seconds(30), P90: seconds(60), Longest: seconds(300)}
	for _, c := range []struct {
		name    string
		r       *coordv1.ExplainObjectResponse
		edit    func(r *coordv1.ExplainObjectResponse, d *coordv1.Description)
		want    []string
		command bool
	}{
		{
			name: "held for long, two wait", r: busyLock(2),
			edit: func(r *coordv1.ExplainObjectResponse, d *coordv1.Description) {
				r.HoldTimes, r.ExpectedWaits, r.ExpectedWaitOfNext = past, []*durationpb.Duration{seconds(0), seconds(30)}, seconds(60)
				d.Holders[0].Note = "nightly billing."
			},
			want: []string{
				"Lock deploy is held by host-0 pid 812 (nightly billing.), since TIME (2m).",
				"The holder's note: nightly billing.",
				"The holder is alive: it renewed its lease 3s ago, and the lease has 7s left (session 0000000000000001).",
				"This hold has lasted longer than 90% of recent holds.",
				"2 clients are waiting. The first is host-1 pid 812 (billing), which has waited 1m59s.",
				"Duration of the last 12 holds: median 30s, 90th percentile 1m, maximum 5m.",
				"The current hold is overdue. Once it ends, the first waiter acquires it in less than a second; waiter 2 in about 30s; a new waiter acquires it in about 1m.",
				"Wait, or revoke the hold: coordctl --endpoints 10.0.0.1:7600 --insecure-allow-remote unlock --force deploy --session 0000000000000001",
				"The holder is then told to stop, and loses its session if it does not. Add --now to end the hold immediately, even if the holder is still writing.",
			},
			command: true,
		},
		{
			name: "nobody waits, no history, not renewed", r: busyLock(0),
			edit: func(_ *coordv1.ExplainObjectResponse, d *coordv1.Description) { d.Holders[0].Renewed = seconds(8) },
			want: []string{
				"Lock deploy is held by host-0 pid 812 (billing), since TIME (2m).",
				"The holder did not leave a note.",
				"The holder may be dead: it last renewed its 10s lease 8s ago. The hold expires in 2s unless the lease is renewed (session 0000000000000001).",
				"Nobody is waiting.",
				"There is no hold history, so the wait cannot be estimated.",
			},
			command: true,
		},
		{
			name: "delegated", r: busyLock(0),
			edit: func(_ *coordv1.ExplainObjectResponse, d *coordv1.Description) { d.Holders[0].Delegated = true },
			want: []string{
				"Lock deploy is held by host-0 pid 812 (billing), since TIME (2m).",
				"The holder did not leave a note.",
				"The program may already have unlocked it: the client keeps an uncontended lock for up to 20ms after Unlock (client.WithDelegation).",
				"The holder is alive: it renewed its lease 3s ago, and the lease has 7s left (session 0000000000000001).",
				"Nobody is waiting.",
				"There is no hold history, so the wait cannot be estimated.",
			},
			command: true,
		},
		{
			name: "in its lock-delay", r: busyLock(1),
			edit: func(r *coordv1.ExplainObjectResponse, d *coordv1.Description) {
				d.Holders[0].Delayed = seconds(4)
				r.HoldTimes, r.ExpectedWaits, r.ExpectedWaitOfNext = past, []*durationpb.Duration{seconds(4)}, seconds(34)
			},
			want: []string{
				"Lock deploy is not held, but cannot be acquired during its lock-delay or minimum hold.",
				"The last holder was host-0 pid 812 (billing).",
				"The lock-delay or minimum hold blocks other clients for another 4s (session 0000000000000001).",
				"1 client is waiting: host-1 pid 812 (billing), which has waited 1m59s.",
				"Duration of the last 12 holds: median 30s, 90th percentile 1m, maximum 5m.",
				"At this rate, the first waiter acquires it in about 4s; a new waiter acquires it in about 34s.",
				"Wait 4s, or skip the delay if you are sure that it is no longer needed: coordctl --endpoints 10.0.0.1:7600 --insecure-allow-remote unlock --force deploy --session 0000000000000001 --now",
			},
			command: true,
		},
		{
			name: "an election", r: busyLock(0),
			edit: func(_ *coordv1.ExplainObjectResponse, d *coordv1.Description) {
				d.Kind, d.Name, d.Holders[0].Value = coordv1.Kind_KIND_ELECTION, "cron", "10.0.0.7:80"
			},
			want: []string{"Election cron is led by host-0 pid 812 (billing) with the value 10.0.0.7:80, since TIME (2m)."}, command: true,
		},
		{
			name: "a semaphore with permits left", r: busyLock(0),
			edit: func(_ *coordv1.ExplainObjectResponse, d *coordv1.Description) {
				d.Kind, d.Name, d.Limit, d.Held = coordv1.Kind_KIND_SEMAPHORE, "gpu", 4, 1
			},
			want: []string{
				"1 of 4 permits of semaphore gpu are held.",
				"host-0 pid 812 (billing) has held it since TIME (2m).",
				"The holder did not leave a note.",
				"The holder is alive: it renewed its lease 3s ago, and the lease has 7s left (session 0000000000000001).",
				"Nobody is waiting.",
				"There is no hold history, so the wait cannot be estimated.",
				"You can acquire 3 permits immediately.",
			},
		},
		{
			name: "a semaphore that nobody uses", r: &coordv1.ExplainObjectResponse{Description: &coordv1.Description{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "gpu", Limit: 4}},
			want: []string{
				"No permits of semaphore gpu are held; its limit is 4.",
				"Nobody is waiting.",
				"There is no hold history, so the wait cannot be estimated.",
				"It is available now.",
			},
		},
		{
			name: "waited for and not held", r: busyLock(1),
			edit: func(_ *coordv1.ExplainObjectResponse, d *coordv1.Description) { d.Holders = nil },
			want: []string{
				"Nobody holds lock deploy.",
				"1 client is waiting: host-1 pid 812 (billing), which has waited 1m59s.",
				"The first waiter also needs another object, as in a LockAll call, and later waiters cannot overtake it.",
				"There is no hold history, so the wait cannot be estimated.",
			},
		},
		{
			name: "one past hold", r: busyLock(0),
			edit: func(r *coordv1.ExplainObjectResponse, d *coordv1.Description) {
				r.HoldTimes = &coordv1.HoldTimes{Count: 1, Median: seconds(5), P90: seconds(5), Longest: seconds(5)}
				d.Kind, d.Holders[0].Note = coordv1.Kind_KIND_ELECTION, "n"
			},
			want: []string{
				"Election deploy is led by host-0 pid 812 (n), since TIME (2m).",
				"The holder's note: n.",
				"The holder is alive: it renewed its lease 3s ago, and the lease has 7s left (session 0000000000000001).",
				"This hold has lasted longer than any recent hold.",
				"Nobody is waiting.",
				"The last hold lasted 5s.",
			},
			command: true,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.edit != nil {
				c.edit(c.r, c.r.GetDescription())
			}
			x := (&explainer{App: a}).explain(c.r, nil, nil)
			var got []string
			for _, sentence := range x.Sentences {
				got = append(got, clockTimes.ReplaceAllString(sentence, "since TIME ("))
			}
			got = got[:min(len(got), len(c.want))]
			if d := cmp.Diff(c.want, got); d != "" {
				t.Error(d)
			}
			if (x.Command != "") != c.command {
				t.Errorf("the command is %q", x.Command)
			}
		})
	}
}

// Revoking a live holder that is itself waiting would not remove the cause.
func TestExplainBlockedHolder(t *testing.T) {
	graph := &coordv1.GetContentionResponse{
		Clients: []*coordv1.ContendingClient{{SessionId: 1}},
		Objects: []*coordv1.ContendedObject{{Kind: coordv1.Kind_KIND_LOCK, Name: "stock"}},
		Edges:   []*coordv1.ContentionEdge{{SessionId: 1, For: seconds(5)}},
	}
	e, r := &explainer{App: &app.App{}}, busyLock(1)
	x := e.explain(r, nil, graph)
	text := strings.Join(x.Sentences, "\n")
	if x.Command != "" || !strings.Contains(text, "has itself waited 5s for lock stock.") || !strings.HasSuffix(text, ": coordctl explain lock stock") {
		t.Errorf("command %q after:\n%s", x.Command, text)
	}
	r.Description.Holders[0].Renewed = seconds(8)
	if x := e.explain(r, nil, graph); x.Command == "" {
		t.Errorf("no command for a holder that may be dead: %q", x.Sentences)
	}
}

// explain takes the id of a session too.
func TestExplainSession(t *testing.T) {
	e := &explainer{App: &app.App{}}
	s := &coordv1.Session{
		SessionId: 42, Who: &coordv1.Who{Name: "billing", Metadata: map[string]string{"host": "host-a", "pid": "812"}},
		Ttl: seconds(10), Remaining: seconds(9), Holds: 1,
	}
	want := []string{
		"Session 000000000000002a belongs to host-a pid 812 (billing).",
		"It has 1 hold and no wait.",
		"It is alive: its 10s lease expires in 9s unless renewed.",
		"To revoke the session and all its holds: coordctl session revoke 000000000000002a",
	}
	if d := cmp.Diff(want, e.explainSession(s).Sentences); d != "" {
		t.Error(d)
	}
	s.Remaining = seconds(2)
	if got := e.explainSession(s).Sentences[2]; got != "It may be dead: it missed a renewal, and its 10s lease expires in 2s." {
		t.Error(got)
	}
	s.Revoked = true
	if x := e.explainSession(s); x.Command != "coordctl session revoke --now 000000000000002a" || x.Sentences[3] != "Wait 2s, or end it immediately: "+x.Command {
		t.Errorf("%q %q", x.Command, x.Sentences)
	}
}

// After the end of a hold, explain says who had it last.
func TestExplainLastHolder(t *testing.T) {
	node := &fakeNode{past: []*coordv1.PastHold{{
		SessionId: 42, Held: seconds(90), EndReason: coordv1.EndReason_END_REASON_EXPIRED, Revision: 3,
	}}}
	code, out, errs := node.run(t, "explain", "lock", "deploy")
	if code != 0 || !regexp.MustCompile(`^Nobody holds lock deploy, and nobody is waiting for it.
The last holder was session 000000000000002a, for 1m30s: lost at [-0-9: ]+ \(its lease expired\).
It is available now`).MatchString(out) {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
	node.past = nil
	if code, out, _ := node.run(t, "explain", "deploy"); code != app.ExitNotFound || out != "" {
		t.Errorf("without a last holder: exit code %d: %s", code, out)
	}
}

// largeSet returns a node with one worker that owns all but the last of 1,024 shards, which take two pages.
func largeSet() *fakeNode {
	n := &fakeNode{explain: busyLock(0)}
	d := n.explain.GetDescription()
	d.Kind, d.Name, d.Limit, d.Held = coordv1.Kind_KIND_SEMAPHORE, "mail", core.MaxShards, 1
	d.Holders[0].Group, d.Holders[0].Note = core.ShardsGroup, "a\x1b[2J"
	for shard := range core.MaxShards - 1 {
		n.objects = append(n.objects, &coordv1.ObjectSummary{
			Kind: coordv1.Kind_KIND_ELECTION, Name: core.ShardName("mail", shard),
			Holder: &coordv1.Party{SessionId: 1, Value: "a\x1b[2J", Note: core.ShardNote(core.MaxShards)},
		})
	}
	return n
}

func TestExplainShards(t *testing.T) {
	forbidden := []error{apierror.New(coordv1.Reason_REASON_FORBIDDEN, "", "no right", "", nil)}
	for _, c := range []struct {
		args       string
		listErrors []error
		code       int
		want       string
	}{
		{"mail", nil, 0, "Nobody owns shard 1023."},
		{"mail", nil, 0, `VALUE STATE CLIENT SESSION OWNS SHARDS "a\x1b[2J" worker host-0 pid 812 (billing) 0000000000000001 1023 0-1022`},
		{"shards mail -o json", nil, 0, `"workers": 1, "standbys": 0, "unowned": [ 1023 ], "in_lock_delay": [],`},
		{"semaphore mail", nil, 0, "explain shards mail"},
		{"shards mail", forbidden, 0, "1024 shards, 1 worker. To see which shards have an owner, you need read permission on election/mail/*."},
		{"shards mail -o json", forbidden, 0, `"unowned": null`},
		{"shards other", nil, 3, "there is no such shard set"},
	} {
		n := largeSet()
		n.errors = c.listErrors
		code, out, errs := n.run(t, strings.Fields("explain "+c.args)...)
		if code != c.code || !strings.Contains(strings.Join(strings.Fields(out+errs), " "), c.want) {
			t.Errorf("explain %s: want code %d and %q, got %d and\n%s%s", c.args, c.code, c.want, code, out, errs)
		}
	}
}

// The watch does not report workers that own nothing, so each heartbeat reads the set. Only a new state is printed.
func TestWatchOfShardsPrintsNewStates(t *testing.T) {
	var out strings.Builder
	states := []string{"a", "a", "b"}
	w := &displayWatcher{App: &app.App{Stdout: &out}, fetch: func(context.Context, uint64) (rendering, error) {
		state := states[0]
		states = states[1:]
		return rendering{revision: 9, text: state, state: state}, nil
	}}
	for i, r := range []*coordv1.WatchResponse{{}, {Revision: 9, Changes: []*coordv1.ObjectChange{{}}}, {}, {}} {
		if err := w.handle(t.Context(), r, i == 0); err != nil {
			t.Fatal(err)
		}
	}
	if out.String() != "a\nb" {
		t.Errorf("got %q, want a and b", &out)
	}
}
