package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// Slots stay with their hold over a change of the leader and a lower limit, and can be released one by one.
func TestSlots(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		sem := c.Semaphore("s", 6)
		a := must(cluster.Dial().Semaphore("s", 6).AcquireHold(ctx, 4))(t)
		for _, wrong := range [][]int{{0, 4}, {1, 1}, {-1}} {
			wantInvalid(t, a.ReleaseSlots(ctx, wrong...), "slot")
		}
		a.Slots()[0] = 99
		wantEqual(t, "slots", a.Slots(), []int{0, 1, 2, 3})

		cluster.KillLeader()
		testenv.Must(t, a.ReleaseSlots(ctx, 2, 0))
		b := sem.OnAcquire(3)
		must(client.Select(ctx, client.NewChan[int](c, "c", 1).OnRecv(), b))(t)
		wantEqual(t, "slots that are left", a.Slots(), []int{1, 3})
		wantEqual(t, "slots of the next hold", b.Hold.Slots(), []int{0, 2, 4})

		testenv.Must(t, errors.Join(sem.Resize(ctx, 4), a.ReleaseSlots(ctx, 1, 3)))
		wantErr(t, a.ReleaseSlots(ctx, 1), client.ErrReleased)
		wantEqual(t, "described slots", must(c.Describe(ctx, client.KindSemaphore, "s"))(t).Holders[0].Slots, []int{0, 2, 4})
		wantEqual(t, "slots after Resize", must(sem.AcquireHold(ctx, 1))(t).Slots(), []int{1})
	})
}

func TestHoldsWithoutSlots(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for _, h := range []*client.Hold{
			must(c.Mutex("m").LockContext(t.Context()))(t),
			must(c.Semaphore("bytes", 1<<30).AcquireHold(t.Context(), 4097))(t),
		} {
			wantEqual(t, "slots", h.Slots(), nil)
			wantInvalid(t, h.ReleaseSlots(t.Context(), 0), "slot")
		}
	})
}

// A release whose answer does not come in time still happens. One after a loss reports the loss.
func TestReleaseSlotsWithoutAnswer(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, other := cluster.Dial(), cluster.Dial().Semaphore("s", 3)
		h := must(c.Semaphore("s", 3).AcquireHold(t.Context(), 3))(t)
		cluster.Pause(c)
		wantErr(t, h.ReleaseSlots(within(t, 0), 1), context.DeadlineExceeded, client.ErrUnknown)
		wantEqual(t, "slots", h.Slots(), []int{0, 2})
		cluster.Resume(c)
		wantEqual(t, "slots of the next hold", must(other.AcquireHold(t.Context(), 1))(t).Slots(), []int{1})
		loseSession(cluster, c)
		wantErr(t, h.ReleaseSlots(t.Context(), 0), client.ErrLost)
	})
}

// A refused release keeps the slots. A repeated grant does not bring released ones back.
func TestSlotsDuringARelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := dialManualNode(t)
		held := begin(func() *client.Hold { return must(c.Semaphore("s", 9).AcquireHold(t.Context(), 3))(t) })
		wait, slots := <-n.ops, &coordv1.SlotRange{First: 4, Count: 3}
		n.answer(t, wait, coordv1.Code_CODE_GRANTED, slots)
		h := <-held
		release := func() error { return h.ReleaseSlots(t.Context(), 5) }
		result := begin(release)
		n.answer(t, <-n.ops, coordv1.Code_CODE_FULL)
		wantErr(t, <-result, client.ErrLimit)
		wantEqual(t, "slots after a refused release", h.Slots(), []int{4, 5, 6})

		result = begin(release)
		n.answer(t, wait, coordv1.Code_CODE_GRANTED, slots)
		wantEqual(t, "slots during the release", h.Slots(), []int{4, 6})
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
		testenv.Must(t, <-result)
	})
}
