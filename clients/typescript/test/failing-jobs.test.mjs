// The backoff of workers, failures at a limit, and stops during an outage (rules K5, K14 and K32). clients/vectors/workers.json has more.

import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { HoldLostError, RefusedError } from "coordd";
import { Pacer } from "../dist/pacer.js";
import { aborted, events, startNode, unreachable, until } from "./cluster.mjs";

const { connect, describe: describeObject, endpoint, run, startProxy, waiting } = await startNode();
const noLeader = (answer) => answer.writeHead(503).end();

/** Makes each backoff interval outlast the test, and silences the reports of failed jobs. */
function prolongIntervals(t) {
  events(t, "failed");
  t.mock.getter(Pacer.prototype, "remaining", function () {
    return this.interval > 0 ? 3_600_000 : 0;
  });
}

test("the interval doubles with each probe, up to the maximum", async () => {
  for (const [maximum, wanted] of [[0, [0, 0, 0, 0]], [20, [20, 20, 20, 20]], [250, [100, 200, 250, 250]]]) {
    const pacer = new Pacer(maximum);
    pacer.failed(1, false);
    for (const [attempt, freshOnly] of [[1, true], [1, false], [2, true], [2, false]]) {
      await until(() => pacer.remaining === 0);
      assert(pacer.admit(attempt, freshOnly));
      assert.equal(pacer.interval, wanted.shift());
    }
  }
});

test("the interval grows slowly after a success, until many jobs fail", async () => {
  for (const [attempt, failures, interval] of [[1, 2, 105], [1, 3, 200], [2, 23, 105], [2, 24, 200], [3, 100, 105]]) {
    const pacer = new Pacer(10_000);
    pacer.succeeded();
    for (let i = 0; i < failures; i++) pacer.failed(attempt, false);
    await until(() => pacer.remaining === 0);
    assert(pacer.admit(2, false));
    assert.equal(pacer.interval, interval);
  }
});

describe("a failing worker", { timeout: 120_000 }, () => {
  for (const concurrency of [1, 4]) {
    test(`with ${concurrency} slots runs a fresh job behind a burst of failures`, async (t) => {
      prolongIntervals(t);
      const [queue, stop, runs] = [connect(t).queue(`burst/${concurrency}`), new AbortController(), []];
      await queue.sendAll(Array(20).keys());
      const worker = queue.work({ concurrency, signal: stop.signal }, ({ value }) => (runs.push(value), value === "valid" ? stop.abort() : assert.fail()));
      await until(() => runs.length >= 20);
      await queue.put("valid");
      await worker;
      assert.deepEqual([new Set(runs).size, runs.length], [21, 21]);
    });
  }

  test("keeps backing off after a rejected job", async (t) => {
    prolongIntervals(t);
    const [queue, stop, runs] = [connect(t).queue("rejects"), new AbortController(), []];
    await queue.setRetryPolicy({ maxAttempts: 5, deadLetter: "rejects.dead" });
    await queue.sendAll(["failed", "rejected", "valid"]);
    await queue.work({ signal: stop.signal }, async (job) => {
      runs.push(job.value);
      if (job.value === "rejected") await job.nack("invalid", { permanent: true });
      else if (job.value === "valid") stop.abort();
      else assert.fail();
    });
    assert.deepEqual(runs, ["failed", "rejected", "valid"]);
  });

  test("stops waiting for a fresh job after a success", async (t) => {
    prolongIntervals(t);
    const [queue, failed, proceed] = [connect(t).queue("recovers"), Promise.withResolvers(), Promise.withResolvers()];
    await queue.sendAll(["slow", "retried"]);
    await queue.close();
    const worker = queue.work({ concurrency: 2 }, ({ value, attempt }) => (value === "slow" ? proceed.promise : attempt > 1 || (failed.resolve(), assert.fail())));
    await failed.promise;
    await waiting("chan", "recovers");
    proceed.resolve();
    await worker;
  });

  for (const [kind, value] of [["job", 1], ["undecodable element", JSON.rawJSON("9007199254740993")]]) {
    test(`does not spin on a failing ${kind} that arrives as fresh`, async (t) => {
      prolongIntervals(t);
      const [stop, name] = [new AbortController(), `ignored/${kind}`];
      let receives = 0;
      const endpoints = await startProxy(t, {
        async "/v1/channels:receive"(answer, _, request) {
          const body = JSON.stringify({ ...JSON.parse(await text(request)), fresh_only: undefined });
          const response = await fetch(`http://${endpoint}${request.url}`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
          answer.writeHead(response.status).end(await response.text());
          receives++;
        },
      });
      const queue = connect(t, { endpoints }).queue(name);
      await queue.put(value);
      const worker = queue.work({ signal: stop.signal }, () => assert.fail());
      await until(() => receives >= 2);
      await delay(300);
      stop.abort();
      await worker;
      assert.equal(receives, 2);
    });
  }
});

test("only a LIMIT error saves the attempt", async (t) => {
  const limit = new RefusedError("5 of 5 waits", "LIMIT");
  const wrap = (cause) => new Error("the cluster is low on patience", { cause });
  const cycle = wrap();
  cycle.cause = cycle;
  const overLimit = [limit, wrap(wrap(limit)), new AggregateError([cycle, wrap(limit)]), new SuppressedError(cycle, limit)];
  const queue = connect(t).queue("limits");
  for (const error of [...overLimit, cycle, wrap({ reason: "LIMIT" }), wrap(new RefusedError("LIMIT", "FORBIDDEN"))]) {
    await queue.put(1);
    await (await queue.get()).nack(error);
    await assert.rejects(queue.process(() => Promise.reject(error)));
    assert.equal(await queue.process(({ attempt }) => attempt), overLimit.includes(error) ? 1 : 3);
  }
  await queue.put(1);
  await queue.process((job) => assert.rejects(job.nack({ permanent: true }), TypeError));
});

describe("a graceful stop", { concurrency: true, timeout: 120_000 }, () => {
  test("requeues the job of a callback that the close interrupts", async (t) => {
    const client = connect(t);
    await client.queue("closed").put(1);
    await assert.rejects(client.queue("closed").process((job) => (void client.close(), aborted(job.signal))), HoldLostError);
    assert.equal((await connect(t).queue("closed").get()).attempt, 1);
  });

  test("keeps the process alive until an aborted receive is withdrawn", async (t) => {
    let recovery;
    const giveBack = (answer, forward) => (performance.now() < (recovery ??= performance.now() + 3000) ? noLeader(answer) : forward());
    const endpoints = await startProxy(t, { "/v1/channels:giveback": giveBack });
    const { child, exit } = run(t, `import { Client } from "coordd";
      const stop = new AbortController();
      process.stdin.resume().on("end", () => stop.abort());
      await new Client({ endpoints: "${endpoints}", ttl: 600_000 }).queue("exits").get({ signal: stop.signal }).catch(() => {});`);
    await waiting("chan", "exits");
    child.stdin.end();
    assert.equal(await exit, 0);
    assert.deepEqual((await describeObject("chan", "exits")).waiters, []);
  });

  test("reports a receive that it cannot withdraw", async (t) => {
    const [endpoints, stop] = [await startProxy(t, { "/v1/channels:giveback": noLeader }), new AbortController()];
    const worker = connect(t, { endpoints }).queue("stuck").work({ signal: stop.signal }, unreachable);
    await waiting("chan", "stuck");
    stop.abort();
    const [[warning]] = await Promise.all([once(process, "warning"), worker]);
    assert.match(warning.message, /could not requeue a job or withdraw a receive/);
  });
});

test("a queue can be larger than the default", async (t) => {
  const client = connect(t);
  await client.queue("large", { capacity: 1_048_576 }).put(1);
  assert.deepEqual([(await describeObject("chan", "large")).limit, client.queue("default").capacity], ["1048576", 65_536]);
});
