// Several locks, weights, minimum holds, onces, maps and deadlocks (rules K16 and K17).

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DeadlockError } from "coordd";
import { domException, startNode, unreachable, until } from "./cluster.mjs";

const { connect, endpoint, startProxy, waiting } = await startNode();
const ifAvailable = { ifAvailable: true };
const detect = { detectDeadlocks: true };

describe("calls", { concurrency: 4, timeout: 240_000 }, () => {
  test("several locks are taken together or not at all", async (t) => {
    const { locks } = connect(t);
    const b = await locks.acquire("all/b");
    assert.equal(await locks.acquireAll(["all/a", "all/b"], ifAvailable), null);
    const both = locks.requestAll(["all/a", "all/b", "all/a"], async ({ names }) => [names, (await locks.query({ prefix: "all/" })).held.length]);
    await waiting("lock", "all/b");
    const { held, pending } = await locks.query({ prefix: "all/" });
    assert.deepEqual([held.length, pending.length], [1, 2]);
    await b.release();
    assert.deepEqual(await both, [["all/a", "all/b"], 2]);
  });

  test("a call takes several permits", async (t) => {
    const semaphore = connect(t).semaphore("weights", 4);
    assert.deepEqual((await semaphore.acquire({ permits: 3 })).slots, [0, 1, 2]);
    assert.equal(await semaphore.acquire({ permits: 2, ifAvailable: true }), null);
    assert.equal((await semaphore.acquire()).slot, 3);
  });

  test("a minimum hold outlasts its release, unless the program never got the lock", async (t) => {
    const { locks } = connect(t);
    await locks.request("minimum", { minHold: 600_000 }, () => {});
    assert.equal(await locks.acquire("minimum", ifAvailable), null);
    const stop = new AbortController();
    const endpoints = await startProxy(t, { "/v1/locks:lock": (_, forward) => forward(endpoint, () => stop.abort()) });
    await assert.rejects(connect(t, { endpoints }).locks.acquire("unused", { minHold: 600_000, signal: stop.signal }), domException("AbortError"));
    await locks.acquire("unused");
  });

  test("a once stores only a success, and gives it to all", async (t) => {
    const once = connect(t).once("value");
    await assert.rejects(once.run(() => assert.fail("broken")), /broken/);
    let others;
    const first = await once.run(async () => {
      await assert.rejects(once.run({ timeout: 0 }, unreachable), domException("TimeoutError"));
      others = [once.run(unreachable), once.run(unreachable)];
      await waiting("once", "value", 2);
      return { at: new Date(0) };
    });
    for (const value of [first, ...(await Promise.all(others))]) assert.deepEqual(value, { at: "1970-01-01T00:00:00.000Z" });
  });

  test("a once runs again when its value has expired", async (t) => {
    const once = connect(t).once("kept", { keep: 100 });
    assert.equal(await once.run(() => {}), null);
    await until(() => once.run(() => true));
  });

  test("a map stores, compares and deletes", async (t) => {
    const map = connect(t).map("m &?");
    const key = "???>>>é"; // its base64 has a slash and a plus
    assert.deepEqual([await map.get(key), await map.delete(key), await map.entries()], [undefined, false, new Map()]);
    assert.deepEqual([await map.getOrInsert(key, null), await map.getOrInsert(key, 2), await map.has(key)], [null, null, true]);
    assert.deepEqual([await map.compareAndSet("", undefined, { a: 1, b: 2 }), await map.compareAndSet("", undefined, 1)], [true, false]);
    assert.deepEqual([await map.compareAndSet("", { a: 1 }, 0), await map.compareAndSet("", { b: 2, a: 1 }, 0)], [false, true]);
    const winners = await Promise.all([1, 2, 3].map(() => map.compareAndSet("", 0, 1)));
    assert.equal(winners.filter(Boolean).length, 1);
    assert.deepEqual([...(await map.entries())], [["", 1], [key, null]]);
    assert.deepEqual([await map.compareAndDelete("", 0), await map.compareAndDelete("", 1), await map.delete(key)], [false, true, true]);
  });

  test("a deadlock is refused with its cycle, even behind another waiting call of the client", async (t) => {
    const [a, b] = [connect(t, { ...detect, name: "a" }), connect(t, { ...detect, name: "b" })];
    const [held, proceed] = [Promise.withResolvers(), Promise.withResolvers()];
    const refused = a.semaphore("cycle", 1).request(async () => {
      held.resolve();
      await proceed.promise;
      return a.locks.acquire("cycle").catch((error) => error);
    });
    await held.promise;
    const survivor = b.locks.request("cycle", () => b.semaphore("cycle", 1).acquire());
    await waiting("semaphore", "cycle");
    const bystander = a.locks.acquire("cycle");
    await waiting("lock", "cycle");
    proceed.resolve();
    const [error] = await Promise.all([refused, survivor, bystander]);
    assert(error instanceof DeadlockError);
    const waits = error.cycle.filter(({ holds }) => holds.length > 0);
    assert.deepEqual(waits.map(({ who, holds, wants }) => `${who.name} ${holds[0].kind} ${wants.kind}`).sort(), ["a semaphore lock", "b lock semaphore"]);
    for (const { site } of waits.flatMap(({ holds, wants }) => [...holds, wants])) assert.match(site, /^calls\.test\.mjs:\d+$/);
  });

  test("a once, a leadership and an `await using` block take part in deadlocks, but the caller of the block does not", async (t) => {
    const client = connect(t, detect);
    await assert.rejects(client.once("self").run(() => client.once("self").run(unreachable)), DeadlockError);
    await assert.rejects(client.election("self").run("a", () => client.election("self").campaign("b")), DeadlockError);
    const block = async () => {
      const dispose = (await client.locks.acquire("self"))[Symbol.asyncDispose]; // as the statement does, but the hold outlives the block
      await assert.rejects(client.locks.acquire("self"), DeadlockError);
      return dispose;
    };
    const dispose = await block();
    await assert.rejects(client.locks.acquire("self", { timeout: 300 }), domException("TimeoutError"));
    await dispose();
  });

  test("a call under its own lock only waits without detectDeadlocks", async (t) => {
    const { locks } = connect(t);
    await assert.rejects(locks.request("off", () => locks.acquire("off", { timeout: 500 })), domException("TimeoutError"));
  });
});
