package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/rpc/retry"
)

// A pacer shares a [retry.WorkerBackoff] among a worker's consumers. While the worker backs off, they take turns to
// receive.
type pacer struct {
	logger   *slog.Logger
	logLimit retry.LogLimit

	mu      sync.Mutex
	backoff retry.WorkerBackoff

	// Each period of backoff has its own channels, so a receive that outlasts one period cannot block the next.
	turn      chan struct{} // full while a consumer is receiving; nil unless the worker is backing off
	recovered chan struct{} // closed by the next success
}

func newPacer(maxBackoff time.Duration, logger *slog.Logger) *pacer {
	return &pacer{logger: logger, backoff: retry.WorkerBackoff{Max: maxBackoff}}
}

func (p *pacer) failed(attempt int) {
	if p.backoff.Max == 0 { // Max never changes, so it needs no lock
		return
	}
	if p.logLimit.ShouldLog() {
		p.logger.Warn("worker is delaying retries until a job succeeds; use WithMaxWorkerBackoff to change the maximum interval", "max", p.backoff.Max)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.turn == nil {
		p.turn, p.recovered = make(chan struct{}, 1), make(chan struct{})
	}
	p.backoff.Failed(attempt)
}

func (p *pacer) succeeded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backoff.Succeeded()
	if p.turn != nil {
		close(p.recovered)
		p.turn, p.recovered = nil, nil
	}
}

func (p *pacer) admit(attempt int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backoff.Admit(attempt)
}

// state returns whether the worker is backing off, and the rest of its interval.
func (p *pacer) state() (active bool, left time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backoff.Active(), p.backoff.Left()
}

// awaitTurn blocks until it is the caller's turn to receive, and returns the function that ends the turn. It returns
// nil if the worker recovers, ctx is done, or the client starts closing.
func (p *pacer) awaitTurn(ctx context.Context, closing <-chan struct{}) (endTurn func()) {
	p.mu.Lock()
	turn, recovered := p.turn, p.recovered
	p.mu.Unlock()
	if turn == nil {
		return nil
	}
	select {
	case turn <- struct{}{}:
		return func() { <-turn }
	case <-recovered:
	case <-ctx.Done():
	case <-closing:
	}
	return nil
}

var errNoFreshJob = errors.New("no fresh job arrived in time")

// recvFresh is like RecvAck, but receives only a job that has not failed. It modifies r, which must be a new
// deliveryRequest.
//
// If the cluster delivers no job, recvFresh returns errNoFreshJob, but only once the time d has passed. The reason
// does not matter. A cluster that is too old for such a receive thus turns it into a plain delay, and the probe that
// follows reports any other error.
func (ch *Chan[T]) recvFresh(ctx context.Context, r *acquireRequest, d time.Duration) (*Delivery[T], error) {
	elapsed := time.NewTimer(d)
	defer elapsed.Stop()
	r.wait.Arms[0].FreshOnly, r.wait.WaitLimit = true, optionalDuration(d)
	if ch.session.isUpgraded(ctx) {
		c := &DeliveryCase[T]{channel: &ch.untypedChan, request: r}
		if chosen, err := selectCase(ctx, selectOptions{try: d <= 0}, c); chosen != nil {
			return c.result(err)
		}
	}
	select {
	case <-elapsed.C:
		return nil, errNoFreshJob
	case <-ctx.Done():
		return nil, contextEnded(ctx, ch.ref.String(), nil)
	case <-ch.session.refusal(ctx):
		return nil, opError(ch.ref, ErrClientClosed)
	}
}

// isUpgraded reports whether the cluster uses core.LatestVersion. Until then, its leader might ignore Arm.FreshOnly.
// Only a positive answer is cached, because the upgrade can finish at any time.
func (s *session) isUpgraded(ctx context.Context) bool {
	if !s.upgraded.Load() {
		op := &coordv1.Op{Op: &coordv1.Op_RequireVersion{RequireVersion: &coordv1.RequireVersion{Version: core.LatestVersion}}}
		_, err := s.invoke(ctx, "check the version", clientsession.ClassRead, op)
		s.upgraded.Store(err == nil)
	}
	return s.upgraded.Load()
}
