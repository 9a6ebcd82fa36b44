package client_test

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// upTo yields the integers from 0 to n-1.
func upTo(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := 0; i < n && yield(i); i++ {
		}
	}
}

func beginSendAll[T any](ctx context.Context, ch *client.Chan[T], values iter.Seq[T]) <-chan error {
	return begin(func() error { return errOf(ch.SendAll(ctx, values)) })
}

func wantSendError(t *testing.T, err error, sent, unknown int, cause error) {
	t.Helper()
	e, ok := errors.AsType[*client.SendError](err)
	if !ok || e.Sent != sent || e.Unknown != unknown || !errors.Is(err, cause) || errors.Is(err, client.ErrUnknown) != (unknown > 0) {
		t.Errorf("got %v, want %v with %d sent and %d unknown", err, cause, sent, unknown)
	}
}

func TestSendAllKeepsOrderThroughFaults(t *testing.T) {
	for _, capacity := range []int{0, 3, 1_000} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			const n = 120
			sender := cluster.Dial()
			out, in := client.NewChan[int](sender, "c", capacity), client.NewChan[int](cluster.Dial(), "c", capacity)
			result := beginSendAll(t.Context(), out, func(yield func(int) bool) {
				for i := 0; i < n && yield(i); i++ {
					switch i {
					case 40:
						cluster.KillLeader()
					case 80:
						cluster.Expire(sender)
						cluster.Resume(sender)
					}
				}
			})
			for want := range n {
				got, _ := in.Recv()
				wantEqual(t, "element", got, want)
			}
			testenv.Must(t, <-result)
			wantEqual(t, "elements left", in.Len(), 0)
		})
	}
}

func TestSendAllDoesNotWaitForTheIterator(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		ch := client.NewChan[int](cluster.Dial(), "c", 10)
		n, err := ch.SendAll(t.Context(), func(yield func(int) bool) {
			for i := 0; i < 3 && yield(i); i++ {
				ch.Recv()
			}
		})
		wantEqual(t, "sent", must(n, err)(t), 3)
	})
}

func TestSendAllCopiesLargeElements(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		ch := client.NewChan[[]byte](cluster.Dial(), "c", 20, client.WithCodec(client.Raw()))
		must(ch.SendAll(t.Context(), func(yield func([]byte) bool) {
			for buf := make([]byte, 64<<10); buf[0] < 20 && yield(buf); buf[0]++ {
			}
		}))(t)
		for want := range byte(20) {
			got, _ := ch.Recv()
			wantEqual(t, "first byte", got[0], want)
		}
	})
}

func TestSendAllRejections(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		ch := client.NewChan[any](c, "c", 10)
		for _, bad := range []any{math.NaN(), strings.Repeat("x", 64<<10)} {
			wantSendError(t, errOf(ch.SendAll(ctx, slices.Values([]any{"a", "b", bad, "c"}))), 2, 0, client.ErrInvalid)
		}
		wantSendError(t, errOf(client.NewChan[int](c, "c", 9).SendAll(ctx, upTo(5))), 0, 0, client.ErrMismatch)
		wantSendError(t, errOf(client.NewChan[int](c, "c", 10, client.WithGroup("g")).SendAll(ctx, upTo(5))), 0, 0, client.ErrInvalid)
		wantEqual(t, "length", ch.Len(), 4)
	})
}

// An endless input fills the channel, and is then interrupted.
func TestSendAllInterrupted(t *testing.T) {
	for _, cause := range []error{context.DeadlineExceeded, client.ErrClosed} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			ch, read := client.NewChan[int](cluster.Dial(), "c", 50), 0
			result := beginSendAll(within(t, time.Second), ch, func(yield func(int) bool) {
				for yield(read) {
					read++
				}
			})
			cluster.AwaitWaiters(client.KindChan, "c", 1)
			if errors.Is(cause, client.ErrClosed) {
				ch.Close()
			}
			wantSendError(t, <-result, 50, 0, cause)
			wantEqual(t, "length", ch.Len(), 50)
			wantEqual(t, "read-ahead is bounded", read <= 50+2_048, true)
		})
	}
}

func TestSendAllStopsIfTheIteratorPanics(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		wantEqual(t, "panic", panicOf(func() {
			must(client.NewChan[int](c, "c", 0).SendAll(t.Context(), func(yield func(int) bool) {
				yield(1)
				cluster.AwaitWaiters(client.KindChan, "c", 1)
				panic("broken")
			}))(t)
		}), "broken")
		wantHeld(t, c, client.KindChan, "c", 0, 0)
	})
}

// beginManualSendAll starts to send five values. It confirms the first one, which is sent alone.
func beginManualSendAll(t *testing.T) (*manualNode, <-chan error) {
	n, c := dialManualNode(t)
	result := beginSendAll(within(t, time.Second), client.NewChan[int](c, "c", 9), func(yield func(int) bool) {
		for i := 0; i < 5 && yield(i); i++ {
			time.Sleep(time.Millisecond)
		}
	})
	time.Sleep(10 * time.Millisecond)
	n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
	return n, result
}

func TestSendAllCancelledWithBatchInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, result := beginManualSendAll(t)
		wantSendError(t, <-result, 1, 4, context.DeadlineExceeded)
	})
	synctest.Test(t, func(t *testing.T) {
		n, result := beginManualSendAll(t)
		time.Sleep(2 * time.Second)
		late := &coordv1.Outcomes{Outcomes: []*coordv1.Outcome{{Seq: (<-n.ops).GetSeq(), Code: coordv1.Code_CODE_DONE, Value: 2}}}
		testenv.Must(t, n.stream.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: late}}))
		wantSendError(t, <-result, 3, 0, context.DeadlineExceeded)
	})
}
