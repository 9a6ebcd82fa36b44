// Calls that a client makes only to be faster give way when a quota runs out (rules K9, K33 and K34).

import { Cancellation, type Signal } from "./cancellation.js";
import { monotonic } from "./clock.js";
import { isRefusal, type RefusedError } from "./errors.js";
import { backoff, sleep } from "./waiting.js";

/** After a LIMIT error: the time in which the extra calls' sessions should close, and the time until new ones are admitted. */
const RETRY_WINDOW = 3000;
const SUSPENSION = 60_000;

/** One kind of extra calls, such as the readers that have joined another one in the cluster. */
export class Extras {
  #recalled: Cancellation | undefined;
  #recalledAt = -Infinity;

  /** Returns the signal that recalls an extra call, or undefined if none may be made. */
  admit(): Signal | undefined {
    return monotonic() - this.#recalledAt < SUSPENSION ? undefined : (this.#recalled ??= new Cancellation());
  }

  /** Recalls the admitted calls, and returns the ms since any were last recalled. */
  recall(error: RefusedError): number {
    if (this.#recalled) this.#recalledAt = monotonic();
    this.#recalled?.abort(error);
    this.#recalled = undefined;
    return monotonic() - this.#recalledAt;
  }
}

/** Recalls the extra calls and backs off if they might have caused the error. Otherwise, it throws the error. */
export async function makeRoom(suspects: Extras[], error: unknown, signal: Signal): Promise<void> {
  if (!isRefusal(error, "LIMIT")) throw error;
  const elapsed = Math.min(...suspects.map((extras) => extras.recall(error)));
  if (elapsed >= RETRY_WINDOW || error.metadata.resource === "holds") throw error; // a recall frees no holds
  await sleep(Math.min(backoff(0) + elapsed, backoff(Infinity)), signal);
}
