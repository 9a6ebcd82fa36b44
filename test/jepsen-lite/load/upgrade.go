package load

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
)

// afterUpgrade completes a workload that older nodes cannot serve. Its workers ask again and again while
// the nodes are upgraded, and begin as soon as the cluster accepts their calls.
func (l Workload) afterUpgrade() Workload { return l.after((*Worker).probeVersion) }

// after is afterUpgrade for the version that probe needs.
func (l Workload) after(probe func(*Worker, context.Context) error) Workload {
	run, final := l.Run, l.Final
	l.NeedsUpgrade = true
	l.Run = func(ctx context.Context, w *Worker) {
		for probe(w, ctx) != nil {
			if sleep(ctx, 200*time.Millisecond); ctx.Err() != nil {
				return
			}
		}
		run(ctx, w)
	}
	l.Final = func(ctx context.Context, w *Worker) error {
		if errors.Is(probe(w, ctx), errors.ErrUnsupported) {
			return nil // no worker has begun
		}
		return final(ctx, w)
	}
	return l
}

// probeVersion returns nil if the cluster has limiters, and so everything else of the same version.
func (w *Worker) probeVersion(ctx context.Context) error {
	if err := w.Client.Limiter("version-probe", client.Inf, 1).Wait(ctx); err != nil {
		return fmt.Errorf("probe the version of the cluster: %w", err)
	}
	return nil
}

// probeStoredResults returns nil if the cluster stores the result of a once for its waiters. No call shows that, but
// idle timeouts belong to the same version.
func (w *Worker) probeStoredResults(ctx context.Context) error {
	h, err := w.Client.Semaphore("version-probe", 1000, client.WithIdleTimeout(time.Hour)).AcquireHold(ctx, 1)
	if err != nil {
		return fmt.Errorf("probe the version of the cluster: %w", err)
	}
	return h.Unlock(ctx)
}
