// Host names, proxies, scarce files and other clusters (rules K2, K3, K11, K18 and K19).

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { aborted, events, shortTTL, startNode, until } from "./cluster.mjs";

const [node, other] = await Promise.all([startNode(), startNode()]);
const { connect, endpoint, run, startProxy } = node;
const exec = promisify(execFile);
const linux = { skip: process.platform !== "linux" && "it needs Linux" };
const portOf = (address) => Number(address.split(":")[1]);

/** Keeps a survey from choosing another endpoint than the first (rule K28). */
const noStatus = { "/v1/status": (answer) => answer.writeHead(404).end() };

describe("a client", { concurrency: 4, timeout: 240_000 }, () => {
  test("renews by host name and with a token file while the thread pool is blocked", async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "coordd-test-"));
    t.after(() => rmSync(directory, { recursive: true }));
    writeFileSync(join(directory, "token"), "secret");
    await exec("mkfifo", [join(directory, "pipe")]);
    const renewed = Promise.withResolvers();
    const proxy = await startProxy(t, { "/v1/sessions:renew": (_, forward) => (forward(), renewed.resolve("renewed")) });
    const { line } = run(t, `import { open } from "node:fs";
      import { Client } from "coordd";
      process.chdir(${JSON.stringify(directory)});
      const client = new Client({ endpoints: "localhost:${portOf(proxy)}", tokenFile: "token", ttl: ${shortTTL} });
      const { signal } = await client.locks.acquire("pool");
      signal.onabort = () => console.log("lost");
      for (let i = 0; i < 4; i++) open("pipe", () => {});`);
    assert.equal(await Promise.race([renewed.promise, line()]), "renewed");
  });

  test("goes on to the next address of a name if one refuses or is silent", linux, async (t) => {
    const port = portOf(await startProxy(t, {}));
    const silent = createServer((socket) => socket.on("error", () => {}).unref()).unref();
    await once(silent.listen(port, "127.0.0.2"), "listening");
    const { line } = run(t, `import dns from "node:dns";
      import { Client } from "coordd";
      dns.lookup = (_, __, done) => setImmediate(done, null, [3, 2, 1].map((n) => ({ address: "127.0.0." + n, family: 4 })));
      console.log(await new Client({ endpoints: "localhost:${port}" }).locks.request("addresses", () => "held"));`);
    assert.equal(await line(), "held");
  });

  test("leaves files for renewals and for the program when many calls wait", linux, async (t) => {
    const names = Array.from({ length: 80 }, (_, i) => `files/${i}`);
    const { locks } = connect(t);
    const holds = await Promise.all(names.map((name) => locks.acquire(name)));
    const source = `const client = new (require("coordd").Client)({ endpoints: "${endpoint}" });
      setInterval(() => require("node:fs").readFileSync("package.json"), 10).unref();
      client.locks.request("files", () => Promise.all(${JSON.stringify(names)}.map((name) => client.locks.request(name, () => {}))));`;
    const ended = exec("sh", ["-c", 'ulimit -n 80; exec "$@"', "sh", process.execPath, "-e", source], { cwd: new URL("..", import.meta.url) });
    t.after(() => ended.child.kill());
    await Promise.race([ended, node.waiting("lock", names.at(-1))]);
    await Promise.all([ended, ...holds.map((hold) => hold.release())]);
  });

  const foreign = [[504, { code: 504, message: "timeout" }], [500, { reason: "upstream" }], [504, { code: 504, status: "X", reason: "Y" }], [204]];
  for (const [i, [status, error]] of foreign.entries()) {
    test(`repeats a request after a proxy's status ${status} with ${JSON.stringify(error)}, and reports that`, async (t) => {
      const [retries, failovers] = [events(t, "retry"), events(t, "failover")];
      const handlers = {};
      handlers["/v1/locks:lock"] = (answer, forward) => {
        handlers["/v1/locks:lock"] = (answer, forward) => (answer.writeProcessing(), forward());
        forward(endpoint, () => answer.writeHead(status).end(JSON.stringify({ error })));
      };
      const endpoints = await startProxy(t, handlers);
      await connect(t, { endpoints }).locks.request(`proxy/${i}`, () => {});
      await connect(t).locks.acquire(`proxy/${i}`);
      assert(retries.some(({ node, path }) => node === endpoints && path === "locks:lock"));
      assert(failovers.some(({ node, next }) => node === endpoints && next === endpoints));
    });
  }

  for (const named of [true, false]) {
    test(`moves its calls and watches from a silent node to ${named ? "the new leader" : "the follower that knows a new leader"}`, async (t) => {
      const [retries, failovers] = [events(t, "retry"), events(t, "failover")];
      const [polled, stuck, served] = [Promise.withResolvers(), Promise.withResolvers(), []];
      const serve = (_, forward, request) => (served.push(request.headers.host), forward());
      const poll = (answer, _, { url }) => (url.endsWith("=0") ? answer.end('{"term":"7"}') : url.endsWith("=7") && polled.resolve(answer));
      const endpoints = await Promise.all([
        startProxy(t, { ...noStatus, "/v1/locks:lock": stuck.resolve, "/v1/leader": (answer) => answer.end('{"term":"7","leading":true}') }),
        startProxy(t, { ...noStatus, "/v1/locks:lock": serve, "/v1/leader": poll }),
        startProxy(t, { ...noStatus, "/v1/locks:lock": serve, "/v1/leader": (answer) => answer.writeHead(404).end() }),
      ]);
      const client = connect(t, { endpoints, ttl: 600_000 });
      const map = client.map(`moved/${named}`);
      const watch = map.watch();
      await watch.next();
      const change = watch.next();
      const answer = await polled.promise;
      const hold = client.locks.acquire(`moved/${named}`);
      await stuck.promise;
      answer.end(JSON.stringify({ term: "10", leader_address: named ? endpoints[2] : "" }));
      await Promise.all([hold, change, hold.then(() => map.set("a", 1))]);
      assert.deepEqual(served, [endpoints[named ? 2 : 1]]);
      const repeated = retries.filter(({ node }) => endpoints.includes(node)).map(({ path, reason }) => `${path}: ${reason}`);
      assert.deepEqual(repeated.sort(), ["locks:lock: the leader changed", "objects:watch: the leader changed"]);
      assert(!failovers.some(({ node }) => endpoints.includes(node)));
    });
  }

  test("stays at a new leader although a request that it had forwarded fails", async (t) => {
    const [first, second, stuck] = [Promise.withResolvers(), Promise.withResolvers(), Promise.withResolvers()];
    const poll = (answer, _, { url }) => (url.endsWith("=0") ? answer.end('{"term":"1"}') : (url.endsWith("=1") ? first : second).resolve(answer));
    const handlers = { ...noStatus, "/v1/locks:lock": stuck.resolve };
    const endpoints = [await startProxy(t, handlers), await startProxy(t, { ...noStatus, "/v1/leader": poll })];
    const failovers = events(t, "failover");
    const hold = connect(t, { endpoints, ttl: 600_000 }).locks.acquire("forwarded");
    const [forwarded, news] = await Promise.all([stuck.promise, first.promise]);
    news.end(JSON.stringify({ term: "2", leader_address: endpoints[0] }));
    await second.promise;
    delete handlers["/v1/locks:lock"];
    forwarded.writeHead(503).end();
    await hold;
    assert(!failovers.some(({ node }) => endpoints.includes(node)));
  });

  test("asks for news of a leader no more when it is not in use", async (t) => {
    const [polled, polls] = [Promise.withResolvers(), []];
    const poll = (answer) => (polls.push(answer), polled.resolve(answer));
    const endpoints = [endpoint, await startProxy(t, { ...noStatus, "/v1/leader": poll })];
    const { child, line } = run(t, `let skipped = 0;
      const { uptime } = process;
      process.uptime = () => uptime() + skipped;
      const { Client } = await import("coordd");
      await new Client({ endpoints: "${endpoints}" }).locks.query();
      process.stdin.on("data", () => console.log((skipped = 20)));`);
    const answer = await polled.promise;
    child.stdin.write("\n");
    await line();
    const { socket } = answer;
    answer.setHeader("Keep-Alive", "timeout=2").end('{"term":"1"}');
    await until(() => socket.closed || polls.length > 1);
    assert.equal(polls.length, 1);
  });

  test("lets the program end while it waits for news of a leader", async (t) => {
    const polled = Promise.withResolvers();
    const endpoints = [endpoint, await startProxy(t, { ...noStatus, "/v1/leader": polled.resolve })];
    const { child, exit } = run(t, `import { Client } from "coordd";
      await new Client({ endpoints: "${endpoints}" }).locks.query();
      process.stdin.resume();`);
    await polled.promise;
    child.stdin.end();
    assert.equal(await exit, 0);
  });

  test("reports failed renewals and the loss, and leaves a lock-delay to the cluster", async (t) => {
    const [retries, losses] = [events(t, "retry"), events(t, "lost")];
    const endpoints = await startProxy(t, { "/v1/sessions:renew": (answer) => answer.writeHead(502).end("down") });
    const client = connect(t, { endpoints, ttl: shortTTL });
    await assert.rejects(client.locks.request("delay", { lockDelay: 600_000 }, (lock) => aborted(lock.signal)), { name: "HoldLostError" });
    assert(retries.some(({ node, path, reason }) => node === endpoints && path === "sessions:renew" && reason === 'status 502: "down"'));
    assert.deepEqual(losses.filter(({ object }) => object === 'lock "delay"').map(({ reason }) => reason), ["its lease was not renewed in time"]);
    await until(async () => (await node.describe("lock", "delay")).holders[0].delayed);
  });

  test("steals only the hold that it has seen, even if its session has moved on", async (t) => {
    const [seen, revoked] = [Promise.withResolvers(), Promise.withResolvers()];
    const holdBack = async (answer, _, request) => {
      const body = await json(request);
      seen.resolve(() => node.api(request.url.slice("/v1/".length), body).then(revoked.resolve));
      void revoked.promise.then(() => answer.end("{}"));
    };
    const endpoints = await startProxy(t, { "/v1/holds:revoke": holdBack });
    const { locks } = connect(t);
    const hold = await locks.acquire("stolen");
    const theft = connect(t, { endpoints }).locks.acquire("stolen", { steal: true });
    const deliver = await seen.promise;
    await hold.release();
    await locks.acquire("bystander");
    await Promise.all([deliver(), theft]);
    assert.equal((await node.describe("lock", "bystander")).holders[0].revoked, false);
  });

  test("that is the default one continues in a new cluster, and another says what to do", async (t) => {
    let target = endpoint;
    const endpoints = await startProxy(t, { "*": (_, forward) => forward(target) });
    const { child, line } = run(t, `import { once } from "node:events";
      import { locks } from "coordd";
      process.env.COORD_ENDPOINTS = "${endpoints}";
      process.on("warning", ({ message }) => console.log(message));
      const old = await locks.acquire("replaced");
      console.log("held");
      await once(process.stdin, "data");
      console.log(await locks.request("replaced", () => old.lost));`, ["--no-warnings"]);
    const client = connect(t, { endpoints, outageLimit: 4000 });
    await client.locks.request("unrelated", () => {});
    assert.equal(await line(), "held");
    target = other.endpoint;
    child.stdin.end("\n");
    await assert.rejects(client.locks.acquire("unrelated"), /create a new Client/);
    assert.match(`${await line()}\n${await line()}`, /^lock "replaced" was lost.*\nthe cluster .* was replaced/);
    assert.equal(await line(), "true");
  });

  test("follows a restored cluster with its calls and watches, unless it names its cluster", async (t) => {
    const restores = events(t, "restored");
    const [before, after] = await Promise.all([node.api("status"), other.api("status")]);
    const [open, requests] = [[], []];
    let target = endpoint;
    const endpoints = await startProxy(t, {
      "/v1/status": (answer) => answer.end(JSON.stringify({ ...after, restored_from: [before.cluster_id] })),
      "*": (answer, forward, request) => {
        open.push(answer);
        if (request.headers["coord-cluster"] === after.cluster_id) request.on("data", (body) => requests.push(String(body)));
        forward(target);
      },
    });
    const client = connect(t, { endpoints, ttl: 600_000 });
    await client.map("restored").set("old", 1);
    await other.connect(t).map("restored").set("new", 2);
    const watch = client.map("restored").watch();
    const next = async () => Object.values((await watch.next()).value).join();
    assert.deepEqual([await next(), await next()], ["stored,old,1", "synced"]);
    const hold = await client.locks.acquire("restored");
    const { session_id: session } = (await node.describe("lock", "restored")).holders[0];
    const waiter = client.locks.acquire("restored");
    await node.waiting("lock", "restored");

    target = other.endpoint;
    for (const answer of open) answer.destroy();
    assert.deepEqual([await next(), await next(), await next()], ["deleted,old,1", "stored,new,2", "synced"]);
    await waiter;
    await assert.rejects(hold.release(), /the cluster was restored/);
    assert.deepEqual(requests.filter((body) => body.includes(`"session_id":"${session}"`)), []);
    await assert.rejects(connect(t, { endpoints, cluster: before.cluster_id, outageLimit: 0 }).locks.query(), { name: "UnavailableError" });
    assert.deepEqual(restores, [{ node: endpoints, cluster: after.cluster_id }]);
  });
});
