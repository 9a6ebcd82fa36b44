package telemetry

import (
	"go.opentelemetry.io/otel/trace"
)

// An encoded trace context contains the fields of a W3C traceparent in binary: the trace id (16 bytes), the
// span id (8 bytes) and the flags (1 byte).
const (
	spanIDOffset = 16
	flagsOffset  = 24

	// ContextSize is the length of an encoded trace context, in bytes.
	ContextSize = 25
)

// EncodeContext encodes sc in ContextSize bytes. It returns nil if sc is not sampled, because no node would
// create a span for it.
func EncodeContext(sc trace.SpanContext) []byte {
	if !sampled(sc) {
		return nil
	}
	b := make([]byte, ContextSize)
	traceID, spanID := sc.TraceID(), sc.SpanID()
	copy(b, traceID[:])
	copy(b[spanIDOffset:], spanID[:])
	b[flagsOffset] = byte(sc.TraceFlags())
	return b
}

// DecodeContext decodes the result of EncodeContext. b comes from another process and may be malformed, in
// which case DecodeContext returns an invalid span context.
func DecodeContext[B ~[]byte | ~string](b B) trace.SpanContext {
	if len(b) != ContextSize {
		return trace.SpanContext{}
	}
	c := trace.SpanContextConfig{TraceFlags: trace.TraceFlags(b[flagsOffset]), Remote: true}
	copy(c.TraceID[:], b[:spanIDOffset])
	copy(c.SpanID[:], b[spanIDOffset:flagsOffset])
	if sc := trace.NewSpanContext(c); sampled(sc) {
		return sc
	}
	return trace.SpanContext{}
}

// sampled reports whether child spans of sc are recorded.
func sampled(sc trace.SpanContext) bool { return sc.IsSampled() && sc.IsValid() }
