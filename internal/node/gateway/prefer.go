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
)

// Bounds of the preference wait. A shorter request could end before its call has reached the leader,
// however often the client repeats it. No call waits longer than the upper bound.
const (
	minPreferredWait = 100 * time.Millisecond
	maxPreferredWait = 366 * 24 * time.Hour
)

// reasonWaiting is the reason of a request that ends because of its preference wait. Only the gateway
// has it: a gRPC client sets a deadline instead.
const reasonWaiting = "WAITING"

type preferredWaitKey struct{}

// withPreferredWait puts the preference wait of a request into its context, if it has a valid one.
func withPreferredWait(r *http.Request) *http.Request {
	wait, ok := parsePreferredWait(r.Header.Values("Prefer"))
	if !ok {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), preferredWaitKey{}, wait))
}

// parsePreferredWait returns the preference wait in the values of Prefer headers. As RFC 7240 demands,
// only its first occurrence counts, and what is unknown or malformed is ignored. Unlike there, the
// seconds may have decimals.
func parsePreferredWait(headers []string) (wait time.Duration, ok bool) {
	for _, preference := range splitList(strings.Join(headers, ",")) {
		preference, _, _ = strings.Cut(preference, ";") // parameters
		name, value, _ := strings.Cut(preference, "=")
		if !strings.EqualFold(strings.TrimSpace(name), "wait") {
			continue
		}
		value = strings.Trim(value, " \t\"")
		seconds, err := strconv.ParseFloat(value, 64)
		if err != nil || strings.Trim(value, "0123456789.") != "" {
			return 0, false
		}
		return max(minPreferredWait, time.Duration(min(seconds, maxPreferredWait.Seconds())*float64(time.Second))), true
	}
	return 0, false
}

// splitList splits the value of a header at the commas outside quoted strings.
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

// limitWait runs the RPC of a call that may wait, and ends it after the preferred wait of its request.
// The call itself goes on waiting in the cluster.
//
// The RPC is cancelled and has no deadline, because the server would see a deadline too, and its error
// could arrive first.
func (c conns) limitWait(ctx context.Context, invoke func(context.Context) error) error {
	wait, ok := ctx.Value(preferredWaitKey{}).(time.Duration)
	if !ok {
		return invoke(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(wait, func() { cancel(errPreferredWaitOver) }).Stop()
	err := invoke(ctx)
	switch {
	case status.Code(err) != codes.Canceled || !errors.Is(context.Cause(ctx), errPreferredWaitOver):
		return err
	case !c.node().HasLeader: // WAITING would keep the client at a node that is cut off from the others
		return newStatus(codes.Unavailable, "NO_LEADER",
			"call: no leader is known at this node; send the same request to another node").Err()
	}
	return newStatus(codes.Aborted, reasonWaiting,
		"call: it has no result after the time in the header Prefer, and keeps its place; send the same request again, or cancel the call").Err()
}
