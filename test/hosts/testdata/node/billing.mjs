// The work that the samples protect. It has no lock of its own, and writes what it does into the test's journal.
// The test makes requests long by creating the files that ../../outage_linux_test.go describes.
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";

const { setTimeout } = globalThis; // before Vitest replaces it
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const record = (event, value) => appendFileSync("journal", `${event} ${value}\n`);

let running;

/** Takes a shared lock, which only the end of the client releases. */
export function holdUntilExit(client) {
  if (process.env.RUNNING) running = client.locks.acquire(process.env.RUNNING, { mode: "shared" });
}

/** Counts so slowly that two callers without a lock get the same number. */
export async function nextNumber() {
  (await running)?.throwIfLost();
  if (existsSync("stall")) {
    renameSync("stall", "stalled");
    while (existsSync("stalled")) await sleep(100);
    throw new Error("a later holder has written");
  }
  const number = Number(readFileSync("counter", "utf8")) + 1;
  await sleep(Math.random() * 500);
  writeFileSync("counter", String(number));
  record("number", number);
  return number;
}

/** Uses a slot for 1.5 s on average, which sets the pace of the test. */
export async function printInvoice(number, slot, signal) {
  record("begin", slot);
  for (let pages = existsSync("endless") ? Infinity : Math.random() * 30; pages > 0 && !signal.aborted; pages--) await sleep(100);
  record("end", slot);
  signal.throwIfAborted();
}
