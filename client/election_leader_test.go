package client_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A journal records events in their order.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (d *journal) add(s string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, s)
}

func (d *journal) want(t *testing.T, want ...string) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.lines, want) {
		t.Errorf("the events are %q, want %q", d.lines, want)
	}
}

// After a loss Run waits until f returns, and only then campaigns again. It returns the error that
// f returns while it leads.
func TestRunLeadsAgainAfterALoss(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *coordtest.Cluster, *client.Client, *client.Client) (mend func()){
		"expired": func(_ *testing.T, cluster *coordtest.Cluster, a, _ *client.Client) func() {
			cluster.Pause(a)
			return func() { cluster.Resume(a) }
		},
		"revoked": func(t *testing.T, _ *coordtest.Cluster, a, by *client.Client) func() {
			revoke(t, by, a.Session().ID, false)
			return func() {}
		},
		"ended by an operator": func(t *testing.T, _ *coordtest.Cluster, a, by *client.Client) func() {
			revoke(t, by, a.Session().ID, true)
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(client.WithTTL(3*time.Second)), cluster.Dial()
				e := a.Election("e")
				var d journal
				own := errors.New("own")
				var first client.Token
				err := e.Run(t.Context(), "a", func(ctx context.Context, term client.Token) error {
					if got, ok := client.TokenFrom(ctx); !ok || got != term || e.IsLeader(ctx) != nil {
						t.Errorf("the term is %v, the token of ctx %v, and IsLeader returns %v", term, got, e.IsLeader(ctx))
					}
					if first != 0 {
						d.add("leads again")
						if term <= first {
							t.Errorf("the next term is %v, want one above %v", term, first)
						}
						return own
					}
					first = term
					d.add("leads")
					mend := lose(t, cluster, a, b)
					<-ctx.Done()
					wantErr(t, context.Cause(ctx), client.ErrLost)
					wantErr(t, e.IsLeader(t.Context()), client.ErrLost)
					d.add("lost")
					mend()
					time.Sleep(time.Duration(testenv.Size(1, 60)) * time.Minute) // f takes long to stop
					d.add("returns")
					return errors.New("ignored")
				})
				if err != own { //nolint:errorlint // Run must return the error of f itself
					t.Errorf("Run returned %v", err)
				}
				d.want(t, "leads", "lost", "returns", "leads again")
				wantErr(t, e.IsLeader(t.Context()), client.ErrReleased)
				wantHeld(t, b, client.KindElection, "e", 0, 0)
			})
		})
	}
}

// If ctx ends, Run resigns when f has returned and not before. Then the next candidate leads.
func TestRunResignsAfterF(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		ctx, cancel := context.WithCancelCause(t.Context())
		enough := errors.New("enough")
		var d journal
		ran := make(chan error, 1)
		go func() {
			ran <- a.Election("e").Run(ctx, "a", func(ctx context.Context, _ client.Token) error {
				<-ctx.Done()
				d.add("a has to stop: " + context.Cause(ctx).Error())
				time.Sleep(time.Minute)
				d.add("a returns")
				return context.Cause(ctx)
			})
		}()
		synctest.Wait()
		won := candidate(t, cluster, b.Election("e"), "b", 1)
		cancel(enough)
		<-won
		d.add("b leads")
		wantErr(t, <-ran, enough)
		d.want(t, "a has to stop: enough", "a returns", "b leads")

		// If ctx ends while Run campaigns, it returns at once.
		err := a.Election("e").Run(ctx, "a", nil)
		wantErr(t, err, context.Canceled, enough)
		wait, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		err = a.Election("e").Run(wait, "a", nil)
		wantErr(t, err, context.DeadlineExceeded)
		wantHeld(t, b, client.KindElection, "e", 1, 0)
	})
}

// If ctx ends after a loss while f still runs, Run does not call f again.
func TestRunEndsAfterALoss(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial(client.WithTTL(time.Second))
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		err := a.Election("e").Run(ctx, "a", func(ctx context.Context, _ client.Token) error {
			calls++
			cluster.Pause(a)
			<-ctx.Done()
			cancel()
			return nil
		})
		wantErr(t, err, context.Canceled)
		if calls != 1 {
			t.Errorf("Run called f %d times, want once", calls)
		}
		// The same holds if the client is closed.
		b := cluster.Dial()
		err = b.Election("e2").Run(t.Context(), "b", func(ctx context.Context, _ client.Token) error {
			_ = b.Close()
			<-ctx.Done()
			return nil
		})
		wantErr(t, err, client.ErrClientClosed)
	})
}

// If f panics, Run resigns and the panic continues.
func TestRunPanics(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		got := panicOf(func() {
			_ = a.Election("e").Run(t.Context(), "a", func(context.Context, client.Token) error { panic("f's") })
		})
		if got != "f's" {
			t.Errorf("Run panicked with %v, want the value of f", got)
		}
		campaign(t, b.Election("e"), "b")
	})
}

// If leaderships are lost at once again and again, Run waits longer and longer. After one that
// lasted it starts with a short wait again.
func TestRunBacksOff(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithTTL(time.Second)), cluster.Dial()
		var pauses []time.Duration
		var lost time.Time
		enough := errors.New("enough")
		err := a.Election("e").Run(t.Context(), "a", func(ctx context.Context, _ client.Token) error {
			if !lost.IsZero() {
				pauses = append(pauses, time.Since(lost))
			}
			switch len(pauses) {
			case 15:
				time.Sleep(time.Minute)
			case 16:
				return enough
			}
			revoke(t, b, a.Session().ID, true)
			<-ctx.Done()
			lost = time.Now()
			return nil
		})
		wantErr(t, err, enough)
		// Each wait includes 100 ms, the margin of the lease, which the client waits before it
		// opens a new session.
		early, late, after := pauses[0], pauses[14], pauses[15]
		if early > 200*time.Millisecond || late < 400*time.Millisecond || late > 2*time.Second || after > 200*time.Millisecond {
			t.Errorf("Run waited %v between the leaderships", pauses)
		}
	})
}

// TransferTo hands over to the given session ahead of all other candidates. If that session does
// not wait, the leader stays.
func TestTransfer(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, c := cluster.Dial(), cluster.Dial(), cluster.Dial()
		ea := a.Election("e")
		l := campaign(t, ea, "a")
		for _, to := range []client.SessionID{c.Session().ID, a.Session().ID, "ffffffffffffffff"} {
			err := l.TransferTo(t.Context(), to)
			wantErr(t, err, client.ErrNotFound)
			if want := "transfer election e to " + string(to) + ": not found: the target session has no waiting candidate"; err.Error() != want {
				t.Errorf("the error is %q, want %q", err, want)
			}
			if err := errors.Join(l.Err(), ea.IsLeader(t.Context()), l.Context().Err()); err != nil {
				t.Errorf("after a refused transfer the leader should stay: %v", err)
			}
		}
		ahead := candidate(t, cluster, b.Election("e", client.WithPriority(9)), "b", 1)
		successor := candidate(t, cluster, c.Election("e"), "c", 2)
		if err := l.TransferTo(t.Context(), c.Session().ID); err != nil {
			t.Fatal(err)
		}
		next := <-successor
		if next.Token() <= l.Token() {
			t.Errorf("the next term is %v, want one above %v", next.Token(), l.Token())
		}
		wantErr(t, l.Err(), client.ErrReleased)
		wantErr(t, ea.IsLeader(t.Context()), client.ErrReleased)
		wantErr(t, context.Cause(l.Context()), context.Canceled)
		select {
		case <-l.Lost():
			t.Error("Lost is closed after a transfer")
		default:
		}
		wantErr(t, l.Proclaim(t.Context(), "a2"), client.ErrReleased)
		wantErr(t, l.TransferTo(t.Context(), b.Session().ID), client.ErrReleased)
		wantErr(t, l.Resign(t.Context()), client.ErrReleased)
		wantLeader(t, a, "c")
		if err := next.Resign(t.Context()); err != nil {
			t.Error(err)
		}
		<-ahead
	})
}

// transferHalfway starts a transfer from a new client to b, and returns when the transfer is about to be
// sent. The network then stalls until resume is called.
func transferHalfway(t *testing.T, cluster *coordtest.Cluster, b *client.Client) (l *client.Leadership, withdraw, resume func(), done <-chan error) {
	link := new(scene)
	a := cluster.Dial(client.WrapConns(func(c net.Conn) net.Conn { return &gatedConn{Conn: c, x: link, closed: make(chan struct{})} }))
	t.Cleanup(link.reconnect)
	l = campaign(t, a.Election("e"), "a")
	waiting, withdraw := context.WithCancel(t.Context())
	go b.Election("e").Campaign(waiting, "b") //nolint:errcheck // the tests ask who leads
	cluster.AwaitWaiters(client.KindElection, "e", 1)
	synctest.Wait()
	result := make(chan error, 1)
	link.reads.shut()
	go func() { result <- l.TransferTo(l.Context(), b.Session().ID) }()
	synctest.Wait()
	testenv.Must(t, l.Context().Err()) // the check is not answered yet
	link.writes.shut()
	link.reads.open()
	synctest.Wait()
	return l, withdraw, link.reconnect, result
}

// The leader's work is cancelled before the successor can start. That does not abort the transfer.
func TestTransferCancelsTheLeaderFirst(t *testing.T) {
	for _, stall := range []time.Duration{3 * time.Second, 6 * time.Second} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			b := cluster.Dial()
			l, _, resume, done := transferHalfway(t, cluster, b)
			wantErr(t, l.Context().Err(), context.Canceled)
			wantErr(t, l.Err(), client.ErrReleased)
			wantLeader(t, b, "a")
			ahead := candidate(t, cluster, cluster.Dial().Election("e", client.WithPriority(9)), "c", 2)
			time.Sleep(stall)
			resume()
			if err := <-done; stall < 5*time.Second {
				testenv.Must(t, err)
			} else {
				wantErr(t, err, client.ErrUnknown)
			}
			time.Sleep(time.Second)
			wantLeader(t, b, "b")
			wantEqual(t, "other leaders", len(ahead), 0)
		})
	}
}

// The error must not match ErrNotFound, which means that the caller is still the leader.
func TestFailedTransferResigns(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		b := cluster.Dial()
		_, withdraw, resume, done := transferHalfway(t, cluster, b)
		withdraw()
		synctest.Wait()
		resume()
		if err := <-done; !errors.Is(err, client.ErrReleased) || errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("TransferTo returned %v", err)
		}
		wantHeld(t, b, client.KindElection, "e", 0, 0)
	})
}

// If the check gets no response, nothing has changed.
func TestTransferUnanswered(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		l := campaign(t, a.Election("e"), "a")
		candidate(t, cluster, b.Election("e"), "b", 1)
		cluster.Pause(a)
		if err := l.TransferTo(within(t, time.Second), b.Session().ID); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("TransferTo returned %v", err)
		}
		testenv.Must(t, errors.Join(l.Err(), l.Context().Err()))
		wantErr(t, l.TransferTo(t.Context(), b.Session().ID), client.ErrLost) // does not outwait the lease
	})
}

// A description lists only the first 100 candidates.
func TestTransferToAnUnlistedCandidate(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		l := campaign(t, a.Election("e"), "a")
		for i := range 100 {
			candidate(t, cluster, a.Election("e"), "crowd", i+1)
		}
		won := candidate(t, cluster, b.Election("e"), "b", 101)
		testenv.Must(t, l.TransferTo(t.Context(), b.Session().ID))
		testenv.Must(t, (<-won).Err())
	})
}

// If the leader of the cluster dies during a transfer, the leadership is still handed over exactly
// once.
func TestTransferWhileClusterChangesItsLeader(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		clients := []*client.Client{cluster.Dial(), cluster.Dial()}
		l := campaign(t, clients[0].Election("e"), "0")
		for i := range 20 {
			from, to := clients[i%2], clients[1-i%2]
			won := candidate(t, cluster, to.Election("e"), "next", 1)
			done := make(chan error, 1)
			go func() { done <- l.TransferTo(t.Context(), to.Session().ID) }()
			time.Sleep(time.Duration(i%5) * 20 * time.Microsecond)
			dead := cluster.KillLeader()
			if err := <-done; err != nil {
				t.Fatalf("round %d: %v", i, err)
			}
			next := <-won
			wantErr(t, l.Err(), client.ErrReleased)
			if err := next.Err(); err != nil || next.Token() <= l.Token() {
				t.Fatalf("round %d: the next term is %v, want one above %v: %v", i, next.Token(), l.Token(), err)
			}
			wantHeld(t, from, client.KindElection, "e", 1, 0)
			l = next
			dead.Restart()
			time.Sleep(time.Second)
		}
	})
}

// A leadership that an operator has revoked cannot be transferred.
func TestTransferOfARevokedLeadership(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		l := campaign(t, a.Election("e"), "a")
		won := candidate(t, cluster, b.Election("e"), "b", 1)
		revoke(t, b, a.Session().ID, false)
		<-l.Lost()
		wantErr(t, l.TransferTo(t.Context(), b.Session().ID), client.ErrLost) // the leader can only resign
		wantErr(t, l.Resign(t.Context()), client.ErrLost)
		<-won
	})
}

// If the session ends before the answer to TransferTo, the error matches what has happened in the
// cluster.
func TestTransferInALostSession(t *testing.T) {
	for name, waits := range map[string]bool{"done": true, "refused": false} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(client.WithTTL(2*time.Second)), cluster.Dial()
				l := campaign(t, a.Election("e"), "a")
				if waits {
					candidate(t, cluster, b.Election("e"), "b", 1)
				}
				cluster.Pause(a)
				done := make(chan error, 1)
				go func() { done <- l.TransferTo(context.Background(), b.Session().ID) }()
				<-l.Lost()
				wantErr(t, l.Err(), client.ErrLost)
				cluster.Resume(a)
				err := <-done
				switch got := must(b.Election("e").Leader(t.Context()))(t); {
				case err == nil && got.Value != "b", !waits && err == nil:
					t.Errorf("TransferTo returned nil, but the leader is %+v", got)
				case err != nil:
					wantErr(t, err, client.ErrLost)
				}
			})
		})
	}
}

// Shutdown waits until the leader has handed over, and still allows TransferTo.
func TestShutdownAllowsTransfer(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		l := campaign(t, a.Election("e"), "a")
		won := candidate(t, cluster, b.Election("e"), "b", 1)
		shut := make(chan error, 1)
		go func() { shut <- a.Shutdown(context.Background()) }()
		synctest.Wait()
		wantErr(t, l.Proclaim(t.Context(), "a2"), client.ErrClientClosed)
		if err := l.TransferTo(t.Context(), b.Session().ID); err != nil {
			t.Error(err)
		}
		if err := <-shut; err != nil {
			t.Error(err)
		}
		<-won
		wantErr(t, l.Err(), client.ErrReleased)
	})
}

func TestIsLeaderDoesNotAllocate(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		e := cluster.Dial().Election("e")
		must(e.Campaign(t.Context(), "a"))(t)
		ctx := t.Context()
		if n := testing.AllocsPerRun(100, func() { _ = e.IsLeader(ctx) }); n != 0 {
			t.Errorf("IsLeader allocates %v times", n)
		}
	})
}
