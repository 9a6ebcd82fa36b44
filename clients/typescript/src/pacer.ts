import { Cancellation } from "./cancellation.js";
import { monotonic } from "./clock.js";

export const FIRST_INTERVAL = 100;

/** Lets a worker retry one job per interval, from a failure until its next success (rule K32). */
export class Pacer {
  /** In ms, and 0 unless the worker is backing off. */
  interval = 0;
  /** Aborts when the current backoff ends. */
  recovered = new Cancellation();
  /** Whether the latest failure was caused by the session limit. */
  lacksSessions = false;
  #end = 0;

  /** A `maxInterval` of 0 disables the backoff. */
  constructor(private readonly maxInterval: number) {}

  /** The rest of the current interval, in ms. */
  get remaining(): number {
    return Math.max(this.#end - monotonic(), 0);
  }

  succeeded(): void {
    if (this.interval === 0) return;
    this.interval = this.#end = 0;
    this.recovered.abort();
    this.recovered = new Cancellation();
  }

  /** If fresh jobs restarted the interval, steady arrivals would starve the retries. */
  failed(attempt: number, lacksSessions: boolean): void {
    this.lacksSessions = lacksSessions;
    if (attempt > 1 || this.interval === 0) this.#restart(this.interval || FIRST_INTERVAL);
  }

  /** Reports whether a job may run. `freshOnly` describes its receive, and an old node might have ignored it. */
  admit(attempt: number, freshOnly: boolean): boolean {
    if (this.remaining > 0) return attempt === 1;
    if (this.interval > 0 && (attempt > 1 || !freshOnly)) this.#restart(2 * this.interval);
    return true;
  }

  #restart(interval: number): void {
    this.interval = Math.min(interval, this.maxInterval);
    this.#end = monotonic() + this.interval;
  }
}
