"""Records OpenTelemetry spans if the program has imported that library (rule K12).

Exporters may block, so only the program's threads use this module.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .grant import Grant


@dataclass
class Subject:
    """The object of a call. The mode is "exclusive" or "shared" for a hold, and "send" or "receive" for a channel."""

    kind: str
    name: str
    mode: str


class Spans:
    """The span of a wait, and that of the hold for which it waits, if any."""

    def __init__(self, wait: Any, hold: Any = None) -> None:
        """Take over spans that have begun."""
        self._wait, self._hold = wait, hold
        stored = (hold or wait).get_span_context()
        self.traceparent = f"00-{stored.trace_id:032x}-{stored.span_id:016x}-{stored.trace_flags:02x}"

    def end(self, result: object) -> None:
        """End the wait with its result or its exception. A grant takes over the span of the hold."""
        error = f"{type(result).__name__}: {result}" if isinstance(result, BaseException) else ""
        if isinstance(result, Grant):
            self._link(result.answer.get("waited_for"))
            if self._hold:
                self._hold.set_attribute("coord.token", result.token)
                result.span, self._hold = self._hold, None
        end(self._wait, error)
        end(self._hold, error)

    def _link(self, traceparent: str | None) -> None:
        if traceparent and hasattr(self._wait, "add_link"):  # since OpenTelemetry 1.23
            _, trace_id, span_id, flags = (int(part, 16) for part in traceparent.split("-"))
            self._wait.add_link(_api().SpanContext(trace_id, span_id, True, _api().TraceFlags(flags)))


def begin(subject: Subject) -> Spans | None:
    """Begin the spans of a call, or return None if they would not be recorded."""
    trace = _api()
    if not trace or not hasattr(trace, "get_tracer"):
        return None
    tracer, attributes = trace.get_tracer("coordd"), {"coord.kind": subject.kind, "coord.name": subject.name}
    if subject.kind != "chan":
        hold = tracer.start_span("coord.hold", attributes={**attributes, "coord.mode": subject.mode})
        if not hold.is_recording():
            return None
        return Spans(tracer.start_span("coord.acquire", trace.set_span_in_context(hold)), hold)
    if not trace.get_current_span().get_span_context().trace_flags.sampled:  # a loop would begin a trace in each round
        return None
    attributes.update({"messaging.system": "coordd", "messaging.destination.name": subject.name,
                       "messaging.operation.name": subject.mode, "messaging.operation.type": subject.mode})
    return Spans(tracer.start_span(f"coord.{subject.mode}", kind=trace.SpanKind.CLIENT, attributes=attributes))


def end(span: Any, error: str) -> None:
    """End a span unless it is None or has ended."""
    if span and span.is_recording():
        if error:
            span.set_status(_api().Status(_api().StatusCode.ERROR, error))
        span.end()


def make_current(span: Any) -> Callable[[], object]:
    """Make a span the parent of the program's next spans. Return the function that undoes this in the same context."""
    context = sys.modules["opentelemetry.context"]
    token = context.attach(_api().set_span_in_context(span))
    return lambda: context.detach(token)


def _api() -> Any:
    return sys.modules.get("opentelemetry.trace")
