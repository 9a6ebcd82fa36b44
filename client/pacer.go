package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"coordd.dev/internal/retry"
)

// A pacer throttles a worker after a job fails. Until a job succeeds, the worker may start only one
// job per backoff interval.
type pacer struct {
	turn     chan struct{} // lets only one consumer of a failing worker receive at a time
	logger   *slog.Logger
	logLimit retry.LogLimit

	mu        sync.Mutex
	recovered chan struct{} // closed by the next success; nil unless the worker is failing
	backoff   retry.WorkerBackoff
	next      time.Time // earliest start time for the next job
}

func newPacer(maxBackoff time.Duration, logger *slog.Logger) *pacer {
	return &pacer{turn: make(chan struct{}, 1), logger: logger, backoff: retry.WorkerBackoff{Max: maxBackoff}}
}

func (p *pacer) failed(attempt int) {
	if p.backoff.Max == 0 { // Max never changes, so it needs no lock
		return
	}
	if p.logLimit.ShouldLog() {
		p.logger.Warn("worker is backing off until a job succeeds; use WithMaxWorkerBackoff to change the maximum delay", "max", p.backoff.Max)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.recovered == nil {
		p.recovered = make(chan struct{})
	}
	p.backoff.Failed(attempt)
	p.next = time.Now().Add(p.backoff.Pause())
}

func (p *pacer) succeeded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backoff.Succeeded()
	if p.recovered != nil {
		close(p.recovered)
		p.recovered = nil
	}
}

// admit reports whether a received job may start now. It returns false while the worker is backing off
// after a failure. Jobs can still arrive during the backoff, because a worker can request several jobs
// at once.
func (p *pacer) admit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.recovered == nil {
		return true
	}
	if time.Now().Before(p.next) {
		return false
	}
	p.backoff.Paused()
	p.next = time.Now().Add(p.backoff.Pause())
	return true
}

func (p *pacer) isFailing() bool {
	recovered, _ := p.state()
	return recovered != nil
}

func (p *pacer) state() (recovered <-chan struct{}, left time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.recovered, time.Until(p.next)
}

// awaitTurn blocks until the backoff has elapsed and it is the caller's turn to receive. If it returns
// true, the caller must call endTurn. It returns false if the worker recovers, ctx is done, or the
// client starts closing.
func (p *pacer) awaitTurn(ctx context.Context, closing <-chan struct{}) bool {
	recovered, _ := p.state()
	wait := func(turn chan<- struct{}, pause <-chan time.Time) bool {
		select {
		case turn <- struct{}{}:
			return true
		case <-pause:
			return true
		case <-recovered:
		case <-ctx.Done():
		case <-closing:
		}
		return false
	}
	if recovered == nil || !wait(p.turn, nil) {
		return false
	}
	for _, left := p.state(); left > 0; _, left = p.state() { // further failures extend the backoff
		if !wait(nil, time.After(left)) {
			p.endTurn()
			return false
		}
	}
	return true
}

func (p *pacer) endTurn() { <-p.turn }
