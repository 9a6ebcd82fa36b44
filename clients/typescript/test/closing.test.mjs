// What a shutdown, a close and the end of a grace period do to running work (rule K31), and when work overruns (rule K30).

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { HoldLostError } from "coordd";
import { aborted, domException, events, shortTTL, startNode, unreachable, until } from "./cluster.mjs";

const { connect, describe: describeObject, revoke, run, startProxy } = await startNode();

/** Runs the work under a plain hold. */
async function under(acquired, work) {
  const hold = await acquired;
  await work(hold);
  await hold.release();
}

/** Each way to run work under a hold. The options limit the wait. */
const ways = {
  request: (client, name, options, work) => client.locks.request(name, options, work),
  semaphore: (client, name, options, work) => client.semaphore(name, 1).request(options, work),
  leader: (client, name, { timeout }, work) => client.election(name).run("me", { signal: timeout && AbortSignal.timeout(timeout) }, work),
  once: (client, name, options, work) => client.once(name).run(options, work),
  flight: (client, name, options, work) => client.flight(name).do("key", options, work),
  plain: (client, name, options, work) => under(client.locks.acquire(name, options), work),
};

/** Starts work that ignores its signal until `finish` is called. */
async function begin(way, client, name) {
  const [started, finished] = [Promise.withResolvers(), Promise.withResolvers()];
  const result = way(client, name, {}, (hold) => (started.resolve(hold), finished.promise)).catch((error) => error);
  return { hold: await started.promise, finish: finished.resolve, result };
}

describe("running work", { concurrency: true, timeout: 120_000 }, () => {
  for (const [kind, way] of Object.entries(ways)) {
    for (const end of kind === "plain" ? ["shutdown"] : ["shutdown", "close"]) {
      test(`keeps its hold beyond the TTL after a ${end}: ${kind}`, async (t) => {
        const [client, other, name] = [connect(t, { ttl: shortTTL }), connect(t), `${end}/${kind}`];
        const { hold, finish, result } = await begin(way, client, name);
        await (end === "close" ? client.close() : client.shutdown({ grace: 0 }));
        assert(hold.signal.reason instanceof HoldLostError);
        await assert.rejects(way(other, name, { timeout: 1.2 * shortTTL }, unreachable), domException("TimeoutError"));
        finish();
        assert((await result) instanceof Error);
        await way(other, name, {}, () => {});
      });
    }
  }

  test("keeps its job beyond the TTL after a close", async (t) => {
    const [client, queue] = [connect(t, { ttl: shortTTL }), connect(t).queue("kept")];
    await queue.put(1);
    const { finish } = await begin((client, name, options, work) => client.queue(name).work(work), client, "kept");
    await client.close();
    await assert.rejects(queue.get({ timeout: 1.2 * shortTTL }), domException("TimeoutError"));
    finish();
    assert.equal((await queue.get()).value, 1);
  });

  test("loses its job without an attempt after a shutdown, even if it never stops", async (t) => {
    const [client, queue] = [connect(t, { ttl: 600_000 }), connect(t).queue("stubborn")];
    await queue.put(1);
    await begin((client, name, options, work) => client.queue(name).work(work), client, "stubborn");
    assert.equal(await client.shutdown({ grace: 0 }), false);
    assert.equal((await queue.get()).attempt, 1);
  });

  test("loses a plain hold that a shutdown has kept if the program closes the client", async (t) => {
    const client = connect(t, { ttl: 600_000 });
    await client.locks.acquire("explicit");
    await client.shutdown({ grace: 0 });
    await client.close();
    await connect(t).locks.acquire("explicit");
  });

  for (const end of ["client.shutdown({ grace: 0 })", "client.close()", "stop.abort()"]) {
    test(`does not keep its process alive after ${end}`, async (t) => {
      const { line, exit } = run(t, `import { Client } from "coordd";
        const [client, stop] = [new Client({ ttl: 600_000 }), new AbortController()];
        client.election("${end}").run("me", { signal: stop.signal }, ({ signal }) => new Promise(() => {
          signal.onabort = () => console.log("told");
          ${end};
        }));`);
      assert.deepEqual([await line(), await exit], ["told", 0]);
    });
  }

  test("keeps its process alive while it acknowledges a job after the grace period", async (t) => {
    const endpoints = await startProxy(t, { "/v1/channels:acknowledge": (_, forward) => setTimeout(forward, 200) });
    await connect(t).queue("late").put(1);
    const { line, exit } = run(t, `import { once } from "node:events";
      import { Client } from "coordd";
      const stop = new AbortController();
      await new Client({ endpoints: "${endpoints}" }).queue("late").work({ signal: stop.signal, grace: 0 }, async (job) => {
        stop.abort();
        await once(job.signal, "abort");
        await job.ack();
        console.log("acknowledged");
      });`);
    assert.deepEqual([await line(), await exit], ["acknowledged", 0]);
  });

  test("is reported if it overruns a hold that is lost after a shutdown", async (t) => {
    const [client, overruns] = [connect(t, { ttl: shortTTL }), events(t, "overrun")];
    await begin(ways.request, client, "overrun");
    await client.shutdown({ grace: 0 });
    await revoke("lock", "overrun");
    await until(() => overruns.some(({ object }) => object === 'lock "overrun"'));
  });

  test("does not overrun within its lock delay", async (t) => {
    const [{ locks }, overruns] = [connect(t, { ttl: shortTTL }), events(t, "overrun")];
    const { hold } = await begin((_, name, __, work) => locks.request(name, { lockDelay: 600_000 }, work), null, "delayed");
    await revoke("lock", "delayed");
    await aborted(hold.signal);
    await assert.rejects(connect(t).locks.acquire("delayed", { timeout: 1.2 * shortTTL }), domException("TimeoutError"));
    assert(!overruns.some(({ object }) => object === 'lock "delayed"'));
  });

  test("cannot free the next hold of its session by a second release", async (t) => {
    const { locks } = connect(t);
    const first = await locks.acquire("twice");
    await first.release();
    await locks.acquire("twice");
    await first.release();
    assert.equal((await describeObject("lock", "twice")).holders.length, 1);
  });
});

test("the release of the last kept hold frees it at once, and stops the renewal thread", { timeout: 120_000 }, async (t) => {
  const client = connect(t, { ttl: 600_000 });
  const [[thread], hold] = await Promise.all([once(process, "worker"), client.locks.acquire("last")]);
  await client.shutdown({ grace: 0 });
  await Promise.all([once(thread, "exit"), assert.rejects(hold.release(), HoldLostError)]);
  await connect(t).locks.acquire("last");
});
