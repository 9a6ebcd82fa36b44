// Workers that receive jobs in batches (rule K34). prefetch-faults.test.mjs has losses, outages and crashes.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { ClientClosedError, RefusedError } from "coordd";
import { BatchMemory } from "../dist/batch-memory.js";
import { Prefetcher } from "../dist/prefetcher.js";
import { batchOf, midBatch, spin } from "./batches.mjs";
import { aborted, events, refusal, startNode, until, upTo } from "./cluster.mjs";

const { connect, describe: describeObject, fill, leftIn, record } = await startNode();
const JOBS = 300;
const prefetches = (requests) => requests.filter(({ body }) => body.prefetch);

test("no job can both start and be requeued", () => {
  const program = BatchMemory.forJobs(4);
  const thread = new BatchMemory(program.buffer);
  assert.deepEqual([program.start(0), program.start(1), program.start(2), thread.close(), program.start(3)], [true, true, true, 3, false]);
  assert.deepEqual([program.finish(2), program.finish(0), thread.collect(), program.finish(1), thread.collect(), thread.collect()], [true, false, [2, 0], true, [1], []]);
});

describe("the window", () => {
  /** Returns the sizes of the first requests of a worker whose batches arrive at once. */
  async function requestsOf({ concurrency = 1, durations = [0.001], backlog = 8, element = "MQ==", ends = true, recallAfter, transferTime = 1 }) {
    const counts = [];
    const calls = { pool: { take: async () => ({}) }, extraSessions: { admit: () => new AbortController().signal } };
    const prefetcher = new Prefetcher(calls, concurrency, (_, waiting) => {
      counts.push(waiting);
      const received = { batch: Array(waiting).fill(element), backlog: 1 };
      return { waiting, received, transferTime, running: 0, ended: new Promise((resolve) => ends && resolve()), recall() {}, start() { return this.waiting--; } };
    });
    durations.forEach((ms) => prefetcher.finished(ms));
    prefetcher.delivered(backlog, element.length);
    for (let started = 0; counts.length < 10; await prefetcher.pending) {
      const job = prefetcher.next();
      if (!job && !prefetcher.pending) break;
      if (job && ++started % recallAfter === 0) await prefetcher.recall().then(() => prefetcher.delivered(backlog, element.length));
    }
    await prefetcher.recall();
    return counts;
  }

  for (const [when, settings, counts] of [
    ["doubles up to 1,024 jobs", {}, [16, 24, 48, 96, 192, 384, 768, 512, 512, 512]],
    ["starts at the concurrency", { concurrency: 600 }, [600, 724, ...Array(8).fill(512)]],
    ["shrinks to half of the jobs between two recalls", { concurrency: 600, recallAfter: 100 }, [600, 50, 75, 150, 50, 75, 150, 50, 75, 150]],
    ["holds 10 ms of work per slot", { concurrency: 2, durations: [2] }, [10, ...Array(9).fill(5)]],
    ["holds 1 MiB", { element: "x".repeat(80_000) }, [2, 16, ...Array(8).fill(9)]],
    ["holds 128 KiB on a slow network", { element: "x".repeat(80_000), transferTime: 1000 }, [2, ...Array(9).fill(1)]],
    ["survives one slow job", { durations: [0, 10_000] }, [4, ...Array(9).fill(2)]],
    ["stays empty for slow jobs", { durations: [10] }, []],
    ["stays empty until a job has finished", { durations: [] }, []],
    ["stays empty for a small backlog", { backlog: 7 }, []],
    ["stops growing while acknowledgements are missing", { concurrency: 2, durations: [2], ends: false }, [10, ...Array(7).fill(5)]],
  ]) {
    test(when, async () => assert.deepEqual(await requestsOf(settings), counts));
  }
});

describe("a worker", { timeout: 120_000 }, () => {
  for (const concurrency of [1, 8]) {
    test(`with ${concurrency} slots runs each job once and in order, in few requests`, async (t) => {
      const [{ client, requests }, jobs] = [await record(t), []];
      await (await fill(client, `order/${concurrency}`, 2000)).work({ concurrency }, (job) => void jobs.push(job));
      assert.deepEqual(jobs.map(({ value }) => value), upTo(2000));
      assert(jobs.every((job, i) => job.attempt === 1 && job.token > (jobs[i - 1]?.token ?? 0n) && job.signal.aborted && !job.lost));
      assert(requests.length < 1000, `${requests.length} requests`);
    });
  }

  test("keeps to its concurrency, and adopts the capacity", async (t) => {
    events(t, "failed");
    const client = connect(t);
    await fill(client, "capacity", JOBS);
    let [running, most, prefetched] = [0, 0, 0];
    await client.queue("capacity", { capacity: 7 }).work({ concurrency: 4 }, async (job) => {
      most = Math.max(most, ++running);
      if (batchOf(job)) prefetched++;
      await new Promise(setImmediate);
      running--;
    });
    assert(most <= 4 && prefetched > 0);
  });

  for (const [when, options, callback] of [["prefetch is false", { prefetch: false }, () => {}], ["its jobs are slow", {}, () => delay(15)]]) {
    test(`does not prefetch if ${when}`, async (t) => {
      const { client, requests } = await record(t);
      await (await fill(client, when, 20)).work(options, callback);
      assert.deepEqual(prefetches(requests), []);
      await assert.rejects(client.queue(when).work({ prefetch: 100 }, callback), TypeError);
    });
  }

  test("lets the event loop run between short jobs", async (t) => {
    let [inRow, most] = [0, 0];
    await (await fill(connect(t), "turns", JOBS)).work(() => {
      if (inRow++ === 0) setImmediate(() => (inRow = 0));
      most = Math.max(most, inRow);
      spin(0.2);
    });
    assert(most <= 8, `${most} jobs in a row`);
  });

  test("requeues the jobs that wait behind a slow one", async (t) => {
    const [queue, stop, seen] = [await fill(connect(t), "slow", JOBS), new AbortController(), []];
    const slow = async ({ value }) => {
      await until(async () => (await describeObject("chan", "slow")).unacknowledged === "1");
      seen.push(value, ...(await leftIn("slow")));
      stop.abort();
    };
    await queue.work(stop, midBatch(slow, ({ value }) => seen.push(value)));
    assert.deepEqual(seen, upTo(JOBS));
  });

  test("lets a job count the waiting jobs exactly", async (t) => {
    const [queue, wrong] = [await fill(connect(t), "counted", JOBS), []];
    let left = JOBS;
    await queue.work(async () => {
      const size = --left % 50 === 0 ? await queue.size() : left;
      if (size !== left) wrong.push({ size, left });
    });
    assert.deepEqual(wrong, []);
  });

  test("has its prefetched jobs counted as waiting by other clients", async (t) => {
    const [queue, other] = [await fill(connect(t), "watched", JOBS), connect(t).queue("watched")];
    let [left, seen] = [JOBS];
    await other.size();
    await queue.work(midBatch(async () => (seen = { left: --left, size: await other.size() }), () => left--));
    assert(seen.size > seen.left, JSON.stringify(seen));
  });

  test("lets a job receive the next element", async (t) => {
    const [queue, seen] = [await fill(connect(t), "paired", JOBS), []];
    const see = ({ value }) => seen.push(value);
    await queue.work(midBatch((job) => (see(job), queue.process(see)), see));
    assert.deepEqual(seen, upTo(JOBS));
  });

  test("leaves the room of its finished jobs to a put", async (t) => {
    const [queue, stop, errors] = [connect(t).queue("refilled", { capacity: JOBS }), new AbortController(), []];
    await queue.sendAll(upTo(JOBS));
    let room = -1;
    const refill = async () => {
      for (room++; room > 0; room--) await queue.put(-1, { timeout: 0 }).catch((error) => errors.push(error));
      stop.abort();
    };
    await queue.work(stop, midBatch(refill, () => room++));
    assert.deepEqual(errors, []);
  });

  test("leaves its sessions to jobs that need them", async (t) => {
    let [full, later] = [false, undefined];
    const failures = events(t, "failed");
    const { client } = await record(t, ({ path }) => (path === "sessions:open" && full ? ((full = false), refusal("LIMIT")) : undefined));
    const lockMany = async () => {
      full = true;
      await Promise.all(upTo(20).map((i) => client.locks.acquire(`quota/${i}`)));
      later = [];
    };
    await (await fill(client, "quota", 60)).work(midBatch(lockMany, (job) => later?.push(job)));
    assert.deepEqual([failures, later.filter(batchOf)], [[], []]);
  });

  test("treats an element that it cannot decode as one failed attempt", async (t) => {
    const [failures, client, seen] = [events(t, "failed"), connect(t), []];
    const queue = client.queue("undecodable");
    await queue.setRetryPolicy({ maxAttempts: 2, deadLetter: "undecodable.dead" });
    await queue.sendAll(upTo(JOBS).map((i) => (i % 100 === 99 ? JSON.rawJSON("9007199254740993") : i)));
    await queue.close();
    await queue.work({ maxWorkerBackoff: 0 }, ({ value, attempt }) => seen.push(attempt === 1 && value));
    assert.deepEqual([seen, failures.length, await client.queue("undecodable.dead").size()], [upTo(JOBS).filter((i) => i % 100 !== 99), 6, 3]);
  });
});

describe("a prefetched job", { timeout: 120_000 }, () => {
  for (const [ending, end, attempts, dead = 0] of [
    ["throws", () => assert.fail("broken"), [2]],
    ["fails at a limit", () => Promise.reject(new RefusedError("full", "LIMIT")), [1]],
    ["calls nack", (job) => job.nack("broken"), [2]],
    ["calls nack without waiting", (job) => void job.nack("broken"), [2]],
    ["calls ack without waiting", (job) => void job.ack(), []],
    ["calls ack twice", (job) => Promise.allSettled([job.ack(), job.ack()]), []],
    ["is released", (job) => job.release(), [2]],
    ["is requeued", (job) => job.requeue(), [1]],
    ["is rejected", (job) => job.nack("invalid", { permanent: true }), [], 1],
    ["acknowledges itself and then throws", (job) => job.ack().then(() => assert.fail("late")), []],
  ]) {
    test(`that ${ending} affects no other job`, async (t) => {
      const failures = events(t, "failed");
      const [{ client, requests }, runs] = [await record(t), []];
      await client.queue(ending).setRetryPolicy({ maxAttempts: 5, deadLetter: `${ending}.dead` });
      let chosen;
      await (await fill(client, ending, JOBS)).work(midBatch((job) => ((chosen = job.value), end(job)), (job) => runs.push(job)));
      assert.deepEqual(runs.filter(({ value }) => value === chosen).map(({ attempt }) => attempt), attempts);
      assert.deepEqual(runs.filter(({ value }) => value !== chosen).map(({ value, attempt }) => attempt === 1 && value), upTo(JOBS).toSpliced(chosen, 1));
      assert.equal(await client.queue(`${ending}.dead`).size(), dead);
      assert.equal(failures.length, /throws|fails/.test(ending) ? 1 : 0);
      const failure = requests.findIndex(({ path, body }) => path === "channels:nack" && !body.unused && !body.permanent);
      if (failure < 0) return;
      const { lease, delivery } = requests[failure].body;
      assert(requests.slice(0, failure).some(({ body }) => body.unused && body.delivery === delivery && body.lease.session_id === lease.session_id));
    });
  }

  test("returns from ack only once that is committed", async (t) => {
    const committed = new Set();
    const note = async ({ body, forward }) => forward().finally(() => body.indexes?.forEach((i) => committed.add(`${body.lease.session_id}/${body.delivery}/${i}`)));
    const { client } = await record(t, (request) => (request.path === "channels:acknowledge" ? note(request) : undefined));
    let [acknowledged, early] = [0, 0];
    await (await fill(client, "explicit", JOBS)).work({ concurrency: 8 }, async (job) => {
      if (!batchOf(job) || job.value % 10 !== 0) return;
      const index = batchOf(job).received.batch.indexOf(btoa(job.value));
      await job.ack();
      acknowledged++;
      if (![...committed].some((key) => key.startsWith(`${batchOf(job).session.id}/`) && key.endsWith(`/${index}`))) early++;
    });
    assert(acknowledged > 0 && early === 0);
  });

  test("starts a backoff, in which nothing is prefetched", async (t) => {
    events(t, "failed");
    const [stop, later] = [new AbortController(), []];
    let broken = false;
    const fail = (job) => {
      if (broken && later.push(job) === 20) stop.abort();
      assert(!broken);
    };
    await (await fill(connect(t), "backoff", JOBS)).work({ concurrency: 8, signal: stop.signal }, midBatch(() => ((broken = true), assert.fail()), fail));
    assert.deepEqual(later.filter(batchOf), []);
  });
});

describe("a stop in the middle of a batch", { timeout: 120_000 }, () => {
  const stopEarly = (job) => aborted(job.signal);
  for (const [how, act, finished] of [
    ["a signal", ({ stop }) => stop.abort(), true],
    ["a signal, which the job outlasts", ({ stop, job }) => (stop.abort(), stopEarly(job)), false],
    ["a signal, which makes the job fail", ({ stop }) => (stop.abort(), assert.fail()), false],
    ["a shutdown", ({ client, ends }) => void ends.push(client.shutdown()), true],
    ["a shutdown, which the job outlasts", ({ client, job, ends }) => (ends.push(client.shutdown({ grace: 0 })), stopEarly(job)), false],
    ["a shutdown, which the job ignores", ({ client }) => client.shutdown({ grace: 0 }), false],
    ["a close", ({ client, job, ends }) => (ends.push(client.close()), stopEarly(job)), false],
  ]) {
    test(`by ${how} costs no attempt and repeats no finished job`, async (t) => {
      events(t, "failed");
      const [client, stop, seen, ends] = [connect(t, { ttl: 600_000 }), new AbortController(), [], []];
      const callback = midBatch((job) => (finished && seen.push(job.value), act({ client, stop, job, ends })), ({ value }) => seen.push(value));
      const worker = (await fill(client, how, JOBS)).work({ signal: stop.signal, grace: how.includes("outlasts") ? 0 : 60_000 }, callback);
      await (how === "a close" ? assert.rejects(worker, ClientClosedError) : worker);
      await Promise.all(ends);
      assert(seen.length < JOBS);
      assert.deepEqual([...seen, ...(await leftIn(how))], upTo(JOBS));
    });
  }
});
