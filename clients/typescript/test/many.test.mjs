import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { deferred, startNode } from "./cluster.mjs";

const { connect } = await startNode();
const range = (length) => Array.from({ length }, (_, i) => i);

describe("a burst", { concurrency: true }, () => {
  test("5,000 requests for one semaphore are served in order, under one signal", async (t) => {
    const warnings = [];
    process.on("warning", (warning) => warnings.push(warning));
    const semaphore = connect(t, { ttl: 60_000 }).semaphore("many", 8);
    const { signal } = new AbortController();
    const order = [];
    await Promise.all(range(5000).map((i) => semaphore.request({ signal }, () => order.push(i))));
    assert.deepEqual([order, warnings], [range(5000), []]);
  });

  test("5,000 different locks are held at once, and query lists them all", async (t) => {
    const { locks } = connect(t, { ttl: 60_000 });
    const snapshot = deferred();
    let held = 0;
    const hold = () => {
      if (++held === 5000) snapshot.resolve(locks.query({ prefix: "many/1" }));
      return snapshot.promise;
    };
    await Promise.all(range(5000).map((i) => locks.request(`many/${i}`, hold)));
    assert.equal((await snapshot.promise).held.length, 1111); // more than a page
  });
});
