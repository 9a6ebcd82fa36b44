// Queued calls that share requests (rule K33).

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { OutcomeUnknownError, QueueClosedError, UnavailableError } from "coordd";
import { domException, refusal, startNode, until, upTo } from "./cluster.mjs";

const { connect, describe: describeObject, record, waiting } = await startNode();

async function drain(queue) {
  await queue.close();
  const values = [];
  await queue.work(({ value }) => values.push(value));
  return values;
}

/** Returns a hook for `record` that holds back the first response that matches, until `proceed` is called. */
function holdBack(matches) {
  const [reached, proceed] = [Promise.withResolvers(), Promise.withResolvers()];
  const hook = (request) => (matches(request) ? request.forward().then((reply) => (reached.resolve(), proceed.promise.then(() => reply))) : undefined);
  return { hook, reached: reached.promise, proceed: proceed.resolve };
}

const isSendAll = ({ path }) => path === "channels:sendall";
const sizes = (requests) => requests.filter(({ path }) => path.startsWith("channels:send")).map(({ body }) => body.elements?.length ?? 1);

describe("queued puts", { concurrency: 4, timeout: 120_000 }, () => {
  test("share requests of limited size, in order, without the invalid ones", async (t) => {
    const { client, requests } = await record(t);
    const queue = client.queue("order");
    await Promise.all([...upTo(1100).map((i) => queue.put(i)), assert.rejects(queue.put(NaN), TypeError), queue.put(1100)]);
    await Promise.all(upTo(6).map(() => client.queue("large").put("x".repeat(60_000))));
    assert.deepEqual(sizes(requests), [1, 1024, 76, 1, 3, 2]);
    assert.deepEqual(await drain(queue), upTo(1101));
  });

  test("merge only with neighbours that have the same settings", async (t) => {
    const { client, requests } = await record(t);
    const put = (delay, capacity) => client.queue("settings", { capacity }).put(1, { delay });
    await Promise.all([put(), put(), put(), put(5), put(5), put(), assert.rejects(put(0, 7), { reason: "MISMATCH" }), put()]);
    assert.deepEqual(sizes(requests), [1, 2, 2, 1, 1, 1]);
  });

  test("stay queued if they do not fit, and are then sent in small groups", async (t) => {
    const { client, requests } = await record(t);
    const [queue, sent] = [client.queue("full", { capacity: 3 }), []];
    const puts = Promise.all(upTo(40).map((i) => queue.put(i).then(() => sent.push(i))));
    await waiting("chan", "full");
    await assert.rejects(queue.put("late", { timeout: 10 }), domException("TimeoutError"));
    assert.deepEqual(sent, [0, 1, 2]);
    const other = connect(t).queue("full", { capacity: 3 });
    for (const i of upTo(40)) assert.equal(await other.process(({ value }) => value), i);
    await puts;
    assert(sizes(requests).slice(2).every((size) => size <= 6));
  });

  for (const [who, index] of [["first", 1], ["last", 3]]) {
    test(`are not affected if the ${who} one is aborted in flight`, async (t) => {
      const [held, stop] = [holdBack(isSendAll), new AbortController()];
      const queue = (await record(t, held.hook)).client.queue(`aborted/${who}`);
      const puts = upTo(4).map((i) => queue.put(i, { signal: i === index ? stop.signal : undefined }));
      await held.reached;
      const unsent = queue.put("unsent", { signal: stop.signal });
      stop.abort();
      await Promise.all([assert.rejects(puts.splice(index, 1)[0], OutcomeUnknownError), assert.rejects(unsent, domException("AbortError"))]);
      held.proceed();
      await Promise.all(puts);
      assert.deepEqual(await drain(queue), upTo(4));
    });
  }

  test("are not sent again after a timeout in flight", async (t) => {
    const held = holdBack(isSendAll);
    const queue = (await record(t, held.hook)).client.queue("timeout");
    await queue.put(0);
    const puts = [queue.put(1), queue.put(2), queue.put(3, { timeout: 1000 })];
    const reached = await Promise.race([held.reached.then(() => true), puts[2]]); // a stall can end the timeout first
    if (reached) await assert.rejects(connect(t).queue("timeout/clock").get({ timeout: 1100 }));
    held.proceed();
    await Promise.all(puts);
    assert.deepEqual((await drain(queue)).sort(), upTo(4));
  });

  test("do not hold up later ones once all are aborted", async (t) => {
    const [held, stop] = [holdBack(isSendAll), new AbortController()];
    const queue = (await record(t, held.hook)).client.queue("abandoned");
    const puts = Promise.allSettled(upTo(3).map((i) => queue.put(i, stop)));
    await held.reached;
    stop.abort();
    await queue.put(3);
    assert.deepEqual((await puts).map(({ reason }) => reason?.name), [undefined, "OutcomeUnknownError", "OutcomeUnknownError"]);
  });

  test("are sent once although a response is lost", async (t) => {
    let lost = 0;
    const { client } = await record(t, (request) => (isSendAll(request) && lost++ === 0 ? request.forward().then(() => [503, {}]) : undefined));
    await Promise.all(upTo(5).map((i) => client.queue("retried").put(i)));
    assert.deepEqual(await drain(client.queue("retried")), upTo(5));
  });

  test("all report an unknown outcome, unlike those behind them", async (t) => {
    const { client } = await record(t, (request) => (isSendAll(request) ? [503, {}] : undefined), { outageLimit: 0 });
    const results = await Promise.allSettled([0, 0, 0, 0, 5].map((delay) => client.queue("unknown").put(1, { delay })));
    assert.deepEqual(results.map(({ reason }) => reason?.constructor), [undefined, ...Array(3).fill(OutcomeUnknownError), UnavailableError]);
  });

  test("each get their own refusal", async (t) => {
    const queue = connect(t).queue("closed");
    await queue.close();
    await Promise.all(upTo(5).map((i) => assert.rejects(queue.put(i), QueueClosedError)));
    const { client } = await record(t, (request) => (isSendAll(request) ? refusal("LIMIT") : undefined));
    await Promise.all(upTo(5).map((i) => client.queue("quota").put(i)));
    assert.deepEqual(await drain(client.queue("quota")), upTo(5));
  });
});

describe("queued limiter calls", { concurrency: true, timeout: 120_000 }, () => {
  const takes = (requests) => requests.filter(({ path }) => path === "limiters:take").map(({ body }) => (body.try ? `try ${body.count}` : body.count));

  test("take exactly their tokens in one call", async (t) => {
    const { client, requests } = await record(t);
    const limiter = client.limiter("exact", { rate: 1e-4, burst: 11 });
    await Promise.all([1, 2, 3, 4].map((tokens) => limiter.acquire({ tokens })));
    assert.deepEqual(takes(requests), [1, "try 9"]);
    assert.deepEqual([await limiter.tryAcquire(), await limiter.tryAcquire()], [true, false]);
  });

  test("wait one at a time after BUSY", async (t) => {
    const [{ client, requests }, stop, served] = [await record(t), new AbortController(), []];
    const limiter = client.limiter("busy", { rate: 1e-4, burst: 4 });
    const calls = Promise.allSettled([2, 2, 1, 1].map((tokens, i) => limiter.acquire({ tokens, signal: stop.signal }).then(() => served.push(i))));
    await waiting("limiter", "busy");
    stop.abort();
    await calls;
    assert.deepEqual([served, takes(requests)], [[0, 1], [2, "try 4", 2, "try 2", 1]]);
  });

  test("rarely try to merge while that fails", async (t) => {
    const { client, requests } = await record(t, ({ body }) => (body.try ? refusal("BUSY") : undefined));
    await Promise.all(upTo(64).map(() => client.limiter("slow", { rate: 1e6, burst: 100 }).acquire()));
    assert.equal(takes(requests).length, 64 + 6);
  });
});

describe("queued semaphore calls", { concurrency: true, timeout: 120_000 }, () => {
  const isTry = ({ path, body }) => path === "semaphores:acquire" && body.try;

  test("get no more than the limit, in order", async (t) => {
    const [{ client, requests }, permits] = [await record(t), []];
    const calls = upTo(12).map((i) => client.semaphore("limit", 10).acquire().then((permit) => permits.push([i, permit])));
    await waiting("semaphore", "limit");
    assert.equal(new Set(permits.map(([, { slot }]) => slot)).size, 10);
    assert.equal(requests.filter(isTry).length, 2 + 4 + 5);
    await Promise.all([...permits.map(([, permit]) => permit.release()), ...calls]);
    assert.deepEqual(permits.map(([i]) => i), upTo(12));
  });

  test("start together after a wave that has merged", async (t) => {
    const { client, requests } = await record(t);
    const wave = async () => Promise.all((await Promise.all(upTo(7).map(() => client.semaphore("waves", 7).acquire()))).map((permit) => permit.release()));
    await wave();
    requests.length = 0;
    await wave();
    assert.equal(requests.filter(isTry).length, 7);
  });

  test("give a permit to the first caller, whichever request got it", async (t) => {
    let tries = 0;
    const [{ client }, order] = [await record(t, (request) => (isTry(request) && tries++ === 0 ? refusal("BUSY") : undefined)), []];
    await Promise.all(upTo(3).map((i) => client.semaphore("first", 3).request(() => order.push(i))));
    assert.deepEqual(order, upTo(3));
  });

  test("release the permit of a caller that has given up", async (t) => {
    const [held, stop] = [holdBack(isTry), new AbortController()];
    const semaphore = (await record(t, held.hook, { ttl: 600_000 })).client.semaphore("aborted", 3);
    const calls = [semaphore.acquire(), semaphore.acquire(stop), semaphore.acquire()];
    await held.reached;
    stop.abort();
    await assert.rejects(calls[1], domException("AbortError"));
    held.proceed();
    await calls[2];
    await until(async () => (await describeObject("semaphore", "aborted")).holders.length === 2);
  });

  test("stop merging at a session quota, without failing", async (t) => {
    let opened = 0;
    const { client, requests } = await record(t, ({ path }) => (path === "sessions:open" && ++opened === 2 ? refusal("LIMIT") : undefined));
    await Promise.all(upTo(20).map(() => client.semaphore("quota", 20).acquire()));
    assert(requests.filter(isTry).length <= 2);
  });
});
