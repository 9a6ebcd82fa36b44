package run

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/core"
)

// A shardHold is a shard as seen by one run of the command. It distinguishes a loss from a request to stop,
// because a shard can be lost while its command is shutting down.
type shardHold struct {
	worker *shardWorker
	shard  int
	name   string // the name of the shard's election
	term   client.Token
	stop   chan struct{}   // closed when the shard must move, or the worker leaves
	ctx    context.Context //nolint:containedctx // Context returns it; it ends with a loss
	lose   context.CancelCauseFunc

	mu      sync.Mutex
	session client.Session // the session that holds the shard, including its latest known deadline

	reported bool // the worker has reported the loss of all its shards; guarded by worker.mu
}

// newHold returns the hold for a shard. ctx is the context that [client.Shards.Run] passed for that shard.
// The caller must call forget when the command has exited.
func (w *shardWorker) newHold(ctx context.Context, shard int, term client.Token) (h *shardHold, forget func()) {
	h = &shardHold{worker: w, shard: shard, name: core.ShardName(w.claim.Name, shard), term: term, session: w.client.Session(), stop: make(chan struct{})}
	h.ctx, h.lose = context.WithCancelCause(context.WithoutCancel(ctx))
	detach := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); errors.Is(cause, client.ErrLost) {
			h.lose(cause)
		} else {
			close(h.stop)
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holds[h] = true
	return h, func() {
		detach()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.holds, h)
	}
}

func (h *shardHold) Token() client.Token      { return h.term }
func (h *shardHold) Context() context.Context { return h.ctx }
func (h *shardHold) Lost() <-chan struct{}    { return h.ctx.Done() }

// Err also checks the clock, because the client may not have detected a loss yet after a suspension.
func (h *shardHold) Err() error {
	if now, deadline := time.Now(), h.deadline(); h.ctx.Err() == nil && now.After(deadline) {
		return &client.LostError{Kind: client.KindElection, Name: h.name, Token: h.term, Reason: client.ReasonExpired, At: deadline}
	}
	return context.Cause(h.ctx)
}

// deadline returns the time at which the shard will be lost unless the lease is renewed.
func (h *shardHold) deadline() time.Time {
	s := h.worker.client.Session()
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.ID == h.session.ID && s.Deadline.After(h.session.Deadline) {
		h.session = s
	}
	return h.session.Deadline
}

func (h *shardHold) passTo(cmd *process.Command) {
	cmd.Env = append(cmd.Env, envShard+"="+strconv.Itoa(h.shard), envShardCount+"="+strconv.Itoa(h.worker.count))
}
