// The spans of rule K12. All copies of @opentelemetry/api in a process share their providers and their keys through
// global symbols. Reading those needs no dependency, and works in a bundle too.

import type { Attributes, Context, ContextManager, Span, SpanKind, SpanStatusCode, TracerProvider } from "@opentelemetry/api";
import { messageOf } from "./errors.js";
import type { Granted } from "./protocol.js";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const SUPPRESSED = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

/* eslint-disable @typescript-eslint/no-unsafe-enum-assignment -- importing the enums would need the package at run time */
const CLIENT: SpanKind.CLIENT = 2;
const ERROR: SpanStatusCode.ERROR = 2;
/* eslint-enable @typescript-eslint/no-unsafe-enum-assignment */

const SAMPLED = 1;

const registry = globalThis as { [API]?: { trace?: TracerProvider; context?: ContextManager } };

/** The object of a call, and how the call uses it. */
export interface Subject {
  kind: "lock" | "semaphore" | "election" | "once" | "chan";
  name: string;
  mode: "exclusive" | "shared" | "send" | "receive";
}

/** The spans of one call: one for its wait and, except on a queue, a parent that lasts as long as its hold. */
export class Trace {
  private constructor(
    private readonly wait: Span,
    private readonly hold?: Span,
  ) {}

  /** Returns nothing unless the program records this trace. */
  static begin({ kind, name, mode }: Subject): Trace | undefined {
    const tracer = registry[API]?.trace?.getTracer("coordd");
    if (!tracer) return undefined;
    const context = registry[API]?.context?.active() ?? contextOf({});
    const attributes: Attributes = { "coord.kind": kind, "coord.name": name };
    if (kind === "chan") {
      if (!isSampled(context.getValue(SPAN) as Span | undefined)) return undefined; // a worker would begin a trace with each receive
      attributes["messaging.system"] = "coordd";
      attributes["messaging.destination.name"] = name;
      attributes["messaging.operation.name"] = attributes["messaging.operation.type"] = mode;
      return new Trace(tracer.startSpan(`coord.${mode}`, { kind: CLIENT, attributes }, context));
    }
    const hold = tracer.startSpan("coord.hold", { attributes: { ...attributes, "coord.mode": mode } }, context);
    if (isSampled(hold)) return new Trace(tracer.startSpan("coord.acquire", {}, context.setValue(SPAN, hold)), hold);
    hold.end();
    return undefined;
  }

  get traceparent(): string {
    const { traceId, spanId, traceFlags } = (this.hold ?? this.wait).spanContext();
    return `00-${traceId}-${spanId}-0${traceFlags & SAMPLED}`;
  }

  granted({ token, term, waited_for: previous = "" }: Granted): void {
    const [, traceId, spanId] = previous.split("-");
    // Releases of the API before 1.9 have no addLink.
    if (traceId && spanId) (this.wait as Partial<Span>).addLink?.({ context: { traceId, spanId, traceFlags: SAMPLED, isRemote: true } });
    this.hold?.setAttribute("coord.token", token ?? term ?? "0");
    this.wait.end();
  }

  /** Ends the spans that are still open. */
  end(error?: unknown): void {
    for (const span of [this.wait, this.hold]) {
      if (!span?.isRecording()) continue;
      if (error !== undefined) span.setStatus({ code: ERROR, message: messageOf(error) });
      span.end();
    }
  }

  /** Runs work whose spans belong to the hold. */
  run<T>(work: () => T): T {
    return this.hold ? withValue(SPAN, this.hold, work) : work();
  }
}

/** Hides a connection from the instrumentation of node:net, because it serves the calls of many traces. */
export function untraced<T>(work: () => T): T {
  return withValue(SUPPRESSED, true, work);
}

function withValue<T>(key: symbol, value: unknown, work: () => T): T {
  const manager = registry[API]?.context;
  return manager ? manager.with(manager.active().setValue(key, value), work) : work();
}

function isSampled(span: Span | undefined): boolean {
  return ((span?.spanContext().traceFlags ?? 0) & SAMPLED) !== 0;
}

/** Returns a context for a program that has no context manager. */
function contextOf(values: Record<symbol, unknown>): Context {
  const setValue = (key: symbol, value?: unknown): Context => contextOf({ ...values, [key]: value });
  return { getValue: (key) => values[key], setValue, deleteValue: setValue };
}
