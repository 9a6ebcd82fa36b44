// The holder for the TypeScript client. ../doc.go describes the protocol.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "../../../clients/typescript/dist/index.js";

let client;
const stop = new AbortController();
const finish = new AbortController();
const finished = once(finish.signal, "abort");

const write = (id, result, message) => console.log(JSON.stringify({ result, id, message }));

async function plain(acquired, work) {
  const hold = await acquired;
  await work(hold);
  await hold.release();
}

async function using(acquired, work) {
  await using hold = await acquired;
  await work(hold);
}

const ways = {
  "request": (name, work) => client.locks.request(name, work),
  "request shared": (name, work) => client.locks.request(name, { mode: "shared" }, work),
  "request ifAvailable": (name, work) => client.locks.request(name, { ifAvailable: true }, work),
  "request steal": (name, work) => client.locks.request(name, { steal: true }, work),
  "requestAll": (name, work) => client.locks.requestAll([name, `${name}+`], work),
  "acquire": (name, work) => plain(client.locks.acquire(name), work),
  "acquireAll": (name, work) => plain(client.locks.acquireAll([name, `${name}+`]), work),
  "await using": (name, work) => using(client.locks.acquire(name), work),
  "Semaphore.request": (name, work) => client.semaphore(name, 1).request(work),
  "Semaphore.acquire": (name, work) => plain(client.semaphore(name, 1).acquire(), work),
  "Election.campaign": (name, work) => plain(client.election(name).campaign("me"), work),
  "Election.run": (name, work) => client.election(name).run("me", { signal: stop.signal }, work),
  "Once.run": (name, work) => client.once(name).run(work),
  "Flight.do": (name, work) => client.flight(name.slice(0, -2)).do("0", work),
  "Queue.get": (name, work) => plain(client.queue(name).get(), work),
  "Queue.process": (name, work) => client.queue(name).process(work),
  "Queue.work": (name, work) => client.queue(name).work({ signal: stop.signal, grace: 0 }, work),
  async "Queue.deliveries"(name, work) {
    for await (const job of client.queue(name)) return await work(job);
  },
};

/** Each of these returns once the work has been told to stop. */
const listeners = {
  signal: ({ signal }) => signal.aborted || once(signal, "abort"),
  async check(hold) {
    while (!hold.lost) await delay(50);
  },
};

const commands = {
  client: ({ ttl }) => void (client = new Client({ ttl: 1000 * ttl })),
  work: ({ id, way, listen, cleanup }) => ways[way](id, async (hold) => {
    write(id, "held");
    await listeners[listen](hold);
    write(id, "told");
    await (cleanup ? delay(1000 * cleanup) : finished);
  }),
  ping() {},
  finish: () => finish.abort(),
  stop: () => stop.abort(),
  shutdown: () => client.shutdown({ grace: 0 }),
  close: () => client.close(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const run = async () => commands[command.do](command);
  run().then(() => write(command.id, "ok"), (error) => write(command.id, "error", String(error)));
}
process.exit();
