// What depends on the process: its lifetime, its event loop, its flags and the renewal thread.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { HoldLostError } from "coordd";
import { aborted, shortTTL, startNode, until } from "./cluster.mjs";

const { connect, api, run } = await startNode();
const holderOf = async (kind, name) => (await api(`objects:describe?kind=${kind}&name=${name}`)).description.holders[0];

describe("a program", { concurrency: true, timeout: 120_000 }, () => {
  test("of five lines ends without close", async (t) => {
    const manual = readFileSync(new URL("../../../docs/typescript.md", import.meta.url), "utf8");
    const { line, exit } = run(t, /```js\n(.*?)```/s.exec(manual)[1]);
    assert.match(await line(), /^held, with the fencing token \d+n$/);
    assert.equal(await exit, 0);
  });

  test("stays alive while it waits and while it leads, and ends after a loss", async (t) => {
    const first = await connect(t).election("alive").campaign("first");
    const { line, exit } = run(t, `import { Client } from "coordd";
      const { signal } = await new Client({ ttl: ${shortTTL} }).election("alive").campaign("second");
      console.log("leads");
      signal.onabort = () => console.log(signal.reason.name);`);
    await until(async () => (await api("objects:describe?kind=election&name=alive")).description.waiters.length === 1);
    await first.resign();
    assert.equal(await line(), "leads");
    await api("sessions:revoke", { session_id: (await holderOf("election", "alive")).session_id });
    assert.deepEqual([await line(), await exit], ["HoldLostError", 0]);
  });

  test("keeps its lock while its event loop is blocked for three TTLs", async (t) => {
    const { line, exit } = run(t, `import { Client } from "coordd";
      await new Client({ ttl: ${shortTTL} }).locks.request("blocked", (lock) => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${3 * shortTTL});
        console.log(lock.lost);
      });`);
    assert.deepEqual([await line(), await exit], ["false", 0]);
  });

  test("sees a loss in its first statement after a pause", async (t) => {
    const { child, line, exit } = run(t, `import { writeSync } from "node:fs";
      import { Client } from "coordd";
      await new Client({ ttl: ${shortTTL} }).locks.request("paused", (lock) => {
        writeSync(1, "held\\n");
        process.kill(process.pid, "SIGSTOP");
        writeSync(1, lock.lost + "\\n");
      }).catch((error) => console.log(error.name));`);
    assert.equal(await line(), "held");
    await connect(t).locks.acquire("paused");
    child.kill("SIGCONT");
    assert.deepEqual([await line(), await line(), await exit], ["true", "HoldLostError", 0]);
  });

  test("does not pass its flags to the renewal thread", async (t) => {
    const mainOnly = 'data:text/javascript,import{isMainThread}from"node:worker_threads";if(!isMainThread)process.exit(1)';
    const source = 'import { locks } from "coordd"; console.log(await locks.request("flags", (lock) => lock.name));';
    assert.equal(await run(t, source, ["--import", mainOnly]).line(), "flags");
  });
});

test("the holds are lost if the renewal thread ends, and the next call starts another", async (t) => {
  const { locks } = connect(t, { ttl: 600_000 });
  const [[worker], hold] = await Promise.all([once(process, "worker"), locks.acquire("thread")]);
  await worker.terminate();
  assert.match((await aborted(hold.signal)).message, /thread/);
  await assert.rejects(hold.release(), HoldLostError);
  assert((await locks.acquire("thread")).token > hold.token);
});

test("an error in the renewal thread is reported as a warning", async (t) => {
  const { locks } = connect(t);
  const [[worker]] = await Promise.all([once(process, "worker"), locks.request("thread error", () => {})]);
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  worker.emit("error", new Error("out of memory"));
  assert.match(mock.calls[0].arguments[0], /lease renewal thread.*out of memory/);
});

test("a further lock needs no AbortController and no message to the thread, and its signal is right after the release", async (t) => {
  const { locks } = connect(t, { ttl: 600_000 });
  await locks.request("cheap", () => {});
  const costly = [t.mock.method(Worker.prototype, "postMessage"), t.mock.getter(AbortController.prototype, "signal")];
  const lock = await locks.request("cheap", (lock) => lock);
  assert.deepEqual(costly.map(({ mock }) => mock.callCount()), [0, 0]);
  assert.equal(lock.signal.reason.name, "AbortError");
});

test("disposal throws a loss, unless the program has already got it", async (t) => {
  const client = connect(t);
  await client.queue("lost").put(1);
  const [unseen, seen, delivery] = await Promise.all([client.locks.acquire("a"), client.locks.acquire("b"), client.queue("lost").get()]);
  await client.close();
  await assert.rejects(unseen[Symbol.asyncDispose](), HoldLostError);
  assert.throws(() => seen.throwIfLost(), HoldLostError);
  await seen[Symbol.asyncDispose]();
  await assert.rejects(delivery.ack(), HoldLostError);
  await delivery[Symbol.asyncDispose]();
});

/** Takes a lock. A test cannot move the real wall clock, so `suspend` moves the wall time of the last renewal back. */
async function suspendable(t, name) {
  const orders = t.mock.method(Worker.prototype, "postMessage");
  const { locks } = connect(t, { ttl: 3_600_000 });
  const hold = await locks.acquire(name);
  const { memory } = orders.mock.calls.map((call) => call.arguments[0]).find(({ type }) => type === "start");
  const wall = 1; // its cell in deadline.ts
  return { locks, hold, suspend: (ms) => Atomics.sub(new BigInt64Array(memory), wall, ms) };
}

test("a hold is lost when only the wall clock passes its deadline, and stays lost (rule K7)", async (t) => {
  const { hold, suspend } = await suspendable(t, "suspended");
  suspend(3_240_000n);
  assert.equal(hold.lost, true);
  suspend(-3_240_000n);
  assert.throws(() => hold.throwIfLost(), /not renewed in time/);
});

test("the signal aborts after a suspension, although no renewal is due and the program does not look (rule K7)", async (t) => {
  const { locks, hold: { signal }, suspend } = await suspendable(t, "asleep");
  await locks.acquire("meanwhile"); // the renewal thread sets its timer in this time
  suspend(3_600_000n);
  await until(() => signal.aborted);
  assert.match(signal.reason.message, /not renewed in time/);
});
