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
	// maxFlightError is the length at which the text of an error is cut, in bytes.
	maxFlightError = 1_024

	// shortestKeep gives a result only to the calls that wait for it. A keep of 0 would mean for ever.
	shortestKeep = time.Nanosecond
)

// A Flight runs a function in one process for all callers that ask for the same key at the same time, like a
// singleflight.Group of golang.org/x/sync. With [WithKeep], later callers get the value too. Use it to refresh a token or to
// fill a cache once. A run costs two commits and a kept value one, so it is no cache for every request.
//
// In the cluster, a key is the once NAME/KEY; [Client.Delete] removes its kept value. Operators see the keys, and values and the
// texts of errors are written to the log and to backups, so keep secrets out of them.
type Flight[T any] struct{ group flightGroup }

// A FlightError is the failure of a function that another process, or another [Flight] of this one, has run.
// [errors.Is] does not find the original in it, so put outcomes that callers must tell apart into the value.
type FlightError struct {
	Text string // of the original error, cut at 1,024 bytes
}

func (e *FlightError) Error() string { return e.Text }

// NewFlight returns a Flight with the given name. Its goroutines share one call for each key, so keep it for all of them.
// The options are [WithKeep], [WithNote], [WithPriority] and [WithLockDelay].
func NewFlight[T any](c *Client, name string, opts ...HandleOption) *Flight[T] {
	cfg := c.onlyOptions("flight", opts, "WithKeep", "WithNote", "WithPriority", "WithLockDelay")
	cfg.keep = cmp.Or(cfg.keep, shortestKeep)
	return &Flight[T]{flightGroup{session: c.session, name: name, cfg: cfg, calls: make(map[string]*flightCall)}}
}

// Do returns the result of a run of f for key: of the one that is under way in any process, or else of a new one. That run
// may have begun before the call, so a caller that must see its own earlier write puts a version into the key. The name of g
// and key have at most 255 bytes together.
//
// Each caller gets its own copy of the value, through at most 64 KiB of JSON. An error goes to all callers that wait, and
// is never kept: those of g get the error itself if g has run f, and all others a [*FlightError]. A value that cannot be
// sent is such an error, and so is a panic. The panic also continues in the Do that has passed f; if that has
// returned, it ends the program.
//
// Do returns when ctx ends, and waits until then if the cluster is out of reach. A function that has begun continues, so
// it must set its own time limit. Its context has the values of ctx, and ends only if the run is lost or the client is closed.
// [Client.Shutdown] waits for it.
//
// If the process that runs f dies or loses its session, the result is dropped, and a caller that waits runs its own
// function. So f can run twice: fence its reads and writes with t.
func (g *Flight[T]) Do(ctx context.Context, key string, f func(ctx context.Context, t Token) (T, error)) (T, error) {
	var zero, v T
	if g.group.session == nil {
		panicZero("Flight", "NewFlight")
	}
	op := "flight " + g.group.name + "/" + key
	value, err := g.group.do(ctx, op, key, func(ctx context.Context, t Token) ([]byte, error) {
		v, err := f(ctx, t)
		if err != nil {
			return nil, err
		}
		return encodeFlightValue(g.group.session, op, v)
	})
	if err != nil {
		return zero, err
	}
	if err := unmarshal(value, &v); err != nil {
		return zero, fmt.Errorf("%s: %w", op, err)
	}
	return v, nil
}

// A flightGroup is a Flight without the type of its values.
type flightGroup struct {
	session *session
	name    string
	cfg     handleConfig

	mu    sync.Mutex
	calls map[string]*flightCall // by key; each has a caller, or runs a function
}

// A flightCaller is a call of Do.
type flightCaller struct {
	ctx    context.Context //nolint:containedctx // f gets its values
	f      onceFunc
	number uint64            // in the order of joining, from 1
	place  *list.Element     // among the callers of its call; nil once it has left. Guarded by flightGroup.mu
	result chan flightResult // has room for the result
}

// A flightResult has one of its fields set.
type flightResult struct {
	value    json.RawMessage
	err      error
	panicked any
}

func (g *flightGroup) do(ctx context.Context, op, key string, f onceFunc) (json.RawMessage, error) {
	once := &Once{session: g.session, ref: Ref{Kind: KindOnce, Name: g.name + "/" + key}, cfg: g.cfg}
	request := once.arm(coordv1.Side_SIDE_UNSPECIFIED).request
	switch err := cmp.Or(checkName(g.name), request.invalid, checkSelfDeadlock(ctx, g.session, request)); {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", op, err)
	case ctx.Err() != nil:
		return nil, contextEnded(ctx, op, nil)
	case g.session.refuses(ctx):
		return nil, fmt.Errorf("%s: %w", op, ErrClientClosed)
	}
	caller := &flightCaller{ctx: ctx, f: f, result: make(chan flightResult, 1)}
	r := g.join(key, once, caller).await(ctx, op, caller)
	if r.panicked != nil {
		panic(r.panicked)
	}
	return r.value, r.err
}

// The result of a key's once is {"value": ...} or {"error": "..."}, in the clients of all languages.

func encodeFlightValue[T any](s *session, op string, v T) ([]byte, error) {
	value, err := marshal(s, v)
	if err != nil {
		return nil, fmt.Errorf("%s: encode the value: %w", op, err)
	}
	data := fmt.Appendf(nil, `{"value":%s}`, value)
	if excess := len(data) - core.MaxResult; excess > 0 {
		return nil, fmt.Errorf("%s: %w: the value has %d bytes of JSON, more than %d; store it elsewhere and return its name",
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
	return flightResult{err: fmt.Errorf("%s: %w: its result is not that of a Flight; use another name, or delete the once", ref, ErrMismatch)}
}
