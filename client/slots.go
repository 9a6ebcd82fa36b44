package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// Slots returns the slot number of each permit in h, in ascending order. No two holders of a semaphore
// have the same slot at the same time, so you can use slots to assign GPUs, ports or worker IDs.
//
// Each acquisition receives the lowest free numbers between 0 and limit-1. The numbers do not change
// if [Semaphore.Resize] lowers the limit, and they can still be read after h is lost or released.
//
// Slots returns nil if h is not a semaphore hold or has more than 4,096 permits.
func (h *Hold) Slots() []int { return h.hold.currentSlots() }

func (h *hold) currentSlots() []int {
	h.checkLease() // cancel Context first if the lease has expired
	h.session.mu.Lock()
	ranges := h.slots
	h.session.mu.Unlock()
	return slotsFrom(ranges)
}

// ReleaseSlots releases the permits with the given slot numbers and keeps the rest. Releasing all
// remaining slots is equivalent to Unlock. If a slot is listed twice or does not belong to h,
// ReleaseSlots returns [ErrInvalid] and releases nothing.
//
// Stop using the slots before calling ReleaseSlots. As with Unlock, the release is sent even if ctx is
// done; ctx only limits the wait for a response.
func (h *Hold) ReleaseSlots(ctx context.Context, slots ...int) error {
	defer runtime.KeepAlive(h) // see watchOwner
	op := "release slots of " + h.hold.request.ref.String()
	if ctx.Err() != nil {
		var stop context.CancelFunc
		ctx, stop = outlasting(ctx)
		defer stop()
	}
	return h.hold.boundByLease(ctx, op, func(ctx context.Context) error { return h.hold.releaseSlots(ctx, op, slots) })
}

func (h *hold) releaseSlots(ctx context.Context, op string, slots []int) error {
	switch err := h.Err(); {
	case h.request.ref.Kind != KindSemaphore:
		return opError(op, fmt.Errorf("%w: only semaphore permits have slots", ErrInvalid))
	case err != nil:
		return opError(op, err)
	case len(slots) == 0:
		return nil
	}
	c, all, err := h.startReleaseSlots(slots)
	switch {
	case err != nil:
		return opError(op, err)
	case all:
		return h.Unlock(ctx)
	}
	if _, err = h.awaitHandBack(ctx, op, c); errors.Is(err, ErrLimit) { // h still holds the slots, so the caller can retry
		h.session.mu.Lock()
		defer h.session.mu.Unlock()
		h.slots = slotRanges(append(slotsFrom(h.slots), slots...))
	}
	return err
}

// startReleaseSlots asks the cluster to release the given slots. It removes them from h first, because
// the cluster might reassign them immediately. If h has no slots left, startReleaseSlots sends nothing
// and returns true to indicate that the caller must unlock h instead.
func (h *hold) startReleaseSlots(slots []int) (c *call, all bool, err error) {
	s := h.session
	defer s.wakeSender()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := h.endError(); err != nil { // includes a closed client
		return nil, false, err
	}
	left, release := slotsFrom(h.slots), &coordv1.ReleaseSlots{}
	for _, slot := range slots {
		i, ok := slices.BinarySearch(left, slot)
		if !ok {
			return nil, false, fmt.Errorf("%w: slot %d is not one of Hold.Slots, or is listed twice", ErrInvalid, slot)
		}
		left = slices.Delete(left, i, i+1)
		release.Slots = append(release.Slots, int64(slot))
	}
	if h.slots = slotRanges(left); len(left) == 0 {
		return nil, true, nil
	}
	c = &call{done: make(chan clientsession.Event, 1)}
	c.id = s.protocol.StartOnHold(h.call.id, &coordv1.Op{Op: &coordv1.Op_ReleaseSlots{ReleaseSlots: release}})
	s.calls[c.id] = c
	s.applyEvents()
	return c, false, nil
}

func slotsFrom(ranges []*coordv1.SlotRange) (slots []int) {
	for _, r := range ranges {
		for i := range min(r.GetCount(), int64(core.MaxSlots-len(slots))) {
			slots = append(slots, int(r.GetFirst()+i))
		}
	}
	return slots
}

// slotRanges is the inverse of slotsFrom. It sorts slots.
func slotRanges(slots []int) (ranges []*coordv1.SlotRange) {
	slices.Sort(slots)
	for i, slot := range slots {
		if i == 0 || slot != slots[i-1]+1 {
			ranges = append(ranges, &coordv1.SlotRange{First: int64(slot)})
		}
		ranges[len(ranges)-1].Count++
	}
	return ranges
}
