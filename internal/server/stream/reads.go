package stream

import (
	"context"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/raftstore"
	"coordd.dev/table"
)

// This file serves unlogged reads, which are map reads outside the session's sequence of ops (rule B11).

const (
	// readerBytes is what the goroutine that serves a frame's reads counts against the stream's window.
	readerBytes = 4 << 10

	// largeAnswerBytes is the size from which outcomes wait for room in the outbox. Without a commit to slow them
	// down, concurrent reads of a large map would overflow it.
	largeAnswerBytes = 32 << 10
)

// takeReads moves a frame's unlogged reads to a new frame. It returns nil if there are none.
func takeReads(f *machine.Frame) (reads *machine.Frame) {
	kept := 0
	for i := range f.Ops {
		if f.Ops[i].Seq < core.FirstUnloggedSeq {
			if kept != i {
				f.Ops[kept] = f.Ops[i]
			}
			kept++
			continue
		}
		if reads == nil {
			reads = &machine.Frame{Ops: make([]machine.Op, 0, len(f.Ops)-i)}
		}
		reads.Ops = append(reads.Ops, f.Ops[i])
	}
	f.Ops = f.Ops[:kept]
	return reads
}

// startReads starts a frame's unlogged reads. It does not block.
func (a *attachment) startReads(f *machine.Frame) {
	allowed := a.admission.PermitOps(a.caller, f, a.reasons.add)
	earlier, size := a.commands.proposed, 0
	f.Ops = slices.DeleteFunc(f.Ops, func(op machine.Op) bool {
		switch {
		case op.Type == machine.OpRefuse:
			a.answer(machine.Event{Seq: op.Seq, Code: core.Forbidden})
		case op.Type != machine.OpMap || op.MapOp.Verb != table.Load && op.MapOp.Verb != table.Range:
			a.answer(machine.Event{Seq: op.Seq, Code: core.Invalid})
		case a.server.cfg.Replica.HasIdleTimeout(op.On):
			a.submit(&machine.Read{On: op.On, Op: *op.MapOp}, raftstore.Ordinary, capacity.Reservation{}, func(_ uint64, result any) {
				r, _ := result.(machine.ReadResult)
				a.answer(readOutcome(op.Seq, &r))
			})
		default:
			size += op.SizeBound()
			return false
		}
		return true
	})
	a.admission.RecordAllowed(a.caller, coordv1.SessionService_Attach_FullMethodName, allowed, "", a.server.cfg.Replica.Index())
	if len(f.Ops) == 0 {
		return
	}
	if err := a.admission.AdmitProposal(a.caller, "stream", size, false); err != nil {
		a.cut(func() error { return err })
		return
	}
	a.window.used.Add(int64(size + readerBytes))
	a.server.readers.Go(func() {
		defer a.window.release(size + readerBytes)
		defer a.admission.ProposalEnded(a.caller, size)
		a.serveReads(a.grpc.Context(), f.Ops, earlier)
	})
}

// serveReads executes reads once this node's state is up to date and reflects the stream's earlier commands.
func (a *attachment) serveReads(ctx context.Context, ops []machine.Op, earlier uint64) {
	if err := a.server.cfg.Log.ReadBarrier(ctx); err != nil {
		a.proposalFailed(err)
		return
	}
	if !a.commands.await(ctx, earlier) {
		return
	}
	for len(ops) > 0 {
		var events []machine.Event
		size := 0
		for ; len(ops) > 0 && size < largeAnswerBytes; ops = ops[1:] {
			r := a.server.cfg.Replica.Read(&machine.Read{On: ops[0].On, Op: *ops[0].MapOp})
			events = append(events, readOutcome(ops[0].Seq, &r))
			o := protocol.NewOutcome(&events[len(events)-1])
			size += o.Size()
		}
		if size >= largeAnswerBytes && !a.awaitRoom(ctx) || !a.answer(events...) {
			return
		}
	}
}

func (a *attachment) answer(events ...machine.Event) bool {
	return a.server.hub.answer(a.stream, events)
}

// readOutcome returns the outcome that the state machine would report for the same read.
func readOutcome(seq core.Seq, r *machine.ReadResult) machine.Event {
	e := machine.Event{Seq: seq, Code: r.Code, Value: r.Value, Data: r.Data}
	if r.Code == core.Done {
		e.Entries = &machine.Entries{Revision: r.Revision, Pairs: r.Entries}
	}
	return e
}

// A commandCounter lets reads wait for a stream's earlier commands. The log ends those in the order of their proposal.
type commandCounter struct {
	proposed uint64 // owned by the goroutine that reads the stream

	mu      sync.Mutex
	ended   uint64        // commands that were applied or have failed
	changed chan struct{} // closed when the next command ends; nil if no read is waiting
}

func (c *commandCounter) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended++
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// await blocks until n commands have ended. It returns false if ctx is cancelled first.
func (c *commandCounter) await(ctx context.Context, n uint64) bool {
	for {
		c.mu.Lock()
		if c.ended >= n {
			c.mu.Unlock()
			return true
		}
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
