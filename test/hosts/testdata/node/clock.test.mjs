// Tests for Vitest, which replaces the clocks and timers.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { Client } from "coordd";
import { expect, onTestFinished, test, vi } from "vitest";
import { sleep } from "./billing.mjs";

test("a hold outlasts a day on the fake clock", async () => {
  vi.useFakeTimers();
  const client = new Client({ ttl: 30_000 });
  onTestFinished(() => client.close());

  await client.locks.request("report", async (lock) => {
    await vi.advanceTimersByTimeAsync(24 * 3_600_000);
    expect(lock.lost).toBe(false);
  });
});

test("the server works while the fake clock jumps", async () => {
  vi.useFakeTimers();
  writeFileSync(`${process.env.PORT}.pid`, String(process.pid));
  const { client, server } = await import("./server.mjs");
  const closed = once(server, "close");
  while (!await Promise.race([closed, sleep(500)])) vi.advanceTimersByTime(3_600_000);
  await client.close();
});
