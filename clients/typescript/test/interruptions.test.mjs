// Faults that concern only this client's API. test/clients in the repository has those that all clients share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { OutcomeUnknownError } from "coordd";
import { startNode, unreachable, until } from "./cluster.mjs";

const { connect, api, startProxy } = await startNode();

test("a steal without the right to revoke is refused, leaves the queue, and spares the holder", async (t) => {
  const error = { code: 7, status: "PERMISSION_DENIED", reason: "FORBIDDEN", message: "no rule allows admin" };
  const refuse = (answer) => answer.writeHead(403).end(JSON.stringify({ error }));
  const endpoints = await startProxy(t, { "/v1/holds:revoke": refuse });
  const hold = await connect(t).locks.acquire("forbidden");
  const { locks } = connect(t, { endpoints, ttl: 600_000 });
  await assert.rejects(locks.request("forbidden", { steal: true }, unreachable), { name: "RefusedError", reason: "FORBIDDEN" });
  await until(async () => (await api("objects:describe?kind=lock&name=forbidden")).description.waiters.length === 0);
  await hold.release();
});

test("process reports an unknown outcome if the hold is lost during the acknowledgement", async (t) => {
  const sent = Promise.withResolvers();
  const client = connect(t, { endpoints: await startProxy(t, { "/v1/channels:acknowledge": sent.resolve }) });
  await client.queue("unknown").put(1);
  const rejected = assert.rejects(client.queue("unknown").process(() => {}), OutcomeUnknownError);
  await sent.promise;
  await Promise.all([client.close(), rejected]);
});

test("an outage fails all calls that wait for one lock, not one after the other", async (t) => {
  let attempts = 0;
  const endpoints = await startProxy(t, { "/v1/locks:lock": (answer) => answer.writeHead(503).end(`down ${++attempts}`) });
  const { locks } = connect(t, { endpoints, outageLimit: 0 });
  const error = { name: "UnavailableError", message: new RegExp(`${endpoints}: status 503: "down 1"`) };
  await Promise.all([1, 2, 3].map(() => assert.rejects(locks.request("outage", unreachable), error)));
});

test("a callback that closes its client keeps the lock until it ends", async (t) => {
  const [client, other] = [connect(t, { ttl: 600_000 }), connect(t)];
  const tried = Promise.withResolvers();
  const result = client.locks.request("closing", async () => {
    await client.close();
    tried.resolve(await other.locks.acquire("closing", { ifAvailable: true }));
  });
  await assert.rejects(result, { name: "HoldLostError" });
  assert.equal(await tried.promise, null);
  await other.locks.acquire("closing");
});

test("close leaves a hold to its `await using` block", async (t) => {
  const [client, other] = [connect(t, { ttl: 600_000 }), connect(t)];
  await assert.rejects(async () => {
    await using hold = await client.locks.acquire("using");
    await client.close();
    assert.equal(hold.signal.aborted, true);
    assert.equal(await other.locks.acquire("using", { ifAvailable: true }), null);
  }, { name: "HoldLostError" });
  await other.locks.acquire("using", { timeout: 60_000 });
});

test("close leaves a delivery to the body of its loop, and then requeues it", async (t) => {
  const [client, other] = [connect(t, { ttl: 600_000 }), connect(t).queue("loop")];
  await other.put(1);
  for await (const job of client.queue("loop")) {
    await client.close();
    assert.equal(job.lost, true);
    assert.equal(await other.get({ ifAvailable: true }), null);
    break;
  }
  assert.equal((await other.get({ timeout: 60_000 })).attempt, 1);
});
