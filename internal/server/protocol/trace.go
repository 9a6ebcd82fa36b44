package protocol

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"coordd.dev/internal/platform/telemetry"
)

// callerTraceKey is the metadata key under which a forwarded call carries its client's encoded trace
// context. The traceparent header cannot be used, because it refers to the follower's span.
const callerTraceKey = "coordd-caller-trace-bin"

// callerTrace returns the encoded trace context to store with a unary call's hold. It prefers the trace
// context that the client sent, so that waiters link to the client's span. If there is none, it uses
// the server's span for the RPC.
func callerTrace(ctx context.Context) string {
	if forwarded := metadata.ValueFromIncomingContext(ctx, callerTraceKey); len(forwarded) > 0 {
		return parseTrace([]byte(forwarded[0]))
	}
	if sent := metadata.ValueFromIncomingContext(ctx, "traceparent"); len(sent) > 0 {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": sent[0]})
	}
	return string(telemetry.EncodeContext(trace.SpanContextFromContext(ctx)))
}

// ForwardTrace puts the client's trace context into the metadata of a call that this node forwards.
func ForwardTrace(ctx context.Context, out metadata.MD) {
	if encoded := callerTrace(ctx); encoded != "" {
		out.Set(callerTraceKey, encoded)
	}
}

// Traceparent returns WaitedFor as a W3C traceparent, or "" if there is none.
func (o *Outcome) Traceparent() string {
	sc := telemetry.DecodeContext(o.WaitedFor)
	if !sc.IsValid() {
		return ""
	}
	return fmt.Sprintf("00-%s-%s-%s", sc.TraceID(), sc.SpanID(), sc.TraceFlags())
}
