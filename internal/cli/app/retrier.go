package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	minRetryBackoff = 50 * time.Millisecond
	maxRetryBackoff = time.Second
)

// A Retrier applies the client's error policy to one of coordctl's own loops. The zero value is ready
// to use. It is not safe for concurrent use.
type Retrier struct {
	call    retry.Call
	backoff time.Duration
}

// Succeeded records that the cluster has accepted a request, and resets the backoff.
func (r *Retrier) Succeeded() {
	r.call.Establish()
	r.backoff = 0
}

// Survives reports whether the loop continues after err, which may be a [Failure].
func (r *Retrier) Survives(err error) bool { return r.call.Survives(classify(err)) }

// Retry reports whether the loop should make another attempt after err, and backs off if so. It
// returns false if err is nil or ctx is done. It prints errors to log at a limited rate, except for
// outages, which each command reports in its own way.
func (r *Retrier) Retry(ctx context.Context, log io.Writer, action string, err error) bool {
	if ctx.Err() != nil || !r.Survives(err) {
		return false
	}
	switch {
	case IsOutage(err):
	case r.backoff == 0 && rpcerror.ReasonOf(AsFailure(err).Err) == coordv1.Reason_REASON_UNAUTHENTICATED: // expected during a token rotation
	// Always print an unknown outcome, because it means that an element might have been lost.
	case errors.Is(classify(err), client.ErrUnknown), r.call.ShouldLog():
		printRetry(log, action, err)
	}
	r.backoff = min(max(2*r.backoff, minRetryBackoff), maxRetryBackoff)
	return sleep.For(ctx, r.backoff)
}

// IsOutage reports whether err means that the cluster was unavailable or did not respond in time.
func IsOutage(err error) bool { return errors.Is(classify(err), client.ErrUnavailable) }

// classify is like [rpcerror.Classify], but also understands coordctl's own errors.
func classify(err error) error {
	if f, ok := errors.AsType[*Failure](err); ok {
		err = f.Err
	}
	if errors.Is(err, ErrNoAnswer) || errors.Is(err, io.EOF) { // a proxy may end a stream without an error
		return client.ErrUnavailable
	}
	return rpcerror.Classify(err)
}

func printRetry(log io.Writer, action string, err error) {
	f, ok := errors.AsType[*Failure](err)
	if !ok {
		f = &Failure{Action: action}
		f.Reason, f.Hint = Explain(err)
	}
	fmt.Fprintf(log, "coordctl: %s; retrying\n", f)
}

// PrintClientRetry prints a record from the client's log if it reports a retry or an abandoned receive. It
// skips lost holds, which each command reports in its own way.
func PrintClientRetry(log io.Writer, r slog.Record) {
	var call string
	var err error
	for attr := range r.Attrs {
		switch attr.Key {
		case "call":
			call = attr.Value.String()
		case "err":
			err, _ = attr.Value.Any().(error)
		}
	}
	switch {
	case errors.Is(err, client.ErrLimit):
		fmt.Fprintln(log, "coordctl: waiting because a limit was reached: "+display.Sanitize(rpcerror.Strip(err).Error()))
	case errors.Is(err, retry.ErrNotWithdrawn):
		fmt.Fprintf(log, "coordctl: %s; %s\n", err, r.Message)
	case call != "" && err != nil && !errors.Is(err, client.ErrLost):
		printRetry(log, display.Sanitize(call), err)
	}
}
