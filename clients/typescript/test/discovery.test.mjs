// The first node of a client (rule K28), and silent nodes under short timeouts (rule K3).

import assert from "node:assert/strict";
import { test } from "node:test";
import { Connections } from "../dist/http.js";
import { settingsOf } from "../dist/settings.js";
import { Transport } from "../dist/transport.js";
import { vectors } from "./cluster.mjs";

const follower = { cluster_id: "c1", leader_id: "x" };
const ok = (body = {}) => ({ status: 200, headers: new Map(), body: JSON.stringify(body) });

/** Returns a transport without a network, and a function that returns the index of the node that serves a request. */
function connect(t, statuses, respond = () => ok()) {
  const exchange = async ({ endpoint: { port } }, { path }) => (path === "/v1/status" ? ok(statuses[port - 1]) : respond(port - 1));
  const { mock } = t.mock.method(Connections.prototype, "exchange", exchange);
  const transport = new Transport(settingsOf({ endpoints: statuses.map((_, i) => `127.0.0.1:${i + 1}`) }), () => {});
  t.after(() => transport.close());
  return { mock, transport, send: async (signal) => (await transport.send({ path: "objects", signal })).node.endpoint.port - 1 };
}

for (const { name, statuses, chosen = 0, error } of vectors("statuses")) {
  test(`a new client compares its endpoints: ${name}`, async (t) => {
    const { send } = connect(t, statuses);
    if (error) {
      await assert.rejects(send(), { name: "UnavailableError", message: new RegExp(error) });
      statuses.fill(follower);
    }
    assert.equal(await send(), chosen);
  });
}

test("all requests share one survey", async (t) => {
  const { mock, send } = connect(t, [follower, follower, follower]);
  await Promise.all([send(), send()]);
  await send();
  assert.equal(mock.callCount(), 6);
});

test("a survey keeps only the connection to the chosen node", async (t) => {
  const { mock } = t.mock.method(Connections.prototype, "reset");
  const { send } = connect(t, [follower, { ...follower, leading: true }, follower]);
  assert.equal(await send(), 1);
  assert.deepEqual(mock.calls.map(({ arguments: [endpoint] }) => endpoint.port - 1), [0, 2]);
});

test("failover skips a node that missed the survey", async (t) => {
  const { transport, send } = connect(t, [follower, {}, follower], (i) => (i === 0 ? { fault: "reset" } : ok()));
  const missed = transport.trusted("127.0.0.1:2");
  Object.defineProperty(missed, "missedAt", { get: () => Infinity, set(at) { assert(at > 0); } }); // outlasts a stall
  assert.equal(await send(), 2);
});

test("short timeouts leave a node only if it stays silent", async (t) => {
  let caller;
  const { transport, send } = connect(t, [follower, follower], () => (caller ? (caller.abort(), { fault: "aborted" }) : ok()));
  const first = transport.current;
  const giveUp = () => assert.rejects(send((caller = new AbortController()).signal)).finally(() => (caller = undefined));
  await giveUp();
  first.silentSince -= 3000;
  assert.equal(await send(), 0);
  await giveUp();
  assert.equal(transport.current, first);
  first.silentSince -= 3000;
  await giveUp();
  assert.equal(await send(), 1);
});
