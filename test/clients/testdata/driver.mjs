// The driver for the TypeScript client. ../doc.go describes the protocol.

import { once } from "node:events";
import { readdirSync, statSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import * as coordd from "../../../clients/typescript/dist/index.js";

const FAILURES = {
  HoldLostError: "lost",
  AbortError: "lost", // what locks.request says of a revoked lock
  OutcomeUnknownError: "unknown",
  UnavailableError: "unavailable",
  QueueClosedError: "closed",
  TimeoutError: "busy",
  RefusedError: "refused",
};

let client;
/** The holds by id, each with the function that ends its work and a promise for that end. */
const works = new Map();
/** The AbortControllers of workers, by id. */
const stops = new Map();

function write(command, result, fields) {
  console.log(JSON.stringify({ result, id: command.id, ...fields }));
}

function milliseconds(seconds) {
  return seconds === undefined ? undefined : seconds * 1000;
}

/** Works under a hold, and returns the command that has ended the work. */
function work(command, hold) {
  const { promise: ended, resolve: end } = Promise.withResolvers();
  works.set(command.id, { hold, end, ended });
  const { signal } = hold;
  const cancelled = () => write(command, "cancelled");
  write(command, "held", { token: String(hold.token), value: hold.value });
  if (signal.aborted) cancelled();
  signal.addEventListener("abort", cancelled);
  return ended.finally(() => signal.removeEventListener("abort", cancelled));
}

/** Has a function for each command, which returns the fields of the result ok, or nothing. */
const commands = {
  client({ endpoints, name, insecure, token_file: tokenFile, ttl, outage_limit: outageLimit }) {
    const times = { ttl: milliseconds(ttl), outageLimit: milliseconds(outageLimit) };
    client = new coordd.Client({ endpoints, name, insecure, tokenFile, ...times });
  },
  async lock(command, options) {
    await client.locks.request(command.name, options, (lock) => work(command, lock));
  },
  async acquire(command, options) {
    const semaphore = client.semaphore(command.name, command.limit);
    await semaphore.request({ ...options, group: command.group }, (permit) => work(command, permit));
  },
  async campaign(command, options) {
    const leadership = await client.election(command.name).campaign(command.value, options);
    await work(command, leadership);
    await leadership.resign();
  },
  async get(command, options) {
    const delivery = await client.queue(command.name).get(options);
    await ((await work(command, delivery)) === "nack" ? delivery.nack("the test wants it") : delivery.ack());
  },
  async put(command, options) {
    await client.queue(command.name).put(command.value, options);
  },
  async send_all(command, options) {
    return { sent: await client.queue(command.name).sendAll(command.values, options) };
  },
  work(command) {
    const { id, name, concurrency } = command;
    stops.set(id, new AbortController());
    return client.queue(name).work({ concurrency, signal: stops.get(id).signal, grace: 0 }, async ({ value, signal, token }) => {
      if (command.report) write(command, "ran", { token: String(token), value });
      if (value === command.block) commands.block({ seconds: 3600 });
      if (value === command.die) process.kill(process.pid, "SIGKILL");
      if (value === "fail") throw new Error("the cluster is low on patience");
      if (value === "lock") await client.locks.request(name, () => {}).catch((cause) => Promise.reject(new Error("cannot lock", { cause })));
      if (value === "wait") await Promise.all([once(signal, "abort"), write(command, "running")]);
    });
  },
  async load({ name, key }) {
    return { value: await client.map(name).get(key) };
  },
  count({ name, file }) {
    return client.locks.request(name, async (lock) => {
      const value = Number(await readFile(file, "utf8")) + 1;
      await writeFile(file, String(value));
      return { token: String(lock.token), value };
    });
  },
  check: ({ hold }) => works.get(hold).hold.throwIfLost(),
  proclaim: ({ hold, value }) => works.get(hold).hold.proclaim(value),
  block({ seconds }) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds(seconds));
  },
  sockets() {
    return { value: readdirSync("/dev/fd").filter((fd) => statSync(`/dev/fd/${fd}`, { throwIfNoEntry: false })?.isSocket()).length };
  },
  close: () => client.close(),
};

async function run(command) {
  try {
    write(command, "ok", await commands[command.do](command, { timeout: milliseconds(command.timeout) }));
  } catch (error) {
    await works.get(command.id)?.ended; // after a loss, request rejects while its callback still runs
    write(command, FAILURES[error.name] ?? "error", { message: String(error), reason: error.reason, ...coordd.sendProgress(error) });
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  if (["release", "ack", "nack"].includes(command.do)) works.get(command.id).end(command.do);
  else if (command.do === "stop") stops.get(command.id).abort();
  else void run(command);
}
process.exit();
