package gateway

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

// Bounds on the wait preference in a Prefer header. With a wait below the minimum, a request could time out before its
// call reaches the leader, no matter how often the client retries. No call waits longer than the maximum.
const (
	minPreferredWait = 100 * time.Millisecond
	maxPreferredWait = 366 * 24 * time.Hour
)

// reasonWaiting is the error reason for a request whose preferred wait has expired. Only the gateway uses
// it, because a gRPC client sets a deadline instead.
const reasonWaiting = "WAITING"

// preferredWait returns the timeout that a request's Prefer header asks for. It returns 0 if there is
// none, or if the call never blocks.
func preferredWait(r *http.Request, req proto.Message) time.Duration {
	_, mayWait := req.(interface{ GetWaitLimit() *durationpb.Duration })
	if q, ok := req.(interface{ GetTry() bool }); !mayWait || ok && q.GetTry() {
		return 0
	}
	return parsePreferredWait(r.Header["Prefer"])
}

// parsePreferredWait extracts the wait preference from the values of the Prefer headers, or returns 0. As
// RFC 7240 requires, only the first occurrence counts, and unknown or malformed preferences are ignored.
// Unlike the RFC, it accepts fractional seconds.
func parsePreferredWait(headers []string) time.Duration {
	for _, preference := range splitList(strings.Join(headers, ",")) {
		preference, _, _ = strings.Cut(preference, ";") // drop any parameters
		name, value, _ := strings.Cut(preference, "=")
		if !strings.EqualFold(strings.TrimSpace(name), "wait") {
			continue
		}
		value = strings.Trim(value, " \t\"")
		seconds, err := strconv.ParseFloat(value, 64)
		if err != nil || strings.Trim(value, "0123456789.") != "" {
			return 0
		}
		return max(minPreferredWait, time.Duration(min(seconds, maxPreferredWait.Seconds())*float64(time.Second)))
	}
	return 0
}

// splitList splits a header value at each comma that is not inside a quoted string.
func splitList(list string) []string {
	var quoted, escaped bool
	var items []string
	start := 0
	for i := range len(list) {
		switch c := list[i]; {
		case escaped:
			escaped = false
		case c == '\\':
			escaped = quoted
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			items, start = append(items, list[start:i]), i+1
		}
	}
	return append(items, list[start:])
}

var errPreferredWaitOver = errors.New("the preferred wait is over")

// callWithin makes a unary call with a timeout, where 0 means no timeout. If the timeout expires,
// callWithin returns an error, but the call keeps its place in the cluster's wait queue.
//
// The timeout uses a local timer rather than a context deadline. A deadline would be forwarded to the
// leader and might expire there first. The client would then get the leader's error instead of being
// told to retry.
func (g *Gateway) callWithin(ctx context.Context, wait time.Duration, rpc string, req proto.Message) (proto.Message, error) {
	if wait == 0 {
		return g.server().Call(ctx, rpc, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(wait, func() { cancel(errPreferredWaitOver) }).Stop()
	response, err := g.server().Call(ctx, rpc, req)
	if status.Code(err) != codes.Canceled || !errors.Is(context.Cause(ctx), errPreferredWaitOver) {
		return response, err
	}
	// Do not return WAITING without a leader: the client would retry on this node, which may be partitioned.
	if _, known := g.server().Leader(); !known {
		return nil, newStatus(codes.Unavailable, "NO_LEADER", "call", "no leader is known at this node", "send the same request to another node").Err()
	}
	return nil, newStatus(codes.Aborted, reasonWaiting,
		"call", "the timeout in the Prefer header expired, but the call keeps its place in the queue", "send the same request again, or cancel the call").Err()
}
