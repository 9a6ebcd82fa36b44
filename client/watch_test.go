package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// An electionLog records in the background what Observe yields.
type electionLog struct {
	stop context.CancelFunc
	done chan struct{}

	mu     sync.Mutex
	states []string
	terms  []client.Token // of new leaders
	missed uint64
	end    error
}

func observe(t *testing.T, e *client.Election) *electionLog {
	ctx, stop := context.WithCancel(t.Context())
	a := &electionLog{stop: stop, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		vacant := true
		for l, err := range e.Observe(ctx) {
			a.mu.Lock()
			switch {
			case err != nil:
				a.end = err
			case l.Vacant:
				a.states = append(a.states, "vacant after "+l.Value)
			default:
				if len(a.terms) == 0 || a.terms[len(a.terms)-1] != l.Term {
					a.terms = append(a.terms, l.Term)
				} else if vacant {
					a.states = append(a.states, "an old term after a vacancy")
				}
				a.states = append(a.states, l.Value)
			}
			vacant = l.Vacant
			a.missed += l.Missed
			a.mu.Unlock()
		}
	}()
	t.Cleanup(a.close)
	return a
}

func (a *electionLog) close() {
	a.stop()
	<-a.done
}

// next returns the states that were yielded since the last call.
func (a *electionLog) next() string {
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	s := strings.Join(a.states, ", ")
	a.states = nil
	return s
}

// awaitFirst waits until Observe has yielded the present state. If nobody leads yet, that takes a
// while.
func (a *electionLog) awaitFirst() {
	for a.next() == "" {
		time.Sleep(time.Millisecond)
	}
}

// Observe yields the present state, each leader, each value and each vacancy.
func TestObserve(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, c := cluster.Dial(client.WithTTL(3*time.Second)), cluster.Dial(), cluster.Dial()
		early := observe(t, c.Election("e"))
		want := func(who *electionLog, want string) {
			t.Helper()
			if got := who.next(); got != want {
				t.Errorf("Observe yielded %q, want %q", got, want)
			}
		}
		want(early, "vacant after ")
		l := campaign(t, a.Election("e", client.WithNote("n")), "a")
		campaign(t, a.Election("other"), "not observed")
		late := observe(t, b.Election("e"))
		want(early, "a")
		want(late, "a")
		for _, value := range []string{"a2", "a2", "a"} {
			if err := l.Proclaim(t.Context(), value); err != nil {
				t.Error(err)
			}
		}
		want(early, "a2, a2, a")
		successor := candidate(t, cluster, b.Election("e"), "b", 1)
		if err := l.TransferTo(t.Context(), b.Session().ID); err != nil {
			t.Error(err)
		}
		want(early, "b") // a transfer has no vacancy
		if err := (<-successor).Resign(t.Context()); err != nil {
			t.Error(err)
		}
		want(early, "vacant after b")
		campaign(t, a.Election("e", client.WithLockDelay(time.Minute)), "a3")
		next := candidate(t, cluster, b.Election("e"), "b2", 1)
		want(early, "a3")
		cluster.Pause(a)
		time.Sleep(time.Minute)
		want(early, "vacant after a3") // once, and not again when the lock-delay ends
		<-next
		want(early, "b2")
		want(late, "a2, a2, a, b, vacant after b, a3, vacant after a3, b2")

		early.close()
		wantErr(t, early.end, context.Canceled)
		if got := early.end.Error(); got != "observe election e: context canceled" {
			t.Error(got)
		}
		if n := len(early.terms); n != 4 || early.missed != 0 {
			t.Errorf("Observe yielded %d terms and missed %d changes, want 4 and 0", n, early.missed)
		}
		for i, l := range early.terms[1:] {
			if l <= early.terms[i] {
				t.Errorf("the terms %v do not rise", early.terms)
			}
		}
	})
}

// Leader.Who is the leader, and after a vacancy the last leader.
func TestObservedHolder(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithMetadata("zone", "z")), cluster.Dial()
		e := b.Election("e")
		var l *client.Leadership
		step := 0
		for got, err := range e.Observe(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			switch step++; step {
			case 1:
				if !got.Vacant || got.Term != 0 || got.Value != "" {
					t.Errorf("the first state is %+v, want an empty vacancy", got)
				}
				l = campaign(t, a.Election("e", client.WithNote("why")), "v")
				continue
			case 2:
				_ = l.Resign(t.Context())
			}
			if who := got.Who; got.Vacant != (step == 3) || got.Value != "v" || got.Term != l.Token() || who.Token != l.Token() ||
				who.Session != a.Session().ID || who.Note != "why" || who.Name != "client1" || who.Metadata["zone"] != "z" {
				t.Errorf("step %d: %+v", step, got)
			}
			if step == 3 {
				break // if a goroutine were left, the bubble would not end
			}
		}
	})
}

// Observers miss no change while the leader of the cluster changes and nodes fail.
func TestObserveThroughLeaderChanges(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		var logs []*electionLog
		for range 3 {
			logs = append(logs, observe(t, cluster.Dial().Election("e")))
		}
		logs = append(logs, observe(t, c.Election("e"))) // this client also campaigns
		for _, a := range logs {
			a.awaitFirst()
		}
		var want []string
		lead := func(i int) {
			value := fmt.Sprint("v", i)
			l := campaign(t, c.Election("e"), value)
			if err := errors.Join(l.Proclaim(t.Context(), value+"'"), l.Resign(t.Context())); err != nil {
				t.Error(err)
			}
			want = append(want, value, value+"'", "vacant after "+value+"'")
		}
		for i := range 12 {
			lead(4 * i)
			switch dead := cluster.Leader(); i % 3 {
			case 0:
				dead.Kill()
				lead(4*i + 1)
				dead.Restart()
			case 1:
				dead.Isolate()
				lead(4*i + 2)
				cluster.Heal()
			default:
				dead.Pause()
				lead(4*i + 3)
				dead.Resume()
			}
			time.Sleep(time.Duration(i) * time.Second)
		}
		time.Sleep(time.Minute)
		for i, a := range logs {
			if got := a.next(); got != strings.Join(want, ", ") || a.missed != 0 {
				t.Errorf("observer %d missed %d changes and got\n%s, want\n%s", i, a.missed, got, strings.Join(want, ", "))
			}
		}
	})
}

// After a gap, the next state says how many changes were missed. A state that the cluster sends
// again is not yielded again.
func TestObserveGap(t *testing.T) {
	change := func(revision uint64, kind coordv1.ChangeType, term uint64, end coordv1.EndReason) *coordv1.ObjectChange {
		return &coordv1.ObjectChange{Revision: revision, Type: kind, Token: term, Value: fmt.Sprint("v", term), EndReason: end}
	}
	const granted, ended = coordv1.ChangeType_CHANGE_TYPE_GRANTED, coordv1.ChangeType_CHANGE_TYPE_ENDED
	present := func(term uint64) *coordv1.Description {
		d := &coordv1.Description{}
		if term > 0 {
			d.Holders = []*coordv1.Party{{Token: term, Value: fmt.Sprint("v", term)}}
		}
		return d
	}
	got := client.ObserveResponses(
		&coordv1.WatchResponse{Present: present(1), Revision: 5},
		&coordv1.WatchResponse{Changes: []*coordv1.ObjectChange{change(5, granted, 1, 0)}, Revision: 5},
		&coordv1.WatchResponse{Skipped: 10, Present: present(1), Revision: 15}, // the same state
		&coordv1.WatchResponse{Skipped: 4, Present: present(7), Revision: 19},
		&coordv1.WatchResponse{Changes: []*coordv1.ObjectChange{
			change(20, ended, 7, coordv1.EndReason_END_REASON_TRANSFERRED), change(20, granted, 8, 0),
		}, Revision: 20},
		&coordv1.WatchResponse{Skipped: 3, Present: present(0), Revision: 23},
		&coordv1.WatchResponse{Changes: []*coordv1.ObjectChange{change(24, ended, 8, coordv1.EndReason_END_REASON_DELAY_OVER)}, Revision: 24},
		&coordv1.WatchResponse{Skipped: 2, Revision: 26},
		&coordv1.WatchResponse{Changes: []*coordv1.ObjectChange{change(27, granted, 9, 0)}, Revision: 27},
	)
	want := []string{"v1 missed 0", "v7 missed 14", "v8 missed 0", "vacant after v8 missed 3", "v9 missed 2"}
	for i, l := range got {
		s := fmt.Sprint(l.Value, " missed ", l.Missed)
		if l.Vacant {
			s = "vacant after " + s
		}
		if i >= len(want) || s != want[i] {
			t.Errorf("state %d is %q, want %q", i, s, want[min(i, len(want)-1)])
		}
	}
	if len(got) != len(want) {
		t.Errorf("there are %d states, want %d", len(got), len(want))
	}
}

// Observe ends with an invalid name, a closed client, and the ctx.
func TestObserveEnds(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, other := cluster.Dial(), cluster.Dial()
		for _, err := range c.Election("").Observe(t.Context()) {
			wantErr(t, err, client.ErrInvalid)
		}
		a := observe(t, c.Election("e"))
		a.awaitFirst()
		var closing sync.WaitGroup
		closing.Go(func() { _ = c.Close() }) // Close never fails
		<-a.done
		wantErr(t, a.end, client.ErrClientClosed)
		closing.Wait()
		for _, err := range c.Election("e").Observe(t.Context()) {
			wantErr(t, err, client.ErrClientClosed)
		}
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("enough"))
		defer cancel()
		cluster.Node(0).Kill()
		for _, err := range other.Election("e").Observe(ctx) {
			wantErr(t, err, context.DeadlineExceeded, context.Cause(ctx))
		}
	})
}

// The client logs when an observer has been without the cluster for more than a second, and when
// that is over. It does not log the short time in which the cluster elects a leader.
func TestObserverLogsOutage(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var log bytes.Buffer // written by one goroutine at a time
		c := cluster.Dial(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		a := observe(t, c.Election("e"))
		a.awaitFirst()
		logged := func() string {
			synctest.Wait()
			var words []string
			for line := range strings.Lines(log.String()) {
				if _, s, ok := strings.Cut(line, `msg="observer `); ok && strings.Contains(line, "election=e") {
					words = append(words, s[:strings.Index(s, `"`)])
				}
			}
			log.Reset()
			return strings.Join(words, ", ")
		}
		cluster.KillLeader().Restart()
		time.Sleep(time.Minute)
		if got := logged(); got != "" {
			t.Errorf("during an election the client logged %q", got)
		}
		one, two := cluster.KillLeader(), cluster.KillLeader()
		time.Sleep(5 * time.Second)
		if got := logged(); got != "disconnected from the cluster" {
			t.Errorf("the client logged %q", got)
		}
		one.Restart()
		two.Restart()
		time.Sleep(5 * time.Second)
		if got := logged(); got != "reconnected to the cluster" {
			t.Errorf("the client logged %q", got)
		}
	})
}

// Watch yields the entries and then each change, in order, also while the leader of the cluster
// changes. It can start from any revision.
func TestMapWatch(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		m := client.NewMap[string, int](cluster.Dial(client.WithTTL(time.Minute)), "m")
		m.Store("a", 1)
		m.Store("b", 2)
		other := client.NewMap[string, int](cluster.Dial(), "m")
		ctx, cancel := context.WithCancel(t.Context())
		var events []string
		var at client.Revision
		ended := make(chan error, 1)
		go func() {
			for ev, err := range other.Watch(ctx, 0) {
				if err != nil {
					ended <- err
					return
				}
				if ev.Type != client.EventStored && ev.Type != client.EventDeleted && ev.Type != client.EventSynced {
					t.Errorf("unknown type of event: %+v", ev)
				}
				events = append(events, fmt.Sprint(ev.Type, ev.Key, ev.Value))
				if len(events) == 4 {
					at = ev.Revision
				}
			}
		}()
		synctest.Wait()
		m.Store("a", 3)
		dead := cluster.KillLeader()
		cluster.Leader()
		m.Delete("b")
		dead.Restart()
		m.Swap("c", 4)
		m.Clear()
		time.Sleep(10 * time.Second)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Watch ended with %v, want context.Canceled", err)
		}
		want := []string{"1a1", "1b2", "30", "1a3", "2b2", "1c4", "2a3", "2c4"}
		for i := range events { // Sprint adds spaces between some operands
			events[i] = string(slices.DeleteFunc([]rune(events[i]), func(r rune) bool { return r == ' ' }))
		}
		if !slices.Equal(events, want) {
			t.Errorf("Watch yielded %v, want %v", events, want)
		}
		var again []string
		for ev, err := range other.Watch(t.Context(), at) {
			if err != nil {
				t.Fatal(err)
			}
			again = append(again, ev.Key)
			if len(again) == 4 {
				break
			}
		}
		if !slices.Equal(again, []string{"b", "c", "a", "c"}) {
			t.Errorf("from revision %d on Watch yielded %v", at, again)
		}
	})
}

// A client that loses its connection before the first change of the cluster still gets all changes.
func TestWatchFromRevisionZero(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		away, c := cluster.Dial(), cluster.Dial()
		observer := observe(t, away.Election("e"))
		observer.awaitFirst()
		var mu sync.Mutex
		var told []string
		ctx, cancel := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		watching.Go(func() {
			for ev, err := range client.NewMap[string, int](away, "m").Watch(ctx, 0) {
				if err != nil {
					return // the test compares the events below
				}
				mu.Lock()
				told = append(told, fmt.Sprint(ev.Type, " ", ev.Key))
				mu.Unlock()
			}
		})
		time.Sleep(time.Second) // until both watches know that the revision is 0

		cluster.Pause(away)
		for _, value := range []string{"a", "b"} {
			if err := campaign(t, c.Election("e"), value).Resign(t.Context()); err != nil {
				t.Error(err)
			}
			client.NewMap[string, int](c, "m").Store(value, 1)
		}
		dead := cluster.KillLeader()
		cluster.Leader()
		cluster.Resume(away)
		time.Sleep(time.Minute)
		dead.Restart()

		const want = "a, vacant after a, b, vacant after b"
		if got := observer.next(); got != want || observer.missed != 0 {
			t.Errorf("Observe missed %d changes and yielded\n%s, want\n%s", observer.missed, got, want)
		}
		cancel()
		watching.Wait()
		if got := strings.Join(told, ", "); got != "3 , 1 a, 1 b" {
			t.Errorf("Watch yielded %s", got)
		}
	})
}
