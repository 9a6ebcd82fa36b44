// Batches under losses, outages, blocked event loops and crashes (rule K34).

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { HoldLostError, OutcomeUnknownError } from "coordd";
import { batchOf, midBatch } from "./batches.mjs";
import { aborted, events, refusal, shortTTL, startNode, until, upTo } from "./cluster.mjs";

const { api, connect, describe: describeObject, fill, leftIn, record, run } = await startNode();
const JOBS = 300;
const noLeader = [503, {}];
const isAck = ({ path, body }) => path === "channels:acknowledge" && body.indexes;
const isRequeue = ({ path, body }) => path === "channels:nack" && body.unused;
const unacknowledged = (name, count) => until(async () => Number((await describeObject("chan", name)).unacknowledged) === count);

const prelude = `
  import { Client } from "coordd";
  import { batchOf, midBatch } from "./test/batches.mjs";
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);`;

describe("a job that blocks the event loop", { timeout: 120_000 }, () => {
  for (const concurrency of [1, 8]) {
    test(`holds back no other job of a worker with ${concurrency} slots`, async (t) => {
      const name = `blocked/${concurrency}`;
      await fill(connect(t), name, JOBS);
      const { line } = run(t, `${prelude}
        await new Client({ ttl: 600_000 }).queue("${name}").work({ concurrency: ${concurrency} }, midBatch(({ value }) => (console.log(String(value)), block())));`);
      const blocked = Number(await line());
      await unacknowledged(name, 1);
      assert.deepEqual(await leftIn(name), upTo(JOBS).slice(blocked + 1));
    });
  }

  test("does not hold back a batch that arrives meanwhile", async (t) => {
    let granted = 0;
    const { endpoints } = await record(t, ({ body, forward }) => body.prefetch && delay(20).then(forward).finally(() => granted++));
    await fill(connect(t), "unread", JOBS);
    const { line } = run(t, `${prelude}
      import { Session } from "./dist/session.js";
      let [requested, arrived] = [0, 0];
      const { ask } = Session.prototype;
      Session.prototype.ask = function (order) {
        return order.type === "prefetch" ? (requested++, ask.call(this, order).finally(() => arrived++)) : ask.call(this, order);
      };
      await new Client({ endpoints: "${endpoints}", ttl: 600_000 }).queue("unread").work(({ value }) => {
        if (requested > arrived) console.log(JSON.stringify([value, requested])), block();
      });`);
    const [value, requested] = JSON.parse(await line());
    await until(() => granted >= requested);
    await unacknowledged("unread", 1);
    assert.deepEqual(await leftIn("unread"), upTo(JOBS).slice(value + 1));
  });
});

describe("a batch", { timeout: 120_000 }, () => {
  test("that is revoked stops its running job, and starts no other", async (t) => {
    const [lost, seen] = [events(t, "lost"), new Set()];
    events(t, "failed");
    let revoked, reason;
    const revoke = async (job) => {
      revoked = batchOf(job);
      await api("sessions:revoke", { session_id: revoked.session.id });
      reason = await aborted(job.signal);
    };
    const note = (job) => seen.add(revoked && batchOf(job) === revoked ? "revoked" : job.value);
    await (await fill(connect(t, { ttl: shortTTL }), "revoked", JOBS)).work(midBatch(revoke, note));
    assert(reason instanceof HoldLostError && reason.revoked);
    assert.deepEqual([seen, lost.length], [new Set(upTo(JOBS)), 1]);
  });

  test("starts no job once its lease has expired", async (t) => {
    events(t, "lost");
    events(t, "failed");
    const seen = new Set();
    let expired;
    const expire = (job) => job.ack().then(() => (expired = batchOf(job)).session.deadline.lose("expired"), seen.add(job.value));
    await (await fill(connect(t), "expired", JOBS)).work(midBatch(expire, (job) => seen.add(expired && batchOf(job) === expired ? "expired" : job.value)));
    assert.deepEqual(seen, new Set(upTo(JOBS)));
  });

  test("is renewed for its running job while the requeue of the others fails", async (t) => {
    const { client } = await record(t, (request) => (isRequeue(request) && outage ? noLeader : undefined), { ttl: shortTTL });
    const seen = [];
    let outage, warning;
    const outlast = async (job) => {
      outage = true;
      [[warning]] = await Promise.all([once(process, "warning"), delay(shortTTL)]);
      outage = false;
      seen.push(!job.lost && job.value);
    };
    await (await fill(client, "renewed", JOBS)).work(midBatch(outlast, ({ value, attempt }) => seen.push(attempt === 1 && value)));
    assert.match(warning.message, /could not requeue a job/);
    assert.deepEqual(seen.sort((a, b) => a - b), upTo(JOBS));
  });

  test("is requeued through a failover before the worker returns", async (t) => {
    const [stop, seen] = [new AbortController(), []];
    let failures = 0;
    const { client } = await record(t, (request) => (isRequeue(request) && stop.signal.aborted && failures++ < 4 ? noLeader : undefined), { outageLimit: 0, ttl: 600_000 });
    const note = ({ value }) => seen.push(value);
    await (await fill(client, "failover", JOBS)).work(stop, midBatch((job) => (note(job), stop.abort()), note));
    assert.deepEqual([...seen, ...(await leftIn("failover"))], upTo(JOBS));
  });

  for (const [fault, reply] of [["refused", () => refusal("FORBIDDEN")], ["granted without a response", ({ forward }) => forward().then(() => noLeader)]]) {
    test(`that is ${fault} changes neither the order nor the attempts`, async (t) => {
      const [failures, seen] = [events(t, "failed"), []];
      const { client, requests } = await record(t, (request) => (request.body.prefetch ? reply(request) : undefined), { outageLimit: 0, ttl: 600_000 });
      await (await fill(client, fault, 40)).work(({ value, attempt }) => seen.push(attempt === 1 && value));
      assert.deepEqual([seen, failures, requests.some(({ body }) => body.prefetch)], [upTo(40), [], true]);
    });
  }

  test("whose response never arrives is given back when the worker stops", async (t) => {
    const [stop, seen] = [new AbortController(), []];
    const silence = ({ forward }) => forward().then(() => (stop.abort(), new Promise(() => {})));
    const { client } = await record(t, (request) => (request.body.prefetch ? silence(request) : undefined), { ttl: 600_000 });
    await (await fill(client, "silent", JOBS)).work(stop, ({ value }) => seen.push(value));
    assert.deepEqual([...seen, ...(await leftIn("silent"))], upTo(JOBS));
  });

  for (const [fault, reply] of [["refused", refusal("FORBIDDEN")], ["lost", noLeader], ["too late", refusal("NOT_FOUND")]]) {
    test(`whose acknowledgement is ${fault} reports that, and runs those jobs again`, async (t) => {
      const [failures, seen] = [events(t, "failed"), []];
      events(t, "lost");
      let dropped;
      const hook = (request) => (isAck(request) && !dropped ? ((dropped = request.body.indexes.length), reply) : undefined);
      const { client } = await record(t, hook, { outageLimit: 0, ttl: 600_000 });
      await (await fill(client, `ack/${fault}`, JOBS)).work(({ value }) => seen.push(value));
      assert.deepEqual(new Set(seen), new Set(upTo(JOBS)));
      assert(seen.length >= JOBS + dropped && failures.some(({ reason }) => reason.includes("may run again")));
    });
  }

  test("loses only the job whose own call has an unknown outcome", async (t) => {
    events(t, "lost");
    const { client } = await record(t, ({ body }) => (body.reason === "dropped" ? noLeader : undefined), { outageLimit: 0, ttl: 600_000 });
    const seen = [];
    let neighbour, outcome;
    await (await fill(client, "unknown", JOBS)).work({ concurrency: 2 }, async (job) => {
      const [earlier, ended] = [neighbour, Promise.withResolvers()];
      neighbour = undefined;
      if (earlier && batchOf(job) === batchOf(earlier.job)) {
        const error = await job.nack("dropped").catch((error) => error);
        outcome = [error.constructor, job.lost, earlier.job.lost];
      } else {
        seen.push(job.value);
      }
      if (earlier) return earlier.end();
      if (outcome || !(batchOf(job)?.waiting > 0)) return;
      neighbour = { job, end: ended.resolve };
      await ended.promise;
    });
    assert.deepEqual([outcome, seen.sort((a, b) => a - b)], [[OutcomeUnknownError, true, false], upTo(JOBS)]);
  });
});

test("a job that kills its workers becomes a dead letter, and takes no neighbour with it", { timeout: 120_000 }, async (t) => {
  const client = connect(t);
  await client.queue("killer").setRetryPolicy({ maxAttempts: 2, deadLetter: "killer.dead" });
  await fill(client, "killer", JOBS);
  const runs = [];
  for (let code = null; code === null; ) {
    const { line, exit } = run(t, `${prelude}
      await new Client({ ttl: 600_000 }).queue("killer").work(({ value, attempt }) => {
        console.log(value + " " + attempt);
        if (value === 150) process.kill(process.pid, "SIGKILL");
      });`);
    for (let text; (text = await line()); ) runs.push(text);
    code = await exit;
    // This has the effect of the leases' expiry, without the wait.
    for (const { session_id } of (await describeObject("chan", "killer")).holders) await api("sessions:revoke", { session_id, now: true });
    await unacknowledged("killer", 0);
  }
  assert.deepEqual(new Set(runs), new Set([...upTo(JOBS).map((i) => `${i} 1`), "150 2"]));
  assert.deepEqual([await client.queue("killer.dead").size(), await client.queue("killer.dead").process(({ value }) => value)], [1, 150]);
});
