import { Cancellation } from "./cancellation.js";
import { monotonic } from "./clock.js";

export const FIRST_INTERVAL = 100;

/** A success restores the worker's trust. A failure reduces it by the cost of that attempt number. */
const FULL_TRUST = 24;
const COSTS: Partial<Record<number, number>> = { 1: 8, 2: 1 };

/** Lets a worker retry one job per interval, from a failure until its next success (rule K32). */
export class Pacer {
  /** In ms, and 0 unless the worker is backing off. */
  interval = 0;
  /** Aborts when the current backoff ends. */
  recovered = new Cancellation();
  /** Whether the latest failure was caused by the session limit. */
  lacksSessions = false;
  #end = 0;
  /** While positive, the interval grows by 5% instead of doubling. */
  #trust = 0;

  /** A `maxInterval` of 0 disables the backoff. */
  constructor(private readonly maxInterval: number) {}

  /** The rest of the current interval, in ms. */
  get remaining(): number {
    return Math.max(this.#end - monotonic(), 0);
  }

  succeeded(): void {
    this.#trust = FULL_TRUST;
    if (this.interval === 0) return;
    this.interval = this.#end = 0;
    this.recovered.abort();
    this.recovered = new Cancellation();
  }

  /** If fresh jobs restarted the interval, steady arrivals would starve the retries. */
  failed(attempt: number, lacksSessions: boolean): void {
    this.lacksSessions = lacksSessions;
    this.#trust -= COSTS[attempt] ?? 0;
    if (attempt > 1 || this.interval === 0) this.#restart(this.interval || FIRST_INTERVAL);
  }

  /** Reports whether a job may run. A job that last failed under version 11 can arrive despite `freshOnly`. */
  admit(attempt: number, freshOnly: boolean): boolean {
    if (this.remaining > 0) return attempt === 1;
    if (this.interval > 0 && (attempt > 1 || !freshOnly)) this.#restart((this.#trust > 0 ? 1.05 : 2) * this.interval);
    return true;
  }

  #restart(interval: number): void {
    this.interval = Math.min(interval, this.maxInterval);
    this.#end = monotonic() + this.interval;
  }
}
