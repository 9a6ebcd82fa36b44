// The work that the samples protect. It has no lock of its own, and writes what it does into the test's journal.
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";

const { setTimeout } = globalThis; // before Vitest replaces it
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const record = (event, value) => appendFileSync("journal", `${event} ${value}\n`);

let running;

/** Takes a shared lock, which only the end of the client releases. */
export function holdUntilExit(client) {
  running = client.locks.acquire(`running/${process.env.SHOP}`, { mode: "shared" });
}

/** Counts so slowly that two callers without a lock get the same number. */
export async function nextNumber() {
  (await running).throwIfLost();
  const number = Number(readFileSync("counter", "utf8")) + 1;
  await sleep(Math.random() * 500);
  writeFileSync("counter", String(number));
  record("number", number);
  return number;
}

/** Uses a slot for 1.5 s on average, which sets the pace of the test. */
export async function printInvoice(number, slot) {
  record("begin", slot);
  await sleep(Math.random() * 3000);
  record("end", slot);
}
