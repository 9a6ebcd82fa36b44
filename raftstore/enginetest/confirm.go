package enginetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/raftstore"
)

// A delayingEngine lets a test delay the result of a confirmation, to simulate a process pause.
type delayingEngine struct {
	raftstore.Engine
	confirmer raftstore.Confirmer
	delay     atomic.Pointer[func()] // called before the next result is returned
}

// Confirm implements [raftstore.Confirmer].
func (e *delayingEngine) Confirm(ctx context.Context, term uint64) error {
	err := e.confirmer.Confirm(ctx, term)
	if delay := e.delay.Swap(nil); delay != nil {
		(*delay)()
	}
	return err
}

// confirm calls Confirm, and fails the test if the call does not return in time.
func (h *harness) confirm(n *node, term uint64) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	err := n.log.Confirm(ctx, term)
	if err != nil && !errors.Is(err, raftstore.ErrNotLeader) {
		h.t.Errorf("node %d answers Confirm with %v, want nil or ErrNotLeader", n.number, err)
	}
	return err
}

// The leader confirms its term for many callers without appending an entry. Confirm fails on other nodes and
// for other terms.
func testConfirm(h *harness) {
	h.withStableLeader(func(leader *node) error {
		term, before, began := leader.leadingTerm(), leader.machine.current().Entries, time.Now()
		errs := make([]error, 1000)
		var callers sync.WaitGroup
		for i := range errs {
			callers.Go(func() { errs[i] = errors.Join(h.confirm(leader, term), h.confirm(leader, term)) })
		}
		callers.Wait()
		added := leader.machine.current().Entries - before
		if err := errors.Join(errors.Join(errs...), h.confirm(leader, term)); err != nil {
			return err
		}
		if leader.delaying != nil && added > 0 {
			h.t.Errorf("the confirmations added %d entries", added)
		}
		if took := time.Since(began); leader.delaying != nil && h.bubble && took > 0 {
			h.t.Errorf("the confirmations took %v on a network without delay", took)
		}
		for _, n := range h.running() {
			if n != leader && h.confirm(n, term) == nil {
				h.t.Errorf("node %d confirms the term of node %d", n.number, leader.number)
			}
		}
		if h.confirm(leader, term-1) == nil {
			h.t.Error("the leader confirms an earlier term")
		}
		return nil
	})
}

// Confirm succeeds as long as the leader can reach a majority, and fails once the leader is partitioned from the
// majority. If another node then becomes the leader, Confirm still fails on the old leader after the partition heals.
func testConfirmDeposed(h *harness) {
	h.withStableLeader(func(leader *node) error {
		term, others := leader.leadingTerm(), allExcept(h, leader.number)
		defer h.cluster.Heal()
		h.cluster.Partition(allExcept(h, others[0]))
		if err := errors.Join(h.confirm(leader, term), h.confirm(leader, term)); err != nil {
			return err
		}
		h.cluster.Partition(others)
		if h.confirm(leader, term) == nil {
			h.t.Error("a leader that is cut off confirms its term")
		}
		h.commit(leader.number)
		h.cluster.Heal()
		if h.confirm(leader, term) == nil {
			h.t.Error("a deposed leader confirms its term")
		}
		if leader.delaying == nil {
			return nil
		}
		// By now, the Log knows that the term has ended and rejects Confirm itself. Call the engine directly, because
		// it must not rely on the Log's check.
		ctx, cancel := context.WithTimeout(h.t.Context(), patience)
		defer cancel()
		if err := leader.delaying.Confirm(ctx, term); !errors.Is(err, raftstore.ErrNotLeader) {
			h.t.Errorf("the engine of a deposed leader answers Confirm with %v, want ErrNotLeader", err)
		}
		return nil
	})
}

// A round's responses are valid only for calls that began before the round. They must not confirm a later
// call, even if that call begins before the responses are processed.
func testConfirmLateAnswers(h *harness) {
	h.withStableLeader(func(leader *node) error {
		if leader.delaying == nil {
			h.t.Skip("the engine is no Confirmer")
		}
		defer h.cluster.Heal()
		term := leader.leadingTerm()
		var late sync.WaitGroup
		delay := func() {
			h.cluster.Partition(allExcept(h, leader.number))
			late.Go(func() {
				if h.confirm(leader, term) == nil {
					h.t.Error("a leader that is cut off confirms its term with answers from before the call")
				}
			})
			// Give the second Confirm time to begin. If it begins too late, the test passes without covering this
			// race.
			h.pause(h.t.Context())
		}
		leader.delaying.delay.Store(&delay)
		err := h.confirm(leader, term)
		leader.delaying.delay.Store(nil)
		late.Wait()
		if err != nil {
			return fmt.Errorf("confirm before the partition: %w", err)
		}
		return nil
	})
}
