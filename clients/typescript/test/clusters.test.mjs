// What loops do when other clusters appear at their endpoints (rules K18 and K24).

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { startNode, unreachable, until } from "./cluster.mjs";

const [old, other] = await Promise.all([startNode(), startNode()]);
const [before, after] = await Promise.all([old.api("status"), other.api("status")]);
const noLeader = (answer) => answer.writeHead(503).end(JSON.stringify({ error: { code: 14, status: "UNAVAILABLE", reason: "NO_LEADER", repeat: true } }));

/** Returns an endpoint of the old cluster. After `replace`, it reports the given status and passes other requests to `serve`. */
async function startEndpoint(t) {
  const open = [];
  const endpoint = { surveys: 0, status: undefined, serve: (_, forward) => forward() };
  endpoint.address = await old.startProxy(t, {
    "*"(answer, forward, { url }) {
      open.push(answer);
      if (url !== "/v1/status" || !endpoint.status) return endpoint.serve(answer, forward);
      endpoint.surveys++;
      answer.end(JSON.stringify(endpoint.status));
    },
  });
  endpoint.replace = (status, serve = (_, forward) => forward(other.endpoint)) => {
    Object.assign(endpoint, { status, serve });
    for (const answer of open) answer.destroy();
  };
  return endpoint;
}

/** Returns an iterator's next step, once it has yielded its initial state. */
async function established(iterator) {
  await iterator.next();
  return { ended: iterator.next() };
}

/** Starts a call that has to wait, and returns once the cluster has answered that it does. */
async function parked(endpoint, start) {
  let requests = 0;
  const waiting = JSON.stringify({ error: { code: 10, status: "ABORTED", reason: "WAITING" } });
  endpoint.serve = (answer, forward) => {
    if (!/receive|campaign|begin/.test(answer.req.url)) forward();
    else if (++requests === 1) answer.writeHead(409).end(waiting);
  };
  const ended = start();
  await until(() => requests > 1);
  return { ended };
}

const loops = {
  "worker": (client, endpoint) => parked(endpoint, () => client.queue("q").work(unreachable)),
  "queue iterator": (client, endpoint) => parked(endpoint, () => client.queue("q").deliveries().next()),
  "standby": (client, endpoint) => parked(endpoint, () => client.election("e").run("me", unreachable)),
  "flight": (client, endpoint) => parked(endpoint, () => client.flight("f").do("k", unreachable)),
  "leader observer": (client) => established(client.election("e").observe()),
  "shard observer": (client) => established(client.shards("s", 1).observe()),
  "map watch": (client) => established(client.map("m").watch()),
};

describe("another cluster", { concurrency: true, timeout: 240_000 }, () => {
  for (const [name, start] of Object.entries(loops)) {
    test(`ends a ${name} after the outage limit`, async (t) => {
      const endpoint = await startEndpoint(t);
      const { ended } = await start(old.connect(t, { endpoints: endpoint.address, outageLimit: 200 }), endpoint);
      endpoint.replace(after);
      await assert.rejects(ended, { name: "UnavailableError", reason: "WRONG_CLUSTER", message: /belonged to another cluster for 200 ms/ });
    });
  }

  for (const [state, status, outageLimit] of [["is not ready", { ...after, ready: false }, 0], ["is within the outage limit", after, 600_000]]) {
    test(`that ${state} does not end a watch`, async (t) => {
      const [endpoint, name] = [await startEndpoint(t), `patient/${outageLimit}`];
      const { ended } = await established(old.connect(t, { endpoints: endpoint.address, outageLimit }).map(name).watch());
      endpoint.replace(status);
      await Promise.race([ended, until(() => endpoint.surveys >= 3)]);
      await old.connect(t).map(name).set("back", 1);
      endpoint.replace(undefined, (_, forward) => forward());
      assert.equal((await ended).value.key, "back");
    });
  }

  test("that was restored is followed beside an empty node, but not beside a second restore or a node of the old cluster", async (t) => {
    const [restored, second] = [await startEndpoint(t), await startEndpoint(t)];
    await other.connect(t).map("restored").set("new", 1);
    const { ended } = await established(old.connect(t, { endpoints: [restored.address, second.address], outageLimit: 0 }).map("restored").watch());
    restored.replace({ ...after, restored_from: [before.cluster_id] });
    second.replace({ ...after, cluster_id: "another", restored_from: [before.cluster_id] });
    assert.equal(await Promise.race([ended, until(() => second.surveys >= 3)]), undefined);
    Object.assign(second, { status: { ...before, ready: false }, serve: noLeader });
    assert.equal(await Promise.race([ended, until(() => second.surveys >= 6)]), undefined);
    second.status = { cluster_id: "", ready: false };
    assert.equal((await ended).value.key, "new");
  });
});
