// Retry and graceful shutdown logic shared by leader loops, workers and watches.

import type { Calls } from "./calls.js";
import { onAbort, type Signal } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { isRefusal, messageOf, UnavailableError } from "./errors.js";
import { publish } from "./events.js";
import type { Hold } from "./hold.js";
import { backoff, sleep } from "./waiting.js";

export function reportFailure(object: string, error: unknown): void {
  publish("failed", { object, reason: messageOf(error), error });
}

/** Repeats a call while the cluster is unavailable or at a limit. */
export async function persist<T>(calls: Calls, what: string, signal: Signal | undefined, call: () => Promise<T>): Promise<T> {
  for (let failures = 0; ; failures++) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof UnavailableError) && !isRefusal(error, "LIMIT")) throw error;
      reportFailure(what, error);
    }
    await calls.pending(signal, (signal) => sleep(backoff(failures), signal));
  }
}

/** Runs the program's function under a hold, and aborts the hold's signal `grace` ms after `stop`. */
export async function runWithGrace<H extends Hold, T>(hold: H, stop: Signal | undefined, grace: number, callback: (hold: H) => T): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const forget = onAbort(stop, (reason) => (timer = setTimeout(() => hold.interrupt(reason), grace)));
  try {
    return await hold.invoke(() => callback(hold), true);
  } finally {
    forget();
    clearTimeout(timer);
  }
}
