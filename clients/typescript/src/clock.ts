// The real clocks and timers. A lease runs in the cluster's time, also while a test of the program has replaced
// Date, performance, process.hrtime and the timers. ESLint keeps the other files from using those.

import timers from "node:timers";
import { runInNewContext } from "node:vm";

/** A time on both clocks, in ms. */
export interface Instant {
  monotonic: number;
  wall: number;
}

/** A new context has a Date of its own, which nobody has replaced. */
const wall = runInNewContext("Date.now") as () => number;
const uptime = process.uptime.bind(process);

/** How long the process had been running when this thread's uptime was zero, in ms. */
let offset = 0;

/** Returns the ms since the start of the process. */
export function monotonic(): number {
  return uptime() * 1000 + offset;
}

/**
 * Advances the monotonic clock to a time that the parent thread has read, because Bun and Deno restart the uptime in each thread.
 * The clock still lags by the message's delay. That is safe: a renewal only looks older to the parent than it is.
 */
export function catchUp(parentTime: number): void {
  offset += Math.max(parentTime - monotonic(), 0);
}

/** Returns the ms since `start`, on the clock that has advanced more. */
export function elapsedSince(start: Instant): number {
  return Math.max(monotonic() - start.monotonic, wall() - start.wall);
}

export function now(): Instant {
  return { monotonic: monotonic(), wall: wall() };
}

/** The fake timers of Vitest and Sinon may be installed before this module loads. Their clock keeps the originals. */
function original<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = owner[name] as { clock?: Record<string, Owner[Name]> };
  return clock?.[`_${name}`] ?? owner[name];
}

export const setTimeout = original(timers, "setTimeout");
export const clearTimeout = original(timers, "clearTimeout");
export const setInterval = original(timers, "setInterval");
export const setImmediate = original(timers, "setImmediate");
export const nextTick = original(process, "nextTick");
