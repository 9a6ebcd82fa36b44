package client

import (
	"cmp"
	"container/list"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

const (
	// maxFlightError is the length in bytes at which error messages are truncated.
	maxFlightError = 1_024

	// shortestKeep is how long the cluster keeps a result when caching is disabled. The result reaches
	// the calls that are already waiting and then expires immediately. Zero cannot be used, because it
	// means "keep forever".
	//
	// The Once expires with the next log entry, but the state machine keeps a copy of the result until
	// the waiting callers acknowledge it (rule B3). A disconnected caller therefore receives the result
	// after reconnecting, instead of running the function again.
	shortestKeep = time.Nanosecond
)

// A Flight deduplicates concurrent function calls across processes, like
// golang.org/x/sync/singleflight. When several callers request the same key, one runs the function and
// all share its result. With [WithKeep], the value is also cached for later callers.
//
// Use a Flight for expensive operations such as refreshing an access token or filling a cache. It is
// too slow to call on every request: running the function costs two Raft commits, and reading a cached
// value costs one.
//
// Each key is stored as a [Once] named NAME/KEY. To evict a cached value, remove that Once with
// [Client.Delete].
//
// Do not put secrets in keys, values or error messages. Keys are visible to operators, and results are
// written to the cluster's log and backups.
type Flight[T any] struct{ group flightGroup }

// A FlightError reports the failure of a function that ran in another process or through another
// [Flight] handle. Only the message is preserved, so [errors.Is] cannot match the original error. If
// callers need to distinguish between outcomes, encode them in the value instead.
type FlightError struct {
	Text string // the original error message, truncated to 1,024 bytes
}

func (e *FlightError) Error() string { return e.Text }

// NewFlight returns a handle to the named Flight. Share the handle among goroutines so that it can
// combine their requests for the same key. It accepts [WithKeep], [WithNote], [WithPriority] and
// [WithLockDelay].
func NewFlight[T any](c *Client, name string, opts ...HandleOption) *Flight[T] {
	cfg := c.onlyOptions("flight", opts, "WithKeep", "WithNote", "WithPriority", "WithLockDelay")
	cfg.keep = cmp.Or(cfg.keep, shortestKeep)
	return &Flight[T]{flightGroup{session: c.session, name: name, cfg: cfg, calls: make(map[string]*flightCall)}}
}

// Do calls f and returns its result. If a call for the same key is already running in any process, Do
// waits for that call's result instead. The combined length of the Flight's name and the key must not
// exceed 255 bytes.
//
// A shared result can be stale: the running call might have read its data before your latest write. If
// the result must reflect that write, include a version number in the key.
//
// The value is encoded as JSON, which must not exceed 64 KiB. Each caller receives its own copy.
//
// If f fails, all waiting callers receive an error, and nothing is cached. If f ran on the caller's
// own Flight handle, the caller receives the original error. Error values cannot be sent through the
// cluster, so all other callers receive a [*FlightError] with the error's message.
//
// If f panics or its value cannot be encoded, waiting callers receive an error. A panic is also
// re-raised in the Do call that supplied f. If that call has already returned, the panic crashes the
// program.
//
// Do blocks while the cluster is unreachable. If ctx is done, Do returns early. Cancelling ctx does
// not stop f, so f should set its own timeout.
//
// The context passed to f inherits the values of ctx. It is cancelled in only two cases: the process
// loses ownership of the key, or the client is closed. [Client.Shutdown] waits for f to return.
//
// If the process running f crashes or loses its session, its result is discarded and a waiting caller
// runs its own function. Because f can therefore run twice, fence its reads and writes with the token
// t. If f is still running 5 s after such a loss, only the call that supplied f keeps waiting for it.
// All other callers continue with a new run.
func (g *Flight[T]) Do(ctx context.Context, key string, f func(ctx context.Context, t Token) (T, error)) (T, error) {
	var zero T
	if g.group.session == nil {
		panicZero("Flight", "NewFlight")
	}
	op := "flight " + g.group.name + "/" + key
	value, err := g.group.do(ctx, op, key, func(ctx context.Context, t Token) ([]byte, error) {
		v, err := f(ctx, t)
		if err != nil {
			return nil, err
		}
		return encodeFlightValue(op, v)
	})
	if err != nil {
		return zero, err
	}
	return decodeResult[T](op, value)
}

// A flightGroup is the non-generic part of a Flight.
type flightGroup struct {
	session *session
	name    string
	cfg     handleConfig

	mu    sync.Mutex
	calls map[string]*flightCall // by key; each has a waiting caller or a running function
}

// A flightFunc runs the user's function, and returns the encoded result.
type flightFunc func(ctx context.Context, t Token) ([]byte, error)

// A flightCaller represents one call to Do.
type flightCaller struct {
	ctx    context.Context //nolint:containedctx // f gets its values
	f      flightFunc
	number uint64            // join order, starting at 1
	place  *list.Element     // entry in flightCall.callers, or nil once removed; guarded by flightGroup.mu
	result chan flightResult // buffered
}

// A flightResult is the outcome for one caller. Only one of its fields is set.
type flightResult struct {
	value    json.RawMessage
	err      error
	panicked any
	evicted  bool // the caller must join another flightCall
}

func (g *flightGroup) do(ctx context.Context, op, key string, f flightFunc) (json.RawMessage, error) {
	once := &Once{session: g.session, ref: Ref{Kind: KindOnce, Name: g.name + "/" + key}, cfg: g.cfg}
	request := once.arm(coordv1.Side_SIDE_UNSPECIFIED).request
	switch err := cmp.Or(checkName(g.name), request.invalid, checkSelfDeadlock(ctx, g.session, request)); {
	case err != nil:
		return nil, opError(op, err)
	case ctx.Err() != nil:
		return nil, contextEnded(ctx, op, nil)
	case g.session.refuses(ctx):
		return nil, opError(op, ErrClientClosed)
	}
	caller := &flightCaller{ctx: ctx, f: f, result: make(chan flightResult, 1)}
	r := g.join(key, once, caller).await(ctx, op, caller)
	if r.evicted {
		return g.do(ctx, op, key, f)
	}
	if r.panicked != nil {
		panic(r.panicked)
	}
	return r.value, r.err
}

// The clients for all languages encode a flight's result as {"value": ...} or {"error": "..."}.

func encodeFlightValue[T any](op string, v T) ([]byte, error) {
	value, err := encodeResult(v)
	if err != nil {
		return nil, opError(op, err)
	}
	data := fmt.Appendf(nil, `{"value":%s}`, value)
	if excess := len(data) - core.MaxResult; excess > 0 {
		return nil, fmt.Errorf("%s: %w: the value is %d bytes of JSON (maximum %d); store it elsewhere and return its name",
			op, ErrInvalid, len(value), len(value)-excess)
	}
	return data, nil
}

func encodeFlightError(err error) []byte {
	text := strings.ToValidUTF8(fmt.Sprint(err), "\uFFFD")
	text = strings.ToValidUTF8(text[:min(len(text), maxFlightError)], "")
	data, _ := json.Marshal(map[string]string{"error": text}) // strings never fail
	return data
}

func decodeFlightResult(ref Ref, data []byte) flightResult {
	var fields map[string]json.RawMessage
	var text *string
	switch err := json.Unmarshal(data, &fields); {
	case err == nil && fields["error"] == nil && fields["value"] != nil:
		return flightResult{value: fields["value"]}
	case errors.Join(err, json.Unmarshal(fields["error"], &text)) == nil && text != nil:
		return flightResult{err: &FlightError{Text: *text}}
	}
	return flightResult{err: opError(ref, fmt.Errorf("%w: the stored result was not produced by a Flight; use another name, or delete the Once object", ErrMismatch))}
}
