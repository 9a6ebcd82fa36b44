// A stand-in for the part of Vitest that the manual uses. Like Vitest, it takes its clock from @sinonjs/fake-timers.

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const fakeTimers = createRequire(import.meta.url)(String(process.env.FAKE_TIMERS));
const cleanups: (() => unknown)[] = [];
let clock: { tickAsync(ms: number): Promise<number> };

export const vi = {
  useFakeTimers(): void {
    const toFake = Object.keys(fakeTimers.timers).filter((name) => name !== "nextTick" && name !== "queueMicrotask");
    clock = fakeTimers.install({ now: Date.now(), toFake });
  },
  advanceTimersByTimeAsync: (ms: number) => clock.tickAsync(ms),
};

export function expect<T>(actual: T): { toBe(expected: T): void } {
  return { toBe: (expected) => assert.equal(actual, expected) };
}

export function onTestFinished(cleanup: () => unknown): void {
  cleanups.push(cleanup);
}

export async function test(name: string, body: () => Promise<void>): Promise<void> {
  await body();
  for (const cleanup of cleanups) await cleanup();
  console.log("passed:", name);
}
