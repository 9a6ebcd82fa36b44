// Retry and graceful shutdown logic shared by leader loops, workers and watches.

import type { Calls } from "./calls.js";
import { onAbort, type Signal } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { messageOf } from "./errors.js";
import { publish, Throttle } from "./events.js";
import type { Hold } from "./hold.js";
import { actionFor } from "./policy.js";
import { backoff, sleep } from "./waiting.js";

export function reportFailure(object: string, error: unknown): void {
  publish("failed", { object, reason: messageOf(error), error });
}

/** Applies the error policy to the requests of one long-running call (rule K24). */
export class Loop {
  readonly #reports = new Throttle();
  #established = false;

  constructor(
    readonly calls: Calls,
    private readonly what: string,
    readonly signal: Signal | undefined,
  ) {}

  /** Records that the cluster has accepted the call, so a later rejection does not indicate a misconfiguration. */
  readonly establish = (): void => {
    this.#established = true;
  };

  /** Retries an operation until it succeeds, the signal aborts or the policy says to stop. */
  async retry<T>(operation: () => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        return await operation();
      } catch (error) {
        if (actionFor(error, this.#established) === "stop") throw error;
        if (this.#reports.allow()) reportFailure(this.what, error);
      }
      await this.backOff(failures);
    }
  }

  backOff(failures: number): Promise<void> {
    return this.calls.pending(this.signal, (signal) => sleep(backoff(failures), signal));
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
