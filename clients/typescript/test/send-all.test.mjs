// Bulk sends (rule K27). The vectors and test/clients cover batching and cluster faults.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ClientClosedError, CoorddError, OutcomeUnknownError, QueueClosedError, sendProgress } from "coordd";
import { startNode } from "./cluster.mjs";

const { connect, startProxy, waiting } = await startNode();
const range = (length) => Array.from({ length }, (_, i) => i);

async function take(queue, count) {
  const values = [];
  while (values.length < count) values.push(await queue.process((job) => job.value));
  return values;
}

/** Checks the class and the progress of a call's error, and returns the error. */
async function fails(call, kind, sent, unknown = 0) {
  await assert.rejects(call, kind);
  const error = await call.catch((error) => error);
  assert.deepEqual(sendProgress(error), { sent, unknown });
  return error;
}

describe("sendAll", { concurrency: 4, timeout: 240_000 }, () => {
  test("values pass through a small queue in order", async (t) => {
    const queue = connect(t).queue("order", { capacity: 7 });
    assert.deepEqual(await Promise.all([queue.sendAll(range(40).values()), take(queue, 40)]), [40, range(40)]);
  });

  test("many, large and delayed values are sent", async (t) => {
    const queue = connect(t).queue("many");
    for (const values of [range(5000), Array(9).fill("x".repeat(65_534)), [null], []]) {
      assert.equal(await queue.sendAll(values, { delay: 3_600_000 }), values.length);
    }
    assert.deepEqual([await queue.size(), await queue.get({ ifAvailable: true })], [5010, null]);
  });

  test("neither a value nor an error waits for the next value", async (t) => {
    const [queue, resume, closed] = [connect(t).queue("slow"), Promise.withResolvers(), Promise.withResolvers()];
    async function* bursts() {
      try {
        for (const burst of [[1], [2, 3, 4]]) {
          yield* burst;
          assert.deepEqual(await take(queue, burst.length), burst);
        }
        await queue.close();
        yield 5;
        yield await resume.promise;
      } finally {
        closed.resolve();
      }
    }
    await fails(queue.sendAll(bursts()), QueueClosedError, 4);
    resume.resolve(6);
    await closed.promise;
  });

  test("a generator that blocks the event loop is flushed after each value", async (t) => {
    let requests = 0;
    const endpoints = await startProxy(t, { "/v1/channels:send": (_, forward) => ++requests && forward() });
    function* blocking() {
      for (const i of range(3)) {
        yield i;
        assert.equal(requests, i + 1);
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      }
    }
    assert.equal(await connect(t, { endpoints }).queue("blocking").sendAll(blocking()), 3);
  });

  test("an endless input is not read far ahead, and is closed", async (t) => {
    for (const [size, most] of [[1, 2060], [60_000, 12]]) {
      let read = 0;
      const endless = (function* () {
        while (++read) yield "x".repeat(size);
      })();
      await fails(connect(t).queue(`endless/${size}`, { capacity: 3 }).sendAll(endless, { timeout: 50 }), { name: "TimeoutError" }, 3);
      assert(read <= most && endless.next().done, `read ${read} values`);
    }
  });

  test("values before an error in the input are sent", async (t) => {
    const queue = connect(t).queue("input", { capacity: 11 });
    function* throwing(error) {
      yield* [1, 2];
      throw error;
    }
    const error = new SyntaxError("row 3");
    assert.equal(await fails(queue.sendAll(throwing(error)), SyntaxError, 2), error);
    await fails(queue.sendAll(throwing(Object.freeze(new URIError("frozen")))), /URIError: frozen/, 2);
    assert.equal((await fails(queue.sendAll(throwing("text")), CoorddError, 2)).cause, "text");
    await fails(queue.sendAll([1, 2, 3n, 4]), TypeError, 2);
    await fails(queue.sendAll([1, 2, "x".repeat(65_535), 4]), RangeError, 2);
    await fails(queue.sendAll([1, 2, 3n], { timeout: 0 }), { name: "TimeoutError" }, 1);
  });

  test("invalid arguments", async (t) => {
    const queue = connect(t).queue("invalid");
    for (const values of ["abc", Buffer.from("abc"), 7, null, {}]) await fails(queue.sendAll(values), /TypeError.*use put/, 0);
    await fails(queue.sendAll([1], { delay: -1 }), RangeError, 0);
    assert.equal(sendProgress(new Error()), undefined);
  });

  test("an abort leaves the waiting value unknown", async (t) => {
    const stop = new AbortController();
    const sending = connect(t).queue("abort", { capacity: 3 }).sendAll(range(10), { signal: stop.signal });
    await waiting("chan", "abort");
    stop.abort();
    assert.equal((await fails(sending, OutcomeUnknownError, 3, 1)).cause, stop.signal.reason);
    await waiting("chan", "abort", 0);
  });

  test("an input that ends after an abort is reported as incomplete", async (t) => {
    const stop = new AbortController();
    async function* watching() {
      stop.abort();
      yield* [];
    }
    await fails(connect(t).queue("short").sendAll(watching(), { signal: stop.signal }), { name: "AbortError" }, 0);
    const late = new AbortController();
    function* aborting() {
      yield 1;
      late.abort();
    }
    await fails(connect(t).queue("short").sendAll(aborting(), { signal: late.signal }), { name: "AbortError" }, 1);
  });

  test("calls that share an error have separate counts", async (t) => {
    const [client, stop] = [connect(t), new AbortController()];
    const queue = client.queue("shared");
    const stalled = { [Symbol.asyncIterator]: () => ({ next: () => Promise.withResolvers().promise }) };
    function* aborting() {
      yield 1;
      stop.abort();
      yield 2;
    }
    const aborted = (values, sent) => fails(queue.sendAll(values, { signal: stop.signal }), { name: "AbortError" }, sent);
    const errors = await Promise.all([aborted(stalled, 0), aborted(aborting(), 1)]);
    assert.deepEqual(errors.map((error) => sendProgress(error).sent), [0, 1]);
    await Promise.all([...range(2).map(() => fails(queue.sendAll(stalled), ClientClosedError, 0)), client.close()]);
  });
});
