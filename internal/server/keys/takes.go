package keys

import (
	"context"
	"maps"
	"slices"
	"sync"

	"coordd.dev/internal/core/keyop"
)

// pendingTakes tracks unsettled acquisitions, which may have created keys. An acquisition is settled once the
// client has been sent the reply, or once the acquisition has been rolled back (rule R6). The zero value is
// ready to use.
type pendingTakes struct {
	mu    sync.Mutex
	takes map[takeID][]chan struct{} // each channel is closed when its acquisition is settled
}

// A takeID identifies an acquisition and its retries. Competing clients that use the same constant value also
// get the same takeID.
type takeID struct{ owner, name, value string }

func idOf(op *keyop.Op) takeID { return takeID{op.Owner, op.Names[0], op.Value} }

// add marks an acquisition as pending until settle is called.
func (p *pendingTakes) add(op *keyop.Op) (settle func()) {
	id, settled := idOf(op), make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.takes == nil {
		p.takes = make(map[takeID][]chan struct{})
	}
	p.takes[id] = append(p.takes[id], settled)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(settled)
		if p.takes[id] = slices.DeleteFunc(p.takes[id], func(c chan struct{}) bool { return c == settled }); len(p.takes[id]) == 0 {
			delete(p.takes, id)
		}
	}
}

// awaitEqual waits until the pending acquisitions with the same takeID as op are settled, because op may be a
// retry of one of them. It waits even if their connections seem alive, because the node may not have noticed
// a disconnect yet. It returns early if ctx is cancelled.
func (p *pendingTakes) awaitEqual(ctx context.Context, op *keyop.Op) {
	p.mu.Lock()
	earlier := slices.Clone(p.takes[idOf(op)])
	p.mu.Unlock()
	awaitClosed(ctx, earlier)
}

// awaitAll waits until all currently pending acquisitions are settled, or until ctx is cancelled.
func (p *pendingTakes) awaitAll(ctx context.Context) {
	p.mu.Lock()
	all := slices.Concat(slices.Collect(maps.Values(p.takes))...)
	p.mu.Unlock()
	awaitClosed(ctx, all)
}

func awaitClosed(ctx context.Context, channels []chan struct{}) {
	for _, c := range channels {
		select {
		case <-c:
		case <-ctx.Done():
			return
		}
	}
}
