// Starts a real node for a test file, and has the tools that all test files need.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "coordd";

/** A TTL for tests that wait for a renewal or for the end of a lease. It outlasts a stall of some seconds. */
export const shortTTL = 10_000;

/** Starts `coordd dev`, which stops after the tests of the file. */
export async function startNode() {
  const binary = process.env.COORDD_BINARY || "coordd";
  const flags = ["dev", "--nodes", "1", "--port", String(randomInt(10_000, 30_000))];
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

  return {
    endpoint,
    /** Returns a client that is closed at the end of the test. */
    connect(t, options) {
      const client = new Client({ endpoints: endpoint, ...options });
      t.after(() => client.close());
      return client;
    },
    /** Calls the API directly. */
    async api(path, body) {
      const post = body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
      return (await fetch(`http://${endpoint}/v1/${path}`, post)).json();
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
}

/** Waits until the condition is true. */
export async function until(condition) {
  const limit = performance.now() + 60_000;
  while (!(await condition())) {
    assert(performance.now() < limit, `never true: ${condition}`);
    await delay(10);
  }
}

export async function aborted(signal) {
  if (!signal.aborted) await once(signal, "abort");
  return signal.reason;
}

export function deferred() {
  let resolve;
  const promise = new Promise((r) => (resolve = r));
  return { promise, resolve };
}

/** Returns a check for assert.rejects. */
export function domException(name) {
  return (error) => error instanceof DOMException && error.name === name;
}

export function unreachable() {
  assert.fail("the callback must not run");
}
