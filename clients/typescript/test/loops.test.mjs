// Leaders, workers, watches and the shutdown (rules K13 to K15).

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ClientClosedError, HoldLostError } from "coordd";
import { aborted, events, shortTTL, startNode, unreachable, until } from "./cluster.mjs";

const node = await startNode();
const { connect, endpoint, revoke, startProxy, waiting } = node;
const next = async (iterator) => (await iterator.next()).value;
const failOnAbort = async ({ signal }) => Promise.reject(await aborted(signal));

async function queueOf(client, name, ...values) {
  const queue = client.queue(name);
  for (const value of values) await queue.put(value);
  return queue;
}

describe("loops", { concurrency: 4, timeout: 240_000 }, () => {
  test("a leader runs again after a loss, and an observer sees each change", async (t) => {
    const election = connect(t, { ttl: shortTTL }).election("again");
    const observer = election.observe();
    assert.equal(await next(observer), null);
    let terms = 0;
    const result = await election.run("me", async (leadership) => {
      if (++terms === 1) await revoke("election", "again").then(() => failOnAbort(leadership));
      await leadership.proclaim("ready");
      return terms;
    });
    assert.equal(result, 2);
    for (const value of ["me", undefined, "me", "ready", undefined]) assert.equal((await next(observer))?.value, value);
    await assert.rejects(election.run("me", () => assert.fail("broken")), /broken/);
  });

  test("a stop ends a candidate and an observer, and a leader leads until its function has ended", async (t) => {
    const election = connect(t).election("stop");
    const stop = new AbortController();
    const options = { signal: stop.signal };
    const result = await election.run("first", options, async ({ signal }) => {
      const observer = election.observe(options);
      assert.equal((await next(observer)).value, "first");
      const ends = [election.run("second", options, unreachable), observer.next()].map((end) => end.catch((reason) => reason));
      await waiting("election", "stop");
      stop.abort("stop");
      return [...(await Promise.all(ends)), await aborted(signal), (await election.leader()).value];
    });
    assert.deepEqual(result, ["stop", "stop", "stop", "first"]);
  });

  test("each loop outlasts an outage and a limit, and keeps its process alive", async (t) => {
    const error = { code: 8, status: "RESOURCE_EXHAUSTED", reason: "LIMIT" };
    const flaky = (tries = 0) => (answer, forward) => (++tries > 2 ? forward() : answer.writeHead(tries === 1 ? 503 : 429).end(JSON.stringify({ error })));
    const paths = ["elections:campaign", "channels:receive", "objects:watch", "maps:range"];
    const endpoints = await startProxy(t, Object.fromEntries(paths.map((path) => [`/v1/${path}`, flaky()])));
    await (await queueOf(connect(t), "outage", "job")).close();
    const { line, exit } = node.run(t, `import { Client } from "coordd";
      const client = new Client({ endpoints: "${endpoints}", outageLimit: 0 });
      console.log((await client.election("outage").observe().next()).value);
      console.log((await client.map("outage").watch().next()).value.type);
      await client.election("outage").run("me", () => console.log("leads"));
      await client.queue("outage").work((job) => console.log(job.value));`);
    assert.deepEqual([await line(), await line(), await line(), await line(), await exit], ["null", "synced", "leads", "job", 0]);
  });

  test("a watch continues after a silence, a cut and an error, and reads the map again after skipped changes", async (t) => {
    const map = connect(t).map("gaps");
    const line = (message) => `${JSON.stringify(message)}\n`;
    const streams = [
      (answer, first) => answer.write(first),
      (answer, first) => answer.end(`${first}{"resu`),
      (answer, first) => answer.end(first + line({ error: { code: 14, status: "UNAVAILABLE", reason: "NO_LEADER", repeat: true } })),
      (answer) => answer.write(line({ result: { skipped: "2", revision: "1" } })),
    ];
    const endpoints = await startProxy(t, {
      "/v1/objects:watch": (answer, forward, { url }) =>
        streams.length > 0 ? streams.shift()(answer, line({ result: { revision: url.split("after=")[1] } })) : forward(),
    });
    const watch = connect(t, { endpoints }).map("gaps").watch();
    const expect = async (...wanted) => {
      for (const event of wanted) assert.equal(Object.values(await next(watch)).join(" "), event);
    };
    await Promise.all([map.set("a", 1), map.set("b", 2)]);
    await expect("stored a 1", "stored b 2", "synced");
    await Promise.all([map.delete("a"), map.set("c", 3)]);
    await expect("deleted a 1", "stored c 3", "synced");
    await map.set("é", 4);
    await map.clear();
    await expect("stored é 4", "deleted b 2", "deleted c 3", "deleted é 4");
  });

  test("a worker runs a limited number of jobs, and repeats a failed and a lost one", async (t) => {
    const failures = events(t, "failed");
    const queue = await queueOf(connect(t, { ttl: shortTTL }), "jobs", "lost", "fails", "acks", "plain");
    await queue.close();
    const [seen, proceed] = [[], Promise.withResolvers()];
    const worker = queue.work({ concurrency: 2 }, async (job) => {
      seen.push(`${job.value} ${job.attempt}`);
      await proceed.promise;
      if (job.value === "lost" && job.attempt === 1) await failOnAbort(job);
      if (job.value === "fails" && job.attempt === 1) throw new Error("disk full");
      if (job.value === "acks") await job.ack();
    });
    await until(() => seen.length >= 2);
    await revoke("chan", "jobs");
    assert.equal(await queue.size(), 2);
    proceed.resolve();
    await worker;
    assert.deepEqual(seen.sort(), ["acks 1", "fails 1", "fails 2", "lost 1", "lost 2", "plain 1"]);
    assert(failures.some(({ object, error }) => object === 'queue "jobs"' && error.message === "disk full"));
  });

  test("a worker that only fails pauses, and lets other receivers go first", async (t) => {
    const client = connect(t);
    const queue = await queueOf(client, "broken", 1);
    await queue.setRetryPolicy({ maxAttempts: 4, deadLetter: "broken.dead" });
    const times = [];
    const ended = assert.rejects(queue.work(() => (times.push(performance.now()), assert.fail())), ClientClosedError);
    await client.queue("broken.dead").get();
    assert(times[3] - times[0] >= 100 + 200 + 400, String(times));
    await waiting("chan", "broken");
    const sound = queue.get();
    await waiting("chan", "broken", 2);
    await queue.put(2);
    assert.equal((await sound).attempt, 1);
    await Promise.all([client.close(), ended]);
  });

  test("a worker ends with a refusal", async (t) => {
    const { lease } = await node.api("sessions:open", { ttl: "240s" });
    await node.api("channels:send", { lease, request_id: "1", name: "refused", capacity: 2, codec: "raw" });
    await assert.rejects(connect(t).queue("refused", { capacity: 1 }).work(unreachable), { reason: "MISMATCH" });
  });

  test("a stopped worker acknowledges what succeeds, and requeues what fails after the grace period", async (t) => {
    const queue = await queueOf(connect(t), "grace", "slow", "quick", "untouched");
    const stop = new AbortController();
    await queue.work({ concurrency: 2, signal: stop.signal, grace: 50 }, async (job) => {
      if (job.value === "slow") await failOnAbort(job);
      const withinGrace = new Promise((resolve) => setTimeout(resolve, 5));
      stop.abort();
      await withinGrace;
      job.signal.throwIfAborted();
    });
    const left = [await queue.get(), await queue.get()];
    assert.deepEqual(left.map(({ value, attempt }) => `${value} ${attempt}`).sort(), ["slow 1", "untouched 1"]);
  });

  test("an element whose delivery crosses the stop costs no attempt", async (t) => {
    const queue = await queueOf(connect(t), "crossing", 1);
    const stop = new AbortController();
    const endpoints = await startProxy(t, { "/v1/channels:receive": (_, forward) => forward(endpoint, () => stop.abort()) });
    await connect(t, { endpoints }).queue("crossing").work({ signal: stop.signal }, unreachable);
    assert.equal((await queue.get()).attempt, 1);
  });

  for (const [method, end] of [["work", "shutdown"], ["work", "close"], ["process", "shutdown"]]) {
    test(`an element whose delivery to ${method} crosses the ${end} costs no attempt`, async (t) => {
      const queue = await queueOf(connect(t), `crossing/${method}/${end}`, 1);
      const endpoints = await startProxy(t, { "/v1/channels:receive": (_, forward) => forward(endpoint, () => client[end]()) });
      const client = connect(t, { endpoints });
      await client.queue(queue.name)[method](unreachable).catch((error) => assert(error instanceof ClientClosedError));
      assert.equal((await queue.get()).attempt, 1);
    });
  }

  test("a requeue that the close of the client interrupts costs no attempt", async (t) => {
    const client = connect(t);
    const job = await (await queueOf(client, "interrupted", 1)).get();
    await Promise.all([job.requeue(), client.close()]);
    assert.equal((await connect(t).queue("interrupted").get()).attempt, 1);
  });

  test("a shutdown keeps its process alive while a release gets no answer", async (t) => {
    const endpoints = await startProxy(t, { "/v1/locks:unlock": () => {} });
    const { line, exit } = node.run(t, `import { Client } from "coordd";
      const client = new Client({ endpoints: "${endpoints}", ttl: 600_000 });
      await client.locks.request("unanswered", () => {});
      console.log(await client.shutdown({ grace: 500 }));`);
    assert.deepEqual([await line(), await exit], ["false", 0]);
  });

  test("a shutdown refuses new work, and serves running work", async (t) => {
    const client = connect(t);
    const queue = await queueOf(client, "shutdown", 1, 2);
    const [started, proceed] = [Promise.withResolvers(), Promise.withResolvers()];
    const worker = queue.work(async () => {
      started.resolve();
      await proceed.promise;
      await client.locks.request("shutdown/job", () => {});
    });
    const [hold] = await Promise.all([client.locks.acquire("shutdown"), started.promise]);
    const waiter = client.locks.acquire("shutdown");
    const shutdown = client.shutdown({ grace: 600_000 });
    await assert.rejects(waiter, ClientClosedError);
    await assert.rejects(client.locks.acquire("shutdown/new"), ClientClosedError);
    await client.locks.request("shutdown/inner", { signal: hold.signal }, () => {});
    proceed.resolve();
    await Promise.all([hold.release(), worker]);
    assert.equal(await shutdown, true);
    assert.equal((await connect(t).queue("shutdown").get()).value, 2);
  });

  test("a shutdown requeues the deliveries that outlast its grace period", async (t) => {
    const client = connect(t);
    const queue = await queueOf(client, "late", 1, 2, 3);
    let running = 0;
    const endless = (job) => (running++, failOnAbort(job));
    await queue.get();
    const ends = [queue.work(endless), assert.rejects(queue.process(endless), HoldLostError)];
    await until(() => running === 2);
    assert.equal(await client.shutdown({ grace: 0 }), false);
    await Promise.all(ends);
    const other = connect(t).queue("late");
    for (let i = 0; i < 3; i++) assert.equal((await other.get()).attempt, 1);
  });
});
