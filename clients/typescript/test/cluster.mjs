// Starts a real node for a test file, and has the tools that all test files need.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { after } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "coordd";

/** A TTL for tests that wait for a renewal or for the end of a lease. It outlasts a stall of some seconds. */
export const shortTTL = 10_000;

/** Starts `coordd dev`, which stops after the tests of the file. */
export async function startNode() {
  const binary = process.env.COORDD_BINARY || "coordd";
  // fetch blocks port 10080 and some lower ones, and the Go tests reserve ports from 20000.
  const flags = ["dev", "--nodes", "1", "--port", String(randomInt(11_000, 19_000))];
  const node = spawn(binary, flags, { stdio: ["ignore", "pipe", "inherit"] });
  await once(node, "spawn").catch((cause) => {
    throw new Error(`cannot run ${binary}; put coordd on the PATH, or set COORDD_BINARY`, { cause });
  });
  const exited = once(node, "exit");
  after(async () => {
    node.kill();
    await exited;
  });
  const endpoint = await new Promise((resolve, reject) => {
    createInterface(node.stdout).on("line", (line) => {
      const match = /COORD_ENDPOINTS=(\S+)/.exec(line);
      if (match) resolve(match[1]);
    });
    exited.then(() => reject(new Error("coordd dev ended before it was ready")));
  });

  /** Calls the API directly. */
  async function api(path, body) {
    const post = body && { method: "POST", body: JSON.stringify(body) };
    const headers = { "Content-Type": "application/json" };
    const url = `http://${endpoint}/v1/${path}`;
    const response = await fetch(url, { ...post, headers }).catch((error) => {
      throw new Error(`fetch ${url}: ${error.cause ?? error}`); // the TAP report omits the cause
    });
    return response.json();
  }
  const describe = async (kind, name) => (await api(`objects:describe?kind=${kind}&name=${name}`)).description ?? { holders: [], waiters: [] };

  const tools = {
    endpoint,
    api,
    describe,
    /** Waits until so many calls wait for an object. */
    waiting: (kind, name, count = 1) => until(async () => (await describe(kind, name)).waiters.length === count),
    /** Revokes the session of the first holder. */
    revoke: async (kind, name) => api("sessions:revoke", { session_id: (await describe(kind, name)).holders[0].session_id }),
    /**
     * Returns the address of a proxy for the node. A handler for a path, or for "*", takes the place of the node.
     * It gets the response, a function that forwards the request, and the request.
     */
    async startProxy(t, handlers) {
      const server = createServer((incoming, outgoing) => {
        const { url, method, headers } = incoming;
        const relay = (answer) => answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers));
        const forward = (to = endpoint, onAnswer = relay) => {
          const forwarded = request(`http://${to}${url}`, { method, headers, agent: false }, onAnswer);
          incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
          outgoing.on("close", () => forwarded.destroy());
        };
        const handler = handlers[url.split("?")[0]] ?? handlers["*"];
        if (handler) handler(outgoing, forward, incoming);
        else forward();
      });
      await once(server.listen(0, "127.0.0.1"), "listening");
      t.after(() => server.unref());
      return `127.0.0.1:${server.address().port}`;
    },
    /** Returns a closed queue with the numbers below `count`. */
    async fill(client, name, count) {
      const queue = client.queue(name);
      await queue.sendAll(upTo(count));
      await queue.close();
      return queue;
    },
    /** Removes the jobs that are ready, and returns their values. A job that has lost an attempt is returned as a string. */
    async leftIn(name) {
      await using client = new Client({ endpoints: endpoint });
      const [queue, stop, left] = [client.queue(name), new AbortController(), []];
      const { held = 0, unacknowledged = 0 } = await describe("chan", name);
      const size = held - unacknowledged;
      const note = ({ value, attempt }) => left.push(attempt === 1 ? value : `${value}, attempt ${attempt}`) === size && stop.abort();
      if (size > 0) await queue.work(stop, note);
      return left;
    },
    /** Returns a client that is closed at the end of the test. */
    connect(t, options) {
      const client = new Client({ endpoints: endpoint, ...options });
      t.after(() => client.close());
      return client;
    },
    /**
     * Returns a client, and the list to which its POST requests are added as `{ path, body, forward }`. The hook can return a
     * reply, `[status, body]`, in place of the node's, which `forward` fetches.
     */
    async record(t, hook, options) {
      const requests = [];
      const endpoints = await tools.startProxy(t, {
        async "*"(answer, relay, incoming) {
          if (incoming.method !== "POST") return relay();
          const [path, body] = [incoming.url.slice("/v1/".length), await json(incoming).catch(() => ({}))];
          const forward = () => api(path, body).then((reply) => [reply.error ? 400 : 200, reply], () => [503, {}]);
          requests.push({ path, body, forward });
          const [status, reply] = (await hook?.(requests.at(-1))) ?? (await forward());
          answer.writeHead(status).end(JSON.stringify(reply));
        },
      });
      return { client: tools.connect(t, { endpoints, ...options }), endpoints, requests };
    },
    /** Runs a module in a process of its own, with the node in its environment. */
    run(t, source, flags = []) {
      const child = spawn(process.execPath, [...flags, "--input-type=module", "--eval", source], {
        cwd: new URL("..", import.meta.url),
        env: { PATH: process.env.PATH, COORD_ENDPOINTS: endpoint },
        stdio: ["pipe", "pipe", "inherit"],
      });
      t.after(() => child.kill("SIGKILL"));
      const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
      return { child, line: async () => (await lines.next()).value, exit: once(child, "exit").then(([code]) => code) };
    },
  };
  return tools;
}

/** Returns a final error as a reply for `record`. */
export function refusal(reason) {
  return [400, { error: { code: 9, status: "", reason } }];
}

export function upTo(length) {
  return [...Array(length).keys()];
}

/** Returns tables that all clients share. */
export function vectors(name) {
  return JSON.parse(readFileSync(new URL(`../../vectors/values/${name}.json`, import.meta.url), "utf8"));
}

/** Waits until the condition is true. */
export async function until(condition) {
  const limit = performance.now() + 60_000;
  while (!(await condition())) {
    assert(performance.now() < limit, `never true: ${condition}`);
    await delay(10);
  }
}

/** Returns the list to which the messages of a diagnostics channel are added during the test. */
export function events(t, name) {
  const messages = [];
  const listener = (message) => messages.push(message);
  subscribe(`coordd:${name}`, listener);
  t.after(() => unsubscribe(`coordd:${name}`, listener));
  return messages;
}

export async function aborted(signal) {
  if (!signal.aborted) await once(signal, "abort");
  return signal.reason;
}

/** Returns a check for assert.rejects. */
export function domException(name) {
  return (error) => error instanceof DOMException && error.name === name;
}

export function unreachable() {
  assert.fail("the callback must not run");
}
