package raftstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"coordd.dev/raftstore"
)

// A confirmingEngine is a fakeEngine on which the test also decides the result of each round.
type confirmingEngine struct {
	*fakeEngine
	results chan error
}

func (e confirmingEngine) Confirm(ctx context.Context, _ uint64) error {
	select {
	case err := <-e.results:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func startConfirmingLog(t *testing.T) (confirmingEngine, *raftstore.Log) {
	e := confirmingEngine{newFakeEngine(t), make(chan error)}
	l := raftstore.NewLog(e, raftstore.Config{})
	t.Cleanup(func() { _ = l.Close() }) // it never fails
	e.lead(t, l, 1)
	return e, l
}

// startConfirms begins n calls of Confirm for term 1, and returns once they wait. The channel gets their results.
func startConfirms(ctx context.Context, l *raftstore.Log, n int) chan error {
	results := make(chan error, n)
	for range n {
		go func() { results <- l.Confirm(ctx, 1) }()
	}
	synctest.Wait()
	return results
}

// wantConfirms checks that exactly n more calls have returned, all with the error want.
func wantConfirms(t *testing.T, results chan error, n int, want error) {
	t.Helper()
	synctest.Wait()
	if len(results) != n {
		t.Fatalf("%d calls have returned, want %d", len(results), n)
	}
	for range n {
		if err := <-results; !errors.Is(err, want) || errors.Is(err, raftstore.ErrUnknown) {
			t.Fatalf("Confirm returned %v, want %v", err, want)
		}
	}
}

// Calls that begin while a round is in flight share the next one.
func TestConfirmSharesRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startConfirmingLog(t)
		first := startConfirms(t.Context(), l, 1)
		second := startConfirms(t.Context(), l, 5000)
		e.results <- nil
		wantConfirms(t, first, 1, nil)
		wantConfirms(t, second, 0, nil)
		third := startConfirms(t.Context(), l, 10)
		e.results <- raftstore.ErrUnknown
		wantConfirms(t, second, 5000, raftstore.ErrNotLeader)
		e.results <- nil
		wantConfirms(t, third, 10, nil)
	})
}

// A caller that gives up does not end the round for the others.
func TestConfirmCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startConfirmingLog(t)
		first := startConfirms(t.Context(), l, 1)
		ctx, cancel := context.WithCancel(t.Context())
		canceled, other := startConfirms(ctx, l, 1), startConfirms(t.Context(), l, 1)
		e.results <- nil
		wantConfirms(t, first, 1, nil)
		cancel()
		wantConfirms(t, canceled, 1, context.Canceled)
		e.results <- nil
		wantConfirms(t, other, 1, nil)
	})
}

// The round in flight and the next one fail with the leadership or the log, and so do later calls.
func TestConfirmEnds(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*testing.T, confirmingEngine, *raftstore.Log)
		want error
	}{
		"deposed":    {func(_ *testing.T, e confirmingEngine, _ *raftstore.Log) { e.state.Set(raftstore.State{Term: 2}) }, raftstore.ErrNotLeader},
		"later term": {func(t *testing.T, e confirmingEngine, l *raftstore.Log) { e.lead(t, l, 2) }, raftstore.ErrNotLeader},
		"closed":     {func(_ *testing.T, _ confirmingEngine, l *raftstore.Log) { _ = l.Close() }, raftstore.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, l := startConfirmingLog(t)
				inFlight, next := startConfirms(t.Context(), l, 1), startConfirms(t.Context(), l, 3)
				c.end(t, e, l)
				wantConfirms(t, inFlight, 1, c.want)
				wantConfirms(t, next, 3, c.want)
				wantConfirms(t, startConfirms(t.Context(), l, 1), 1, c.want)
			})
		})
	}
}

// A round that the engine does not end fails after AppendTimeout.
func TestConfirmTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l := startConfirmingLog(t)
		if err := l.Confirm(t.Context(), 1); !errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Confirm returned %v, want only ErrNotLeader", err)
		}
	})
}

// On an engine that is no Confirmer, a round is an entry. The entry in flight does not count.
func TestConfirmByEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startLog(t, raftstore.Config{})
		l.Tick()
		earlier := <-e.appends
		first, second := startConfirms(t.Context(), l, 1), startConfirms(t.Context(), l, 100)
		earlier.commit(1)
		wantConfirms(t, first, 0, nil)
		entry := <-e.appends
		if len(entry.Commands) > 0 {
			t.Errorf("the entry has the commands %q", entry.commands())
		}
		entry.commit(2)
		wantConfirms(t, first, 1, nil)
		(<-e.appends).fail(raftstore.ErrUnknown)
		wantConfirms(t, second, 100, raftstore.ErrNotLeader)
	})
}

// startReadBarrier begins a call of ReadBarrier, and lets the engine confirm the leadership.
func startReadBarrier(ctx context.Context, e confirmingEngine, l *raftstore.Log) chan error {
	result := make(chan error, 1)
	go func() { result <- l.ReadBarrier(ctx) }()
	e.results <- nil
	return result
}

// A read waits for the entry that was in flight when it began, but not for later entries.
func TestReadBarrierAwaitsTheEntryInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startConfirmingLog(t)
		wantConfirms(t, startReadBarrier(t.Context(), e, l), 1, nil)
		l.Tick()
		first := <-e.appends
		ctx, cancel := context.WithCancel(t.Context())
		read, canceled := startReadBarrier(t.Context(), e, l), startReadBarrier(ctx, e, l)
		cancel()
		wantConfirms(t, canceled, 1, context.Canceled)
		wantConfirms(t, read, 0, nil)
		l.Tick()
		first.commit(2)
		second := <-e.appends
		wantConfirms(t, read, 1, nil)

		read = startReadBarrier(t.Context(), e, l)
		second.fail(raftstore.ErrUnknown) // a follower may have applied it
		wantConfirms(t, read, 1, raftstore.ErrNotLeader)
	})
}

// A new leader serves no read before it has applied its predecessors' entries.
func TestReadBarrierOfANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startConfirmingLog(t)
		e.state.Set(raftstore.State{Term: 2, Leader: true})
		barrier := <-e.appends
		if err := l.ReadBarrier(t.Context()); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("ReadBarrier returned %v, want ErrNotLeader", err)
		}
		barrier.commit(2)
		synctest.Wait()
		wantConfirms(t, startReadBarrier(t.Context(), e, l), 1, nil)
	})
}
