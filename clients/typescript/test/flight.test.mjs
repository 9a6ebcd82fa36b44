// Flights (rules K20 and K21). FLIGHT_KEYS=100000 makes the last test use that many keys.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { ClientClosedError, DeadlockError, FlightError, HoldLostError } from "coordd";
import { aborted, domException, events, startNode, unreachable, until, vectors } from "./cluster.mjs";

const node = await startNode();
const { api, connect, revoke, startProxy, waiting } = node;
const { values, errors, mismatches, cuts } = vectors("flights");
const caught = (promise) => promise.catch((error) => error);
const gone = (prefix) => until(async () => (await api(`objects?kind=once&prefix=${prefix}`)).objects.length === 0);
const refuse = (answer) => answer.writeHead(429).end(JSON.stringify({ error: { code: 8, status: "RESOURCE_EXHAUSTED", reason: "LIMIT" } }));

/** Begins a run for the key "k". It goes on with the function that `finish` gets. `result` is the value or the error. */
async function begin(flight, options) {
  const [begun, rest] = [Promise.withResolvers(), Promise.withResolvers()];
  const result = caught(flight.do("k", options, async (run) => {
    begun.resolve(run);
    return (await rest.promise)(run);
  }));
  return { run: await begun.promise, finish: rest.resolve, result };
}

/** Runs a function while another client waits, and returns what the two callers get. */
async function share(own, other, f) {
  const { finish, result } = await begin(own);
  const waiter = caught(other.do("k", unreachable));
  await waiting("once", `${own.name}/k`);
  finish(f);
  return Promise.all([result, waiter]);
}

describe("flights", { concurrency: 4, timeout: 240_000 }, () => {
  test("the handles of a client share one call, and each caller gets a copy", async (t) => {
    const [a, b] = [connect(t), connect(t)];
    const { run, finish, result } = await begin(a.flight("copies"));
    const others = [a, a, b, b].map((client) => client.flight("copies").do("k", unreachable));
    assert.equal(await b.flight("copies").do("", () => {}), null);
    await waiting("once", "copies/k", 1);
    finish(() => ({ at: new Date(0) }));
    const copies = new Set(await Promise.all([result, ...others]));
    assert.deepEqual([...copies], Array(5).fill({ at: "1970-01-01T00:00:00.000Z" }));
    assert.equal(await a.flight("copies", { keep: 0 }).do("k", ({ token }) => token > run.token), true);
    await gone("copies/");
  });

  test("only callers that joined during a run get its result", async (t) => {
    const [probed, deliver] = [Promise.withResolvers(), Promise.withResolvers()];
    const endpoints = await startProxy(t, {
      "/v1/onces:begin": (outgoing, forward) => forward(undefined, async (answer) => {
        const body = Buffer.concat(await answer.toArray());
        if (answer.statusCode === 200) await deliver.promise;
        outgoing.writeHead(answer.statusCode, answer.headers).end(body, () => body.includes('"BUSY"') && probed.resolve());
      }),
    });
    const { finish, result } = await begin(connect(t).flight("late"));
    const flight = connect(t, { endpoints }).flight("late");
    const first = flight.do("k", unreachable);
    await waiting("once", "late/k");
    const inTime = flight.do("k", unreachable);
    await probed.promise;
    finish(() => "old");
    await result;
    const late = flight.do("k", () => "new");
    deliver.resolve();
    assert.deepEqual(await Promise.all([first, inTime, late]), ["old", "old", "new"]);
  });

  test("errors and values that cannot be stored are shared, and only a value is kept", async (t) => {
    const [own, other] = [connect(t), connect(t)].map((client) => client.flight("errors", { keep: 3_600_000 }));
    const long = cuts.map(({ character, count, kept }) => [new Error(character.repeat(count)), character.repeat(kept)]);
    const odd = [[undefined, "undefined"], ["\ud800", "\ufffd"], [Object.assign(new Error(), { message: 7 }), "7"]];
    for (const [thrown, text] of [[new Error(), ""], [new HoldLostError("another hold"), "another hold"], ...odd, ...long]) {
      const [here, there] = await share(own, other, () => Promise.reject(thrown));
      assert.equal(here, thrown);
      assert(there instanceof FlightError);
      assert.equal(there.text, text);
    }
    const [largest, circle] = ["x".repeat(65_524), []];
    circle.push(circle);
    for (const value of [1n, NaN, new Error("x"), circle, () => {}, { toJSON() {} }, `${largest}x`]) {
      const [here, there] = await share(own, other, () => value);
      assert(here instanceof (typeof value === "string" ? RangeError : TypeError));
      assert.equal(there.text, here.message);
    }
    assert.deepEqual(await share(own, other, () => largest), [largest, largest]);
    assert.equal(await other.do("k", unreachable), largest);
  });

  test("stored results are read as in the vectors", async (t) => {
    const flight = connect(t).flight("stored");
    const { lease } = await api("sessions:open", { ttl: "240s" });
    let count = 0;
    async function read(result, end) {
      const run = String(++count);
      await api("onces:begin", { lease, request_id: run, name: `stored/${run}` });
      await api("onces:complete", { lease, request_id: `end-${run}`, run, end, result: Buffer.from(result).toString("base64") });
      return flight.do(run, unreachable);
    }
    for (const { result, value } of values) assert.deepEqual(await read(result), value);
    for (const { result, text } of errors) await assert.rejects(read(result), { name: "FlightError", text });
    for (const { result } of mismatches) await assert.rejects(read(result), { reason: "MISMATCH" });
    await assert.rejects(read('{"value":1}', "ONCE_END_PANICKED"), { reason: "MISMATCH" });
  });

  test("a waiter that is cut off beyond its outage limit gets a result that has expired", async (t) => {
    let [first, cut, refused] = [undefined, false, 0];
    const endpoints = await startProxy(t, {
      "/v1/onces:begin"(answer, forward) {
        first ??= answer;
        if (cut) answer.writeHead(503).end(String(++refused));
        else forward();
      },
    });
    const { finish } = await begin(connect(t).flight("cut"));
    const waiter = connect(t, { endpoints, outageLimit: 0, ttl: 60_000 }).flight("cut").do("k", () => "second run");
    await waiting("once", "cut/k");
    cut = true;
    first.destroy();
    await until(() => refused > 1);
    finish(() => "first run");
    await gone("cut/");
    cut = false;
    assert.equal(await waiter, "first run");
  });

  test("an outage before the run, and a lost answer after it, cause no second run", async (t) => {
    let [opens, completes, runs] = [0, 0, 0];
    const endpoints = await startProxy(t, {
      "/v1/sessions:open": (answer, forward) => (++opens > 2 ? forward() : answer.writeHead(503).end()),
      "/v1/onces:complete": (answer, forward) => (++completes > 2 ? forward() : forward(undefined, () => answer.destroy())),
    });
    const failed = events(t, "failed");
    assert.equal(await connect(t, { endpoints, outageLimit: 0 }).flight("outage").do("k", () => ++runs), 1);
    assert(failed.some(({ object }) => object === 'flight "outage/k"'));
  });

  test("a refusal reaches the callers, and frees the key", async (t) => {
    for (const [path, wanted] of [["/v1/onces:begin", 0], ["/v1/onces:complete", 1]]) {
      const flight = connect(t, { endpoints: await startProxy(t, { [path]: refuse }) }).flight("refused");
      let runs = 0;
      await Promise.all([1, 2].map(() => assert.rejects(flight.do("k", () => ++runs), { reason: "LIMIT" })));
      assert.equal(runs, wanted);
      await gone("refused/");
    }
  });

  test("callers leave: a function continues, and a wait ends with its last caller", async (t) => {
    const [own, other] = [connect(t).flight("leave"), connect(t).flight("leave")];
    const stop = new AbortController();
    const { run, finish, result } = await begin(own, { signal: stop.signal });
    const waiter = caught(other.do("k", { signal: stop.signal }, unreachable));
    await assert.rejects(other.do("k", { timeout: 1 }, unreachable), domException("TimeoutError"));
    await waiting("once", "leave/k");
    stop.abort("stop");
    assert.deepEqual([await result, await waiter], ["stop", "stop"]);
    await waiting("once", "leave/k", 0);
    const again = own.do("k", unreachable);
    finish(() => run.signal.aborted);
    assert.equal(await again, false);
  });

  test("after a loss, a caller that still waits runs its function in its own context", async (t) => {
    const [flight, stop, storage] = [connect(t).flight("loss"), new AbortController(), new AsyncLocalStorage()];
    const { run, finish } = await storage.run("first", () => begin(flight, { signal: stop.signal }));
    const second = storage.run("second", () => flight.do("k", ({ token }) => [storage.getStore(), token > run.token]));
    stop.abort();
    await revoke("once", "loss/k");
    assert((await aborted(run.signal)) instanceof HoldLostError);
    finish(() => "dropped");
    assert.deepEqual(await second, ["second", true]);
  });

  test("a function that hangs after a loss is reported, and new callers do not wait for it", async (t) => {
    const [flight, stop, overruns] = [connect(t).flight("hung"), new AbortController(), events(t, "overrun")];
    const { run, finish } = await begin(flight, { signal: stop.signal });
    stop.abort();
    await revoke("once", "hung/k");
    await aborted(run.signal);
    assert.equal(await flight.do("k", () => "next"), "next");
    await until(() => overruns.some(({ object }) => object === 'flight "hung/k"'));
    finish(() => {});
  });

  test("after a loss without callers, nobody asks again", async (t) => {
    const [flight, stop] = [connect(t).flight("alone"), new AbortController()];
    const { run, finish } = await begin(flight, { signal: stop.signal });
    stop.abort();
    await revoke("once", "alone/k");
    finish(async () => Promise.reject(await aborted(run.signal)));
    await gone("alone/");
    assert.equal(await flight.do("k", () => "next"), "next");
    assert.equal((await api("objects:history?kind=once&name=alone/k")).holds.length, 2);
  });

  test("a shutdown waits for a function and serves its calls, but refuses other callers", async (t) => {
    const client = connect(t);
    const elsewhere = await begin(connect(t).flight("elsewhere"));
    const waiter = caught(client.flight("elsewhere").do("k", unreachable));
    const { finish, result } = await begin(client.flight("shutdown"));
    const shutdown = client.shutdown({ grace: 240_000 });
    assert((await waiter) instanceof ClientClosedError);
    await assert.rejects(client.flight("shutdown").do("k", unreachable), ClientClosedError);
    finish(() => client.flight("shutdown").do("inner", () => client.locks.request("shutdown", () => 7)));
    assert.deepEqual([await result, await shutdown], [7, true]);
    elsewhere.finish(() => {});
  });

  test("a close aborts the function, whose error nobody gets", async (t) => {
    const client = connect(t);
    const { run, finish, result } = await begin(client.flight("close"));
    const waiter = connect(t).flight("close").do("k", () => "own");
    await waiting("once", "close/k");
    void client.close();
    assert((await result) instanceof ClientClosedError);
    assert(run.signal.aborted);
    finish(() => run.throwIfLost());
    assert.equal(await waiter, "own");
    await assert.rejects(client.flight("close").do("k", unreachable), ClientClosedError);
  });

  test("a function cannot wait for its own key, or for a hold of its caller", async (t) => {
    const plain = connect(t).flight("cycle");
    await assert.rejects(plain.do("own", () => plain.do("own", unreachable)), DeadlockError);
    const client = connect(t, { detectDeadlocks: true });
    const [flight, lock] = [client.flight("cycle"), (f) => client.locks.request("cycle", f)];
    await assert.rejects(flight.do("a", () => flight.do("b", () => flight.do("a", () => {}))), DeadlockError);
    await assert.rejects(lock(() => flight.do("k", () => lock(() => {}))), ({ cycle }) => {
      assert.deepEqual(cycle.map(({ wants }) => wants.site.split(":")[0]), ["flight.test.mjs", "flight.test.mjs"]);
      return true;
    });
  });

  test("the holds of a caller that has left are part of no deadlock", async (t) => {
    const [client, stop] = [connect(t, { detectDeadlocks: true }), new AbortController()];
    const [run] = await client.locks.request("left", async () => {
      const { finish } = await begin(client.flight("left"), { signal: stop.signal });
      await waiting("once", "left/k", 1);
      stop.abort();
      await waiting("once", "left/k", 0);
      const got = Promise.withResolvers();
      finish(() => client.locks.request("left", () => got.resolve("locked")));
      await waiting("lock", "left");
      return [got.promise];
    });
    assert.equal(await run, "locked");
  });

  test("wrong arguments", async (t) => {
    const client = connect(t);
    const flight = client.flight("a");
    assert.throws(() => client.flight(""), TypeError);
    assert.throws(() => client.flight("a", { keep: -1 }), RangeError);
    for (const args of [[7, unreachable], ["\n", unreachable], ["k"], ["k", { signal: 1 }, unreachable]]) await assert.rejects(flight.do(...args), TypeError);
    await assert.rejects(flight.do("k", { signal: AbortSignal.abort() }, unreachable), domException("AbortError"));
    await assert.rejects(flight.do("k".repeat(255), unreachable), RangeError);
    assert.equal(await flight.do("k".repeat(254), () => 1), 1);
  });
});

test("nothing is left of many keys, and the process exits", async (t) => {
  const keys = Number(process.env.FLIGHT_KEYS ?? 200);
  const { line, exit } = node.run(t, `import { Client } from "coordd";
    import { SharedCall } from "./dist/shared-call.js";
    import { queryObjects } from "node:v8";
    import { setImmediate } from "node:timers/promises";
    const flight = (globalThis.flight = new Client().flight("many"));
    const { signal } = new AbortController();
    let [next, runs] = [0, 0];
    await Promise.all(Array.from({ length: 16 }, async () => {
      while (next < ${keys}) {
        const key = String(next++);
        await flight.do(key, { signal, timeout: 600_000 }, () => (++runs % 2 ? key : Promise.reject(key))).catch(() => {});
      }
    }));
    await setImmediate();
    console.log(runs, queryObjects(SharedCall), process.memoryUsage().heapUsed >> 20);`, ["--no-warnings"]);
  const [runs, calls, heap] = (await line()).split(" ").map(Number);
  t.diagnostic(`${keys} keys leave a heap of ${heap} MiB`);
  assert.deepEqual([runs, calls, await exit], [keys, 0, 0]);
  await gone("many/");
});
