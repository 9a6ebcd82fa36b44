// These programs run in processes of their own, because the test runner slows down every promise.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { startNode } from "./cluster.mjs";

const { run } = await startNode();

const prelude = `
  import assert from "node:assert/strict";
  import { Client } from "coordd";
  process.on("warning", assert.ifError);
  const client = new Client({ ttl: 120_000 });
  const upTo = (length) => Array.from({ length }, (_, i) => i);`;

describe("a burst", { concurrency: true }, () => {
  // That is more than the 1,000 calls that may wait in the cluster.
  test("of 1,200 requests for one semaphore is served in order, under one signal", async (t) => {
    const { exit } = run(t, `${prelude}
      const { signal } = new AbortController();
      const [numbers, order] = [upTo(1200), []];
      await Promise.all(numbers.map((i) => client.semaphore("many", 8).request({ signal }, () => order.push(i))));
      assert.deepEqual(order, numbers);`);
    assert.equal(await exit, 0);
  });

  // That is also more than the 2,000 sessions that a node opens at once.
  test("of 2,500 different locks is held at once, and query reads more than a page of them", async (t) => {
    const { line } = run(t, `${prelude}
      const holds = await Promise.all(upTo(2500).map((i) => client.locks.acquire("many/" + i)));
      const { held } = await client.locks.query({ prefix: "many/1" });
      await Promise.all(holds.map((hold) => hold.release()));
      console.log(String(held.length));`);
    assert.equal(await line(), "1111");
  });

  // A real node would need many seconds, so this test gives the pool a transport that answers by itself.
  test("of more than 10,000 sessions is refused (rule K9)", async (t) => {
    const { line } = run(t, `
      import { now } from "./dist/clock.js";
      import { Pool } from "./dist/pool.js";
      import { settingsOf } from "./dist/settings.js";
      import { keepAlive } from "./dist/waiting.js";
      let opened = 0;
      const transport = { current: { addresses: [] }, route: { current: 0, addresses: [] }, send: async () => ({ body: { lease: { session_id: String(++opened) } }, began: now() }) };
      const { signal } = new AbortController();
      const pool = new Pool(settingsOf({ ttl: 3_600_000 }), transport, signal);
      const results = await Promise.allSettled(Array.from({ length: 10_001 }, () => pool.take(signal))).finally(keepAlive());
      console.log(String(opened), results.at(-2).status, results.at(-1).reason.reason);`);
    assert.equal(await line(), "10000 fulfilled LIMIT");
  });
});
