package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// Elements are received in the order in which they were sent. After Close the rest is received.
func TestChanIsFIFO(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 20
		out := client.NewChan[int](cluster.Dial(), "c", 3)
		in := client.NewChan[int](cluster.Dial(), "c", 3)
		var sending sync.WaitGroup
		defer sending.Wait() // Close would block forever if the test closed the client first
		sending.Go(func() {
			for i := range n {
				out.Send(i)
			}
			out.Close()
		})
		var got []int
		for v, err := range in.All(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, v)
		}
		if want := slices.Collect(func(yield func(int) bool) {
			for i := range n {
				if !yield(i) {
					return
				}
			}
		}); !slices.Equal(got, want) {
			t.Errorf("received %v, want 0 to %d", got, n-1)
		}
		if v, ok := in.Recv(); ok || v != 0 {
			t.Errorf("Recv on a closed channel returned %d, %v", v, ok)
		}
	})
}

// Send blocks while the channel is full.
func TestChanFullBlocks(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		out, in := client.NewChan[string](cluster.Dial(), "c", 2), client.NewChan[string](cluster.Dial(), "c", client.AnyCapacity)
		if !out.TrySend("a") || !out.TrySend("b") || out.TrySend("c") {
			t.Fatal("a channel of capacity 2 did not accept two elements exactly")
		}
		if out.Len() != 2 || out.Cap() != 2 || in.Cap() != 2 {
			t.Errorf("the length is %d, the capacities are %d and %d, want 2 each", out.Len(), out.Cap(), in.Cap())
		}
		sent := false
		go func() {
			out.Send("c")
			sent = true
		}()
		cluster.AwaitWaiters(client.KindChan, "c", 1)
		if sent {
			t.Error("Send on a full channel did not block")
		}
		if v, ok := in.Recv(); v != "a" || !ok {
			t.Errorf("received %q, want a", v)
		}
		synctest.Wait()
		if !sent || in.Len() != 2 {
			t.Errorf("after Recv: the third element was sent: %v, the length is %d", sent, in.Len())
		}
	})
}

// With capacity 0 a sender and a receiver wait for each other.
func TestChanRendezvous(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		out, in := client.NewChan[int](cluster.Dial(), "c", 0), client.NewChan[int](cluster.Dial(), "c", 0)
		if out.TrySend(1) {
			t.Fatal("TrySend succeeded without a receiver")
		}
		if _, ok := in.TryRecv(); ok {
			t.Fatal("TryRecv succeeded without a sender")
		}
		var busy *client.BusyError
		if err := out.TrySendContext(t.Context(), 1); !errors.As(err, &busy) || busy.Kind != client.KindChan {
			t.Errorf("TrySendContext returned %v, want a *BusyError", err)
		}
		done := make(chan int, 1)
		go func() {
			v, _ := in.Recv()
			done <- v
		}()
		cluster.AwaitWaiters(client.KindChan, "c", 1)
		out.Send(7)
		if v := <-done; v != 7 {
			t.Errorf("received %d, want 7", v)
		}
		if _, err := cluster.Dial().Describe(t.Context(), client.KindChan, "c"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("Describe of a channel without elements and waiters returned %v", err)
		}
	})
}

// The methods without a ctx panic if they are misused, like Go's operators.
func TestChanMisusePanics(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		closed := client.NewChan[int](c, "closed", 1)
		closed.Close()
		for name, misuse := range map[string]struct {
			do  func()
			err error
		}{
			"send on closed":                     {func() { closed.Send(1) }, client.ErrClosed},
			"close of closed":                    {closed.Close, client.ErrClosed},
			"no buffer":                          {func() { client.NewChan[int](c, "closed", 0).Recv() }, client.ErrMismatch},
			"different codec":                    {func() { client.NewChan[string](c, "closed", 1, client.WithCodec(client.Raw())).Recv() }, client.ErrMismatch},
			"no capacity":                        {func() { client.NewChan[int](c, "x", -2).Recv() }, client.ErrInvalid},
			"no name":                            {func() { client.NewChan[int](c, "", 1).Send(1) }, client.ErrInvalid},
			"an element that JSON cannot encode": {func() { client.NewChan[func()](c, "x", 1).Send(nil) }, client.ErrInvalid},
			"a large element":                    {func() { client.NewChan[string](c, "x", 1).Send(string(make([]byte, 1<<16))) }, client.ErrInvalid},
			"bytes as raw ints":                  {func() { client.NewChan[int](c, "y", 1, client.WithCodec(client.Raw())).Send(1) }, client.ErrInvalid},
		} {
			if err, _ := panicOf(misuse.do).(error); !errors.Is(err, misuse.err) {
				t.Errorf("%s: the panic has error %v, want %v", name, err, misuse.err)
			}
		}
	})
}

// An element is received again until it is acknowledged, with a greater token each time. It returns
// first to its place, and later behind all others.
func TestRecvAck(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		out := client.NewChan[string](cluster.Dial(), "c", 8)
		for _, v := range []string{"a", "b", "c"} {
			out.Send(v)
		}
		in := client.NewChan[string](cluster.Dial(), "c", 8)
		first := must(in.RecvAck(t.Context()))(t)
		second := must(in.RecvAck(t.Context()))(t)
		if first.Value != "a" || second.Value != "b" || first.Attempt != 1 || second.Token() <= first.Token() {
			t.Fatalf("the first deliveries are %+v and %+v", first, second)
		}
		if err := second.Nack(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := first.Nack(t.Context()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for d, err := range in.Deliveries(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprint(d.Value, d.Attempt))
			if d.Value == "a" && d.Attempt == 2 {
				continue // neither Ack nor Nack: it is received again
			}
			if d.Token() <= second.Token() {
				t.Errorf("the token is %v, want one above %v", d.Token(), second.Token())
			}
			if err := d.Ack(t.Context()); err != nil {
				t.Error(err)
			}
			if err := d.Ack(t.Context()); !errors.Is(err, client.ErrReleased) {
				t.Errorf("a second Ack returned %v", err)
			}
			if d.Value == "c" {
				out.Close()
			}
		}
		if want := []string{"a2", "b2", "c1", "a3"}; !slices.Equal(got, want) {
			t.Errorf("received %v, want %v", got, want)
		}
		if _, err := in.RecvAck(t.Context()); !errors.Is(err, client.ErrClosed) {
			t.Errorf("RecvAck of a closed and empty channel returned %v", err)
		}
	})
}

// If a receiver dies, others receive the elements that it has not acknowledged. Until then a closed
// channel does not count as empty.
func TestUnacknowledgedComesBack(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		out := client.NewChan[int](cluster.Dial(), "c", 8)
		for i := range 4 {
			out.Send(i)
		}
		out.Close()
		dead := cluster.Dial()
		for i := range 4 {
			if d := must(client.NewChan[int](dead, "c", 8).RecvAck(t.Context()))(t); d.Value != i {
				t.Fatalf("received %d, want %d", d.Value, i)
			}
		}
		var got []int
		done := make(chan error, 1)
		go func() {
			for d, err := range client.NewChan[int](cluster.Dial(), "c", 8).Deliveries(t.Context()) {
				if err != nil {
					done <- err
					return
				}
				got = append(got, d.Value)
				if err := d.Ack(t.Context()); err != nil || d.Attempt != 2 {
					t.Errorf("attempt %d, want 2; Ack returned %v", d.Attempt, err)
				}
			}
			done <- nil
		}()
		cluster.AwaitWaiters(client.KindChan, "c", 1)
		cluster.Expire(dead)
		if err := <-done; err != nil || !slices.Equal(got, []int{0, 1, 2, 3}) {
			t.Errorf("received %v: %v", got, err)
		}
	})
}

// A cancelled receive takes no element, and a cancelled send leaves none.
func TestChanCancel(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		ch := client.NewChan[int](cluster.Dial(), "c", 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := ch.RecvContext(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("RecvContext returned %v", err)
		}
		if err := ch.SendContext(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("SendContext returned %v", err)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := ch.SendContext(short, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("SendContext returned %v", err)
		}
		if _, ok := ch.TryRecv(); ok {
			t.Error("received an element although its send was cancelled")
		}
	})
}

// Elements with a higher priority are received first.
func TestSendPriority(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		ch := client.NewChan[int](cluster.Dial(), "c", 8)
		for i, priority := range []int{0, 5, -1, 5} {
			if err := ch.SendPriority(t.Context(), i, priority); err != nil {
				t.Fatal(err)
			}
		}
		var got []int
		for range 4 {
			v, _ := ch.Recv()
			got = append(got, v)
		}
		if !slices.Equal(got, []int{1, 3, 0, 2}) {
			t.Errorf("received %v", got)
		}
	})
}

// Each element is received exactly once, with several senders and receivers, while the leader of
// the cluster is killed again and again.
func TestChanThroughLeaders(t *testing.T) {
	for _, capacity := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(capacity), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				const senders, receivers, each = 4, 3, 40
				var mu sync.Mutex
				got := map[int][]int{}
				var sending, receiving sync.WaitGroup
				for range receivers {
					in := client.NewChan[[2]int](cluster.Dial(client.WithTTL(time.Minute)), "c", capacity)
					receiving.Go(func() {
						for v, err := range in.All(t.Context()) {
							if err != nil {
								t.Error(err)
								return
							}
							mu.Lock()
							got[v[0]] = append(got[v[0]], v[1])
							mu.Unlock()
						}
					})
				}
				for s := range senders {
					out := client.NewChan[[2]int](cluster.Dial(client.WithTTL(time.Minute)), "c", capacity)
					sending.Go(func() {
						for i := range each {
							if err := out.SendContext(t.Context(), [2]int{s, i}); err != nil {
								t.Error(err)
							}
							time.Sleep(50 * time.Millisecond)
						}
					})
				}
				for range 3 {
					time.Sleep(300 * time.Millisecond)
					dead := cluster.KillLeader()
					cluster.Leader()
					dead.Restart()
				}
				sending.Wait()
				client.NewChan[[2]int](cluster.Dial(), "c", capacity).Close()
				receiving.Wait()
				for s := range senders {
					slices.Sort(got[s]) // two receivers may record their elements in any order
					if n := len(slices.Compact(got[s])); n != each || len(got[s]) != each {
						t.Errorf("sender %d sent %d elements; %d were received, %d of them twice", s, each, len(got[s]), len(got[s])-n)
					}
				}
			})
		})
	}
}

// Before Resize a handle with another capacity gets an error that says what to do. After it both
// handles work.
func TestChanResize(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		old, new := client.NewChan[int](cluster.Dial(), "c", 1), client.NewChan[int](cluster.Dial(), "c", 3)
		old.Send(1)
		err := new.SendContext(t.Context(), 2)
		wantErr(t, err, client.ErrMismatch)
		if want := "channel c: existing object differs: its capacity is 1; use the existing value, or call Resize"; err.Error() != want {
			t.Errorf("the error is %q, want %q", err, want)
		}
		sent := make(chan struct{})
		go func() {
			old.Send(2)
			close(sent)
		}()
		cluster.AwaitWaiters(client.KindChan, "c", 1)
		if err := new.Resize(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		<-sent
		if !new.TrySend(3) || old.TrySend(4) || new.TrySend(4) {
			t.Error("the channel did not accept 3 elements exactly")
		}
		for want := range 3 {
			if got, _ := old.Recv(); got != want+1 {
				t.Errorf("received %d, want %d", got, want+1)
			}
		}
		if !new.TrySend(4) || !old.TrySend(5) { // the empty channel still has its capacity
			t.Error("the channel lost its capacity when it was empty")
		}
	})
}

func TestChanResizeRefused(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(10 * time.Second)
		c := cluster.Dial()
		ch := client.NewChan[int](c, "c", 0)
		wantErr(t, ch.Resize(t.Context(), 1), client.ErrNotFound)
		for _, capacity := range []int{-1, 0, 1_048_577} {
			wantErr(t, ch.Resize(t.Context(), capacity), client.ErrInvalid)
		}
		wantErr(t, client.NewChan[int](c, "", 1).Resize(t.Context(), 1), client.ErrInvalid)
		go ch.Send(1)
		cluster.AwaitWaiters(client.KindChan, "c", 1)
		wantErr(t, ch.Resize(t.Context(), 1), client.ErrMismatch)
		ch.Recv()
	})
}

func TestLargeCapacity(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		const capacity = 65_537
		c, ctx := cluster.Dial(), t.Context()
		ch := client.NewChan[int](c, "c", capacity)
		testenv.Must(t, ch.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second}))
		testenv.Must(t, ch.SendContext(ctx, 1))
		must(ch.SendAll(ctx, slices.Values([]int{2})))(t)
		must(ch.RecvAck(ctx))(t)
		testenv.Must(t, client.NewChan[int](c, "c", 1).Resize(ctx, capacity))
		testenv.Must(t, ch.CloseContext(ctx))
	})
}
