// Runs every long-running call of the TypeScript client. See programs_linux_test.go for the output.
import { subscribe } from "node:diagnostics_channel";
import { readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Client, HoldLostError } from "../../../clients/typescript/dist/index.js";

const interval = 250;
const prefix = process.argv[2];
const client = new Client({ ttl: 20_000 });

async function hold(name, { signal, token }) {
  while (!signal.aborted) {
    console.log(`${name} holds ${token}`);
    await sleep(interval);
  }
  if (signal.reason instanceof HoldLostError) console.log(name, "lost");
}

async function standBy() {
  for (;;) {
    await client.election("app/standby").run("node", async () => {
      console.log("standby elected");
      await sleep(interval);
    });
  }
}

async function receiveAll(queue) {
  for await (const job of queue) {
    await job.ack();
    console.log("deliveries", job.value);
  }
}

async function printAll(name, values) {
  for await (const value of values) console.log(name, inspect(value, { compact: true, breakLength: Infinity }));
}

subscribe("coordd:failed", ({ error }) => console.warn(`failed: ${error}`));
process.on("SIGUSR2", () => client.ping().then(() => "ok", String).then((result) => console.log("ping", result)));
process.on("SIGWINCH", () => {
  globalThis.gc();
  console.log("usage", readdirSync("/proc/self/task").length, process.memoryUsage().heapUsed);
});

if (process.env.DRILL_LOCKS) {
  void client.locks.request(`${prefix}/lock`, (lock) => hold("lock", lock)).catch((error) => console.log(`lock lost ${error}`));
  void client.locks.request("app/queue", ({ token }) => console.log(`granted ${token}`));
}

await Promise.race([
  client.election(`${prefix}/leader`).run("node", (leadership) => hold("leader", leadership)),
  client.queue(`${prefix}/job`, { capacity: 100 }).work((job) => hold("job", job)),
  standBy(),
  client.queue(`${prefix}/work`, { capacity: 100 }).work({ concurrency: 2 }, (job) => console.log("work", job.value)),
  receiveAll(client.queue(`${prefix}/deliveries`, { capacity: 100 })),
  printAll("observe", client.election("app/primary").observe()),
  printAll("owners", client.shards("app/routes", 1).observe()),
  printAll("watch", client.map("app/config").watch()),
]);
throw new Error("a loop returned");
