// Routing to shards (rules K22 and K23). test/clients has a test with real workers.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ClientClosedError } from "coordd";
import { startNode, vectors } from "./cluster.mjs";

const { api, connect, startProxy } = await startNode();
const { keys, names } = vectors("shards");
const next = async (observer) => (await observer.next()).value.map((owner) => owner?.value ?? null);
const holder = (value, token, fields) => ({ session_id: "1", value, token: String(token), note: "one of 2 shards", ...fields });
const invalid = (answer) => answer.writeHead(400).end(JSON.stringify({ error: { code: 3, status: "INVALID_ARGUMENT", reason: "INVALID" } }));
const change = (type, name, value, token) => holder(value, token, { type: `CHANGE_TYPE_${type}`, name });

/** Owns a shard as a worker does, until the returned function is called. */
async function own(name, count, shard, value) {
  const { lease } = await api("sessions:open", { ttl: "240s" });
  await api("semaphores:acquire", { lease, request_id: "1", name, limit: count });
  await api("elections:campaign", { lease, request_id: "2", name: `${name}/${shard}`, value, note: `one of ${count} shards` });
  return () => api("sessions:close", { lease });
}

/** Returns a client that gets these pages as lists, and a function that sends a response to its first watch. */
async function script(t, ...pages) {
  const stream = Promise.withResolvers();
  const line = (fields) => `${JSON.stringify({ result: { revision: "1", ...fields } })}\n`;
  const endpoints = await startProxy(t, {
    "/v1/objects": (answer) => answer.end(JSON.stringify(pages.shift())),
    "/v1/objects:watch"(answer, _, { url }) {
      if (url.includes("after=")) invalid(answer);
      else answer.write(line());
      stream.resolve(answer);
    },
  });
  return { client: connect(t, { endpoints }), send: async (fields) => (await stream.promise).write(line(fields)), cut: async () => (await stream.promise).end() };
}

describe("shards", { concurrency: 4, timeout: 240_000 }, () => {
  test("keys and names have the shards of the vectors", async (t) => {
    for (const { key, n, shard } of keys) assert.equal(connect(t).shards("keys", n).of(key), shard, key);
    for (const { set, election, shard } of names) {
      const { client } = await script(t, { objects: [{ name: election, holder: holder("a", 1) }] });
      assert.equal((await next(client.shards(set, 1024).observe())).indexOf("a"), shard ?? -1, election);
    }
  });

  test("owner and observe follow the workers, until a stop or a close", async (t) => {
    const [client, stop, name] = [connect(t), new AbortController(), "é&x=?"];
    const shards = client.shards(name, 2);
    assert.equal(await shards.owner(0), null);
    const leave = await own(name, 2, 0, "a");
    const [observer, other] = [shards.observe({ signal: stop.signal }), shards.observe()];
    assert.deepEqual(await next(observer), ["a", null]);
    await own(name, 2, 1, "b");
    assert.deepEqual((await observer.next()).value.reverse(), [await shards.owner(1), await shards.owner(0)]);
    await leave();
    assert.deepEqual([await next(observer), await next(other)], [[null, "b"], [null, "b"]]);
    await Promise.all([assert.rejects(observer.next(), /stop/), stop.abort("stop")]);
    await Promise.all([assert.rejects(other.next(), ClientClosedError), client.close()]);
  });

  test("another count is a mismatch, also if the workers come later", async (t) => {
    const shards = connect(t).shards("count", 2);
    const mismatch = { reason: "MISMATCH", message: /requested 2 shards, but the set has 4/ };
    const early = shards.observe();
    assert.deepEqual(await next(early), [null, null]);
    await own("count", 4, 3, "a");
    await assert.rejects(early.next(), mismatch);
    await own("count", 4, 0, "b");
    await Promise.all([shards.owner(0), shards.owner(1), shards.observe().next()].map((result) => assert.rejects(result, mismatch)));
  });

  test("an observer ignores old and foreign changes, and lists again after skipped ones and a lost history", async (t) => {
    const { client, send, cut } = await script(
      t,
      { objects: [{ name: "s/0", holder: holder("delayed", 4, { delayed: "1s" }) }], next_page_token: "more" },
      { objects: [{ name: "s/1", holder: holder("a", 5) }] },
      { objects: [{ name: "s/1", holder: holder("listed", 9) }] },
      { objects: [{ name: "s/1", holder: holder("restored", 1) }] },
    );
    const observer = client.shards("s", 2).observe();
    assert.deepEqual(await next(observer), [null, "a"]);
    await send({ changes: [change("GRANTED", "s/0", "old", 2), change("ENDED", "s/1", "old", 3), change("GRANTED", "t/0", "foreign", 6)] });
    await send({ changes: [change("GRANTED", "s/0", "b", 7), change("DELAYED", "s/1", "a", 5), change("GRANTED", "s/2", "beyond", 8)] });
    assert.deepEqual(await next(observer), ["b", null]);
    await send({ skipped: "1" });
    assert.deepEqual(await next(observer), [null, "listed"]);
    await cut();
    assert.deepEqual(await next(observer), [null, "restored"]);
  });

  test("wrong arguments", async (t) => {
    const client = connect(t);
    for (const count of [0, 1.5, 1025]) assert.throws(() => client.shards("a", count), RangeError);
    assert.throws(() => client.shards("a".repeat(254), 11), RangeError);
    assert.throws(() => client.shards("a"), TypeError);
    for (const key of [42, "\ud800"]) assert.throws(() => client.shards("a", 2).of(key), TypeError);
    for (const shard of [-1, 0.5, 2]) await assert.rejects(client.shards("a", 2).owner(shard), RangeError);
  });
});
