// The error policy of long-running calls, the worker's settings and ping (rules K14, K24 and K26).

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { ClientClosedError, RefusedError, UnavailableError } from "coordd";
import { actionFor } from "../dist/policy.js";
import { events, startNode, unreachable, vectors } from "./cluster.mjs";

const { api, connect, endpoint, startProxy } = await startNode();
const errorLine = (reason) => `${JSON.stringify({ error: { code: 9, status: "", reason } })}\n`;
const refuse = (answer, reason) => answer.writeHead(400).end(errorLine(reason));
const park = (answer) => refuse(answer, "WAITING");
const { cluster_id: cluster } = await api("status");
const interrupt = (answer) => answer.setHeader("Coord-Cluster", cluster).end(`{"result":{"revision":"1"}}\n${errorLine("UNAUTHENTICATED")}`);

async function drain(iterator) {
  while (!(await iterator.next()).done);
}

/** Each loop, with its request and a response that establishes it. */
const loops = [
  ["worker", "channels:receive", park, (client, name) => client.queue(name).work(unreachable)],
  ["queue iterator", "channels:receive", park, (client, name) => drain(client.queue(name).deliveries())],
  ["standby", "elections:campaign", park, (client, name) => client.election(name).run("", unreachable)],
  ["leader observer", "objects:watch", interrupt, (client, name) => drain(client.election(name).observe())],
  ["shard observer", "objects:watch", interrupt, (client, name) => drain(client.shards(name, 1).observe())],
  ["map watch", "objects:watch", interrupt, (client, name) => drain(client.map(name).watch())],
];

describe("the error policy", { concurrency: 4, timeout: 240_000 }, () => {
  test("matches the vectors", () => {
    const errors = { UNREACHABLE: new UnavailableError(), CLIENT_CLOSED: new ClientClosedError() };
    for (const { error: reason, startup, established } of vectors("policy").errors) {
      const error = errors[reason] ?? new RefusedError("", reason);
      assert.deepEqual([actionFor(error, false), actionFor(error, true)], [startup, established], reason);
    }
  });

  for (const [name, path, accept, start] of loops) {
    test(`stops a misconfigured ${name}`, async (t) => {
      const handlers = { "/v1/sessions:open": (_, forward) => forward(), "*": (answer) => refuse(answer, "FORBIDDEN") };
      await assert.rejects(start(connect(t, { endpoints: await startProxy(t, handlers) }), "wrong"), { reason: "FORBIDDEN" });
      await assert.rejects(start(connect(t, { cluster: "other", outageLimit: 0 }), "wrong"), UnavailableError);
    });

    test(`keeps an established ${name} running, and limits its reports`, async (t) => {
      const failures = events(t, "failed");
      const reasons = ["UNAUTHENTICATED", "FORBIDDEN", "NOT_YOURS", "WRONG_CLUSTER", "UNFIT"];
      let requests = 0;
      const endpoints = await startProxy(t, { [`/v1/${path}`]: (answer) => (requests++ ? refuse(answer, reasons.shift()) : accept(answer)) });
      await assert.rejects(start(connect(t, { endpoints, outageLimit: 0 }), name), { reason: "UNFIT" });
      assert.equal(failures.filter(({ object }) => object.includes(name)).length, 1);
    });
  }

  test("keeps a standby running if its grant is revoked, or if it is queued behind an established one", async (t) => {
    const reasons = ["WAITING", "CALL_OVER", "FORBIDDEN", "FORBIDDEN", "FORBIDDEN"];
    const campaign = (answer, forward) => (reasons.length > 0 ? refuse(answer, reasons.shift()) : forward());
    const election = connect(t, { endpoints: await startProxy(t, { "/v1/elections:campaign": campaign }) }).election("queued");
    assert.deepEqual(await Promise.all([1, 2].map((n) => election.run("", () => n))), [1, 2]);
  });

  test("requeues an element that was granted while the token was invalid", async (t) => {
    const inTurn = (...steps) => (answer, forward) => (steps.length > 0 ? steps.shift()(answer, forward) : forward());
    const reject = (answer) => refuse(answer, "UNAUTHENTICATED");
    const endpoints = await startProxy(t, {
      "/v1/channels:receive": inTurn((answer, forward) => forward(endpoint, () => park(answer)), reject),
      "/v1/channels:giveback": inTurn(reject),
    });
    const [queue, attempts] = [connect(t, { endpoints, ttl: 600_000 }).queue("granted"), []];
    await queue.put(1);
    await queue.close();
    await queue.work(({ attempt }) => attempts.push(attempt));
    assert.deepEqual(attempts, [1]);
  });

  test("an aborted get that crosses a delivery uses up no attempt", async (t) => {
    const abort = new AbortController();
    const endpoints = await startProxy(t, { "/v1/channels:receive": (_, forward) => forward(endpoint, () => abort.abort()) });
    const queue = connect(t).queue("crossed");
    await queue.put(1);
    await assert.rejects(connect(t, { endpoints }).queue("crossed").get({ signal: abort.signal }), { name: "AbortError" });
    assert.equal(await queue.process(({ attempt }) => attempt), 1);
  });

  test("retries a rejected request if the token has changed", async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "coordd-test-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const [tokenFile, tokens] = [join(directory, "token"), []];
    writeFileSync(tokenFile, "old");
    const endpoints = await startProxy(t, {
      "*"(answer, _, { headers }) {
        if (tokens.push(headers.authorization) === 1) writeFileSync(tokenFile, "rotated");
        refuse(answer, "UNAUTHENTICATED");
      },
    });
    await assert.rejects(connect(t, { endpoints, tokenFile }).ping({ timeout: 60_000 }), { reason: "UNAUTHENTICATED" });
    assert.deepEqual(tokens, ["Bearer old", "Bearer rotated"]);
  });
});

test("a worker adopts the stored capacity, and survives a resize", async (t) => {
  const [client, stop, name, failures] = [connect(t), new AbortController(), "resized", events(t, "failed")];
  const { lease } = await api("sessions:open", { ttl: "240s" });
  for (const value of ["resize", "resize", "stop"]) await client.queue(name, { capacity: 4 }).put(value);
  await client.queue(name).work({ signal: stop.signal }, ({ value }) =>
    value === "stop" ? stop.abort() : api("channels:resize", { lease, request_id: "1", name, capacity: 3 }));
  assert.deepEqual(failures.map(({ reason }) => /capacity is (\d+)/.exec(reason)[1]), ["4"]); // a resized queue accepts any capacity
  assert.equal((await api(`objects:describe?kind=chan&name=${name}`)).description.limit, "3");
});

test("maxWorkerBackoff is named in a report", async (t) => {
  const [queue, failures] = [connect(t).queue("backoff"), events(t, "failed")];
  await queue.put(1);
  await queue.close();
  await queue.work({ maxWorkerBackoff: 1 }, ({ attempt }) => assert(attempt > 3));
  assert.equal(failures.filter(({ reason }) => /up to 1 ms.*maxWorkerBackoff/.test(reason)).length, 1);
  await assert.rejects(queue.work({ maxWorkerBackoff: -1 }, unreachable), RangeError);
});

test("ping tries each node once, and reports the cause of a failure", async (t) => {
  let requests = 0;
  const handlers = [(answer) => answer.writeHead(503).end(`down ${++requests}`), () => {}, (answer) => answer.end("{}")];
  const [down, silent, foreign] = await Promise.all(handlers.map((handler) => startProxy(t, { "*": handler })));
  const ping = (endpoints, options) => connect(t, { endpoints }).ping({ timeout: 60_000, ...options });
  await assert.rejects(ping(down), { name: "UnavailableError", message: /"down 1"/ });
  await assert.rejects(ping(silent, { timeout: 10 }), UnavailableError);
  await assert.rejects(ping(silent, { signal: AbortSignal.abort("stop") }), /stop/);
  await assert.rejects(ping(foreign), /coordd nodes/);
  await ping([down, endpoint]);
});
