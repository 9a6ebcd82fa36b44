// The spans of rule K12, with OpenTelemetry's SDK.

import assert from "node:assert/strict";
import net from "node:net";
import { beforeEach, test } from "node:test";
import { context, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { startNode, upTo } from "./cluster.mjs";

const { connect, waiting } = await startNode();
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const tracer = trace.getTracer("test");
const spans = (name) => exporter.getFinishedSpans().filter((span) => span.name === name);
const idOf = (span) => span.spanContext().spanId;
beforeEach(() => exporter.reset());

test("a wait links to the previous hold, and the work is a child of its own hold", async (t) => {
  const { locks } = connect(t, { ttl: 60_000 });
  const hold = await locks.acquire("a");
  const request = locks.request("a", () => tracer.startSpan("work").end());
  await waiting("lock", "a");
  await Promise.all([hold.release(), request]);
  const [first, second] = spans("coord.hold");
  const wait = spans("coord.acquire")[1];
  assert.deepEqual(first.attributes, { "coord.kind": "lock", "coord.name": "a", "coord.mode": "exclusive", "coord.token": `${hold.token}` });
  assert.deepEqual(wait.links.map((link) => link.context.spanId), [idOf(first)]);
  for (const child of [wait, spans("work")[0]]) assert.equal(child.parentSpanContext.spanId, idOf(second));
});

test("a refusal and a loss are errors, and the stored value of a once is not", async (t) => {
  const client = connect(t);
  for (let i = 0; i < 2; i++) await client.once("b").run(() => 1);
  await client.locks.acquire("b");
  await client.locks.acquire("b", { ifAvailable: true });
  await client.close();
  assert.deepEqual(spans("coord.hold").map(({ status }) => status.code === SpanStatusCode.ERROR), [false, false, true, true]);
});

test("a queue has spans only within a trace", async (t) => {
  const queue = connect(t).queue("q");
  const use = () => queue.put(1).then(() => queue.process(() => {}));
  await use();
  await tracer.startActiveSpan("request", use);
  const recorded = exporter.getFinishedSpans().map(({ name, kind, attributes }) => [name, kind, attributes["messaging.destination.name"]]);
  assert.deepEqual(recorded, [["coord.send", SpanKind.CLIENT, "q"], ["coord.receive", SpanKind.CLIENT, "q"]]);
});

test("merged puts and prefetched jobs each have their own span", async (t) => {
  const [queue, stop] = [connect(t).queue("batches"), new AbortController()];
  await tracer.startActiveSpan("request", async () => {
    await Promise.all(upTo(100).map((i) => queue.put(i)));
    await queue.work(stop, ({ value }) => value === 99 && stop.abort());
  });
  assert.deepEqual([spans("coord.send").length, spans("coord.receive").length], [100, 100]);
});

test("an instrumentation of node:net records no connection", async (t) => {
  const original = net.connect;
  const instrumented = t.mock.method(net, "connect", (options) => (tracer.startSpan("tcp.connect").end(), original(options)));
  await connect(t).locks.request("net", () => {});
  assert(instrumented.mock.callCount() > 0);
  assert.deepEqual(spans("tcp.connect"), []);
});

test("a program without a context manager has spans too", async (t) => {
  context.disable();
  await connect(t).locks.request("c", () => {});
  assert.equal(spans("coord.acquire")[0].parentSpanContext.spanId, idOf(spans("coord.hold")[0]));
});
