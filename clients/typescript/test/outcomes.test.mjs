// Every call that runs a program's function, with every way in which that function can end. Success is recorded only
// if the work has finished.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { HoldLostError, QueueClosedError } from "coordd";
import { aborted, shortTTL, startNode, unreachable } from "./cluster.mjs";

const { connect, revoke, startProxy } = await startNode();

/** Drains a closed queue, and reports what was left. */
const leftIn = (queue) => queue.process(({ attempt }) => `attempt ${attempt}`).catch((error) => (assert(error instanceof QueueClosedError), "acknowledged"));

/** For each call: the kind of its object, how to start it, and how another client finds out what the cluster has recorded. */
const calls = {
  "locks.request": ["lock", (c, name, ...rest) => c.locks.request(name, ...rest), (c, name) => c.locks.request(name, () => "free")],
  "locks.requestAll": ["lock", (c, name, ...rest) => c.locks.requestAll([name], ...rest), (c, name) => c.locks.request(name, () => "free")],
  "Semaphore.request": ["semaphore", (c, name, ...rest) => c.semaphore(name, 1).request(...rest), (c, name) => c.semaphore(name, 1).request(() => "free")],
  "Election.run": ["election", (c, name, ...rest) => c.election(name).run("me", ...rest), (c, name) => c.election(name).run("me", () => "free")],
  "Once.run": ["once", (c, name, ...rest) => c.once(name).run(...rest), (c, name) => c.once(name).run(() => "not done")],
  "Flight.do": ["once", (c, name, ...rest) => c.flight(name.slice(0, -2), { keep: 600_000 }).do("k", ...rest), (c, name) => c.flight(name.slice(0, -2)).do("k", () => "not done")],
  "Queue.process": ["chan", (c, name, ...rest) => c.queue(name).process(...rest), (c, name) => leftIn(c.queue(name))],
  "Queue.work": ["chan", (c, name, ...rest) => c.queue(name).work(...rest), (c, name) => leftIn(c.queue(name))],
};

/** Returns normally as soon as the hold's signal aborts. */
const stopEarly = ({ signal }) => aborted(signal).then(() => "partial");

/** How the function ends in its first run. If the call runs it again, it returns "rerun". */
const endings = {
  "returns": () => "done",
  "throws": () => Promise.reject(new RangeError("failed")),
  "throws a non-error": () => Promise.reject(undefined),
  "returns a generator": () => (function* () {})(),
  "is cancelled, and finishes": ({ stop }) => (stop.abort(), "done"),
  "is lost": ({ hold, kind, name }) => revoke(kind, name).then(() => stopEarly(hold)),
  "outlasts a shutdown": ({ hold, client }) => (void client.shutdown({ grace: 0 }), stopEarly(hold)),
};

// Each cell has the result of the call, and what the cluster has recorded. The cells are in the order of `endings`.
const lock = ["done, free", "RangeError, free", "threw undefined, free", "TypeError, free", "done, free", "lost, free", "lost, free"];
const expected = {
  "locks.request": lock,
  "locks.requestAll": lock,
  "Semaphore.request": lock,
  "Election.run": [...lock.slice(0, 5), "rerun, free", "ClientClosedError, free"],
  "Once.run": ["done, done", "RangeError, not done", "threw undefined, not done", "TypeError, not done", "done, done", "lost, not done", "lost, not done"],
  "Flight.do": ["done, done", "RangeError, not done", "threw undefined, not done", "TypeError, not done", "AbortError, done", "rerun, rerun", "ClientClosedError, not done"],
  "Queue.process": ["done, acknowledged", "RangeError, attempt 2", "threw undefined, attempt 2", "TypeError, attempt 2", "done, acknowledged", "lost, attempt 2", "lost, attempt 1"],
  "Queue.work": ["attempts 1, acknowledged", ...Array(3).fill("attempts 1+2, acknowledged"), "attempts 1, acknowledged", "attempts 1+2, acknowledged", "attempts 1, attempt 1"],
};

async function closedQueue(client, name) {
  const queue = client.queue(name);
  await queue.put(1);
  await queue.close();
  return queue;
}

describe("a function", { concurrency: 16, timeout: 240_000 }, () => {
  for (const [call, [kind, start, recorded]] of Object.entries(calls)) {
    for (const [i, [ending, end]] of Object.entries(endings).entries()) {
      test(`of ${call} that ${ending}`, async (t) => {
        const [client, other, stop, name] = [connect(t, { ttl: shortTTL }), connect(t), new AbortController(), `${call}/${i}/k`];
        if (kind === "chan") await closedQueue(other, name);
        const attempts = [];
        const result = await start(client, name, { signal: stop.signal }, (hold) => (attempts.push(hold.attempt) > 1 ? "rerun" : end({ hold, client, stop, kind, name }))).then(
          (value) => value ?? `attempts ${attempts.join("+")}`,
          (error) => (error instanceof HoldLostError ? "lost" : (error?.name ?? `threw ${error}`)),
        );
        assert.equal(`${result}, ${await recorded(other, name)}`, expected[call][i]);
      });
    }
  }

  for (const [ending, finish, left] of [
    ["returns", stopEarly, "attempt 1"],
    ["throws", (job) => stopEarly(job).then(() => job.signal.throwIfAborted()), "attempt 1"],
    ["acknowledges", (job) => stopEarly(job).then(() => job.ack()), "acknowledged"],
  ]) {
    test(`of Queue.work that ${ending} after its own grace period`, async (t) => {
      const [queue, stop] = [await closedQueue(connect(t), `grace/${ending}`), new AbortController()];
      await queue.work({ signal: stop.signal, grace: 0 }, (job) => (stop.abort(), finish(job)));
      assert.equal(await leftIn(queue), left);
    });
  }

  test("of Election.run that returns after its own grace period", async (t) => {
    const [election, stop] = [connect(t).election("grace"), new AbortController()];
    assert.equal(await election.run("me", { signal: stop.signal }, (leadership) => (stop.abort(), stopEarly(leadership))), "partial");
    assert.equal(await election.run("next", () => "free"), "free");
  });

  for (const method of ["process", "work"]) {
    test(`of Queue.${method} whose nack is refused is not acknowledged`, async (t) => {
      const [queue, stop] = [await closedQueue(connect(t), `refused/${method}`), new AbortController()];
      await queue[method]({ signal: stop.signal }, async (job) => {
        stop.abort();
        await assert.rejects(job.nack("invalid", { permanent: true }), { reason: "INVALID" }); // there is no dead-letter queue
      });
      assert.equal(await leftIn(queue), "attempt 2");
    });
  }

  test("of Queue.process that does not await its ack succeeds", async (t) => {
    const queue = await closedQueue(connect(t), "unawaited");
    await queue.process((job) => void job.ack());
    assert.equal(await leftIn(queue), "acknowledged");
  });

  test("of Queue.process cannot pass options that would be ignored", async (t) => {
    await (await closedQueue(connect(t), "options")).process(async (job) => {
      await assert.rejects(job.requeue({ delay: 1000 }), TypeError);
      for (const options of [{ delay: 1000 }, { permanent: "false" }]) await assert.rejects(job.nack("", options), TypeError);
    });
  });
});

describe("a Once whose value is refused", { concurrency: true, timeout: 120_000 }, () => {
  for (const [what, value, name] of [["unsupported", new Map(), "TypeError"], ["too large", "x".repeat(65_535), "RangeError"]]) {
    test(`is done if the value is ${what}`, async (t) => {
      await assert.rejects(connect(t).once(what).run(() => value), { name, message: /is done and will not run again/ });
      assert.equal(await connect(t).once(what).run(unreachable), null);
    });
  }

  test("is done if the value exceeds a quota", async (t) => {
    const error = { code: 8, status: "RESOURCE_EXHAUSTED", reason: "LIMIT", metadata: { resource: "bytes" } };
    const complete = (answer, forward, { headers }) => (headers["content-length"] > 1000 ? answer.writeHead(429).end(JSON.stringify({ error })) : forward());
    const once = connect(t, { endpoints: await startProxy(t, { "/v1/onces:complete": complete }) }).once("quota");
    await assert.rejects(once.run(() => "x".repeat(1000)), { name: "RangeError", message: /is done and will not run again/ });
    assert.equal(await once.run(unreachable), null);
  });
});
