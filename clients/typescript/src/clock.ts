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

/** Returns the ms since the start of the process, which are the same in all its threads. */
export function monotonic(): number {
  return uptime() * 1000;
}

export function now(): Instant {
  return { monotonic: monotonic(), wall: wall() };
}

/** The fake timers of Vitest and Sinon may be installed before this module loads. Their clock keeps the originals. */
function original<Name extends keyof typeof timers>(name: Name): (typeof timers)[Name] {
  const { clock } = timers[name] as { clock?: Record<string, (typeof timers)[Name]> };
  return clock?.[`_${name}`] ?? timers[name];
}

export const setTimeout = original("setTimeout");
export const clearTimeout = original("clearTimeout");
export const setInterval = original("setInterval");
export const setImmediate = original("setImmediate");
