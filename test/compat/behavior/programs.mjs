// The TypeScript programs of TestBehavior, whose comment describes the protocol.

import { appendFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

const [entry, mode, prefix, ttl] = process.argv.slice(2);
const { Client } = await import(entry);
const client = new Client({ ttl: 1000 * ttl });
const rejects = (promise) => promise.then(() => false, () => true);

async function workUntil(name, isOver) {
  for (; !isOver(); await delay(100)) appendFileSync(name, ".");
}

async function forgottenAck() {
  const queue = client.queue(`${prefix}jobs`);
  await queue.put("ada");
  const began = performance.now();
  for await (const job of queue) if (job.attempt > 6 || performance.now() - began > 2000) return job.attempt <= 6;
}

if (mode === "mistakes") {
  const queue = client.queue(`${prefix}values`);
  console.log("not_json", await rejects(queue.put(new Map([[1, 2]]))));
  console.log("error_value", await rejects(queue.put(new Error("disk full"))));
  console.log("promise_value", await rejects(queue.put(Promise.resolve(1))));
  console.log("forgotten_ack", await forgottenAck());
  process.exit(0);
}

const programs = {
  signal: (name) => client.locks.request(prefix + name, ({ signal }) => workUntil(name, () => signal.aborted)),
  polls: (name) => client.locks.request(prefix + name, (lock) => workUntil(name, () => lock.lost)),
  ignores_loss: (name) => client.locks.request(prefix + name, () => workUntil(name, () => false)),
  async leader(name) {
    const { signal } = await client.election(prefix + name).campaign("a");
    await workUntil(name, () => signal.aborted);
  },
};
process.on("SIGTERM", () => client.close());
console.log(...Object.keys(programs));
for (const [name, program] of Object.entries(programs)) program(name).catch(console.error);
