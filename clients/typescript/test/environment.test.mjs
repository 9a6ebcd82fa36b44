// Slow networks, frozen processes, other runtimes, and resources that a long-running process must get back.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import tls from "node:tls";
import { parseTokenFile, unlessDefault } from "../dist/credentials.js";
import { settingsOf } from "../dist/settings.js";
import { shortTTL, startNode, until } from "./cluster.mjs";

const { connect, run, startProxy } = await startNode();

describe("a client", { concurrency: true, timeout: 240_000 }, () => {
  test("connects if each connection takes longer than the first timeout", async (t) => {
    const setups = new Map();
    const slow = (answer, _, { socket }) => {
      if (!setups.has(socket)) setups.set(socket, delay(3500));
      void setups.get(socket).then(() => answer.end("{}"));
    };
    const map = connect(t, { endpoints: await startProxy(t, { "*": slow }) }).map("slow");
    assert.equal(await map.has("key"), false);
  });

  test("returns to a distant address if the name's other address refuses", async (t) => {
    const { exit } = run(t, `import dns from "node:dns";
      import net from "node:net";
      dns.lookup = (_, __, done) => setImmediate(done, null, [{ address: "distant" }, { address: "refusing" }]);
      const lookup = (host, _, done) => setTimeout(done, 300, host === "refusing" ? new Error("refused") : null, "127.0.0.1", 4);
      net.connect = (options) => net.createConnection({ ...options, family: 4, lookup });
      const { Client } = await import("coordd");
      await new Client({ endpoints: process.env.COORD_ENDPOINTS.replace("127.0.0.1", "localhost") }).ping({ timeout: 60_000 });`);
    assert.equal(await exit, 0);
  });

  test("replaces a session that used up half of its lease while it was opened", async (t) => {
    let opens = 0;
    const endpoints = await startProxy(t, { "/v1/sessions:open": (_, forward) => setTimeout(forward, opens++ ? 0 : 2500) });
    await connect(t, { endpoints, ttl: 5000 }).map("late").set("key", 1);
    assert(opens > 1);
  });

  test("does not reuse its connections after a pause", async (t) => {
    const sockets = [];
    const endpoints = await startProxy(t, { "*": (answer, _, { socket }) => {
      sockets.push(socket);
      answer.setHeader("Connection", "keep-alive").end("{}"); // an explicit header has no timeout
    } });
    const { exit } = run(t, `let skipped = 0;
      const { uptime } = process;
      process.uptime = () => uptime() + skipped;
      const { Client } = await import("coordd");
      const map = new Client({ endpoints: "${endpoints}" }).map("frozen");
      await map.has("before");
      skipped = 6;
      await map.has("after");`);
    assert.equal(await exit, 0);
    assert.notEqual(sockets[0], sockets.at(-1));
  });

  test("keeps its hold if the renewal thread has its own uptime, as on Bun and Deno", async (t) => {
    const { line } = run(t, `import { setTimeout as delay } from "node:timers/promises";
      const { uptime } = process;
      process.uptime = () => uptime() + 3600;
      const { Client } = await import("coordd");
      console.log(await new Client({ ttl: ${shortTTL} }).locks.request("uptime", () => delay(${shortTTL}, "held")));`);
    assert.equal(await line(), "held");
  });

  test("records the default CAs for a thread that has different ones", (t) => {
    const { getCACertificates } = tls;
    t.after(() => Object.assign(tls, { getCACertificates }));
    tls.getCACertificates = () => ["private"];
    const { defaultCAs } = settingsOf({ endpoints: "localhost:1", tls: true });
    assert.equal(unlessDefault(defaultCAs), undefined);
    tls.getCACertificates = () => ["bundled"];
    assert.deepEqual(unlessDefault(defaultCAs), ["private"]);
  });

  test("leaves the token size limit to the nodes", () => {
    assert.equal(parseTokenFile(Buffer.alloc(10_000, "x")).length, 10_000);
  });

  test("does not print COORD_TOKEN", async (t) => {
    const { line } = run(t, `import { inspect } from "node:util";
      import { Client } from "coordd";
      process.env.COORD_TOKEN = "hunter2";
      const client = new Client();
      const objects = [client, await client.locks.acquire("printed"), client.map("a").watch(), client.semaphore("a", 1),
        client.shards("a", 1), ...["queue", "election", "map", "once", "flight"].map((kind) => client[kind]("a"))];
      console.log(inspect(objects, { depth: null, showHidden: true }).includes("hunter2"));`);
    assert.equal(await line(), "false");
  });

  test("listens to a signal only while a call uses it", async (t) => {
    const [client, stop] = [connect(t), new AbortController()];
    const options = { signal: stop.signal };
    await client.locks.acquire("signal", options);
    await client.flight("signal").do("key", options, () => {});
    await client.election("signal").run("", options, () => {});
    for await (const leader of client.election("signal").observe(options)) if (!leader) break;
    await until(() => getEventListeners(stop.signal, "abort").length === 0);
    const waiter = client.locks.acquire("signal", options);
    await client.locks.acquire("signal/other", options);
    stop.abort("stop");
    await assert.rejects(waiter, /stop/);
  });

  test("stops its renewal thread while it is idle", async (t) => {
    const { exit } = run(t, `import { once } from "node:events";
      import { Client } from "coordd";
      const { locks } = new Client({ ttl: 2000 });
      process.stdin.resume();
      for (let i = 0; i < 2; i++) {
        const stopped = once(process, "worker").then(([worker]) => once(worker, "exit"));
        await (await locks.acquire("idle")).release().catch(() => {}); // a stall can outlast the short lease
        await stopped;
      }
      process.exit();`);
    assert.equal(await exit, 0);
  });
});
