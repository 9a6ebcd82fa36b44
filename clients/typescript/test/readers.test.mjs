// Readers in the local queue (rule K9).

import assert from "node:assert/strict";
import { test } from "node:test";
import { startNode, unreachable } from "./cluster.mjs";

const { connect, describe, startProxy, waiting } = await startNode();
const shared = (length) => Array.from({ length }, () => "shared");

for (const [readers, together] of [[3, 3], [40, 32]]) {
  test(`${together} of ${readers} readers wait together, and none overtakes a writer`, async (t) => {
    const { locks } = connect(t);
    const [name, modes, order] = [`together/${readers}`, [...shared(readers), "exclusive", "shared"], []];
    const hold = await locks.acquire(name);
    const requests = modes.map((mode) => locks.request(name, { mode }, () => order.push(mode)));
    await waiting("lock", name, together);
    await assert.rejects(locks.request(name, { mode: "shared", timeout: 50 }, unreachable), { name: "TimeoutError" });
    assert.equal((await describe("lock", name)).waiters.length, together);
    await Promise.all([hold.release(), ...requests]);
    assert.deepEqual(order, modes);
  });
}

test("a granted reader does not wait forever for an earlier one", async (t) => {
  const delayed = Promise.withResolvers();
  const handlers = { "/v1/locks:lock": (_, forward) => (delete handlers["/v1/locks:lock"], delayed.resolve(forward)) };
  const { locks } = connect(t, { endpoints: await startProxy(t, handlers) });
  const first = locks.acquire("overtaken", { mode: "shared" });
  const forward = await delayed.promise;
  await locks.request("overtaken", { mode: "shared" }, () => forward());
  await first;
});

for (const path of ["/v1/sessions:open", "/v1/locks:lock"]) {
  test(`readers give way when ${path} exceeds a quota`, async (t) => {
    const handlers = {};
    const { locks } = connect(t, { endpoints: await startProxy(t, handlers) });
    const hold = await locks.acquire(path);
    const requests = shared(5).map((mode) => locks.request(path, { mode }, () => {}));
    await waiting("lock", path, 5);
    handlers[path] = (answer) => {
      handlers[path] = undefined;
      answer.writeHead(429).end(JSON.stringify({ error: { code: 8, status: "", reason: "LIMIT" } }));
    };
    await locks.request("unrelated", () => waiting("lock", path, 1));
    await Promise.all([hold.release(), ...requests]);
  });
}
