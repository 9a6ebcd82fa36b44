import { monotonic } from "./clock.js";

const SHORTEST_PAUSE = 100;

/** Slows a worker down from a failure until its next success: it admits one job after each pause (rule K14). */
export class Pacer {
  /** 0 unless the worker is failing. */
  #pause = 0;
  /** A worker that has never succeeded may be broken from its start. */
  #limit = Infinity;
  #next = 0;

  /** A `longestPause` of 0 disables the backoff. */
  constructor(private readonly longestPause: number) {}

  /** The current interval between jobs, in ms. */
  get pause(): number {
    return this.#pause;
  }

  get failing(): boolean {
    return this.#pause > 0;
  }

  /** The ms until it admits a job. */
  get remaining(): number {
    return Math.max(this.#next - monotonic(), 0);
  }

  succeeded(): void {
    this.#pause = this.#next = 0;
    this.#limit = SHORTEST_PAUSE;
  }

  /** A retry that fails again says little about the worker, so it prolongs the pauses less than a first attempt. */
  failed(attempt: number): void {
    this.#limit = Math.min(Math.max(attempt === 1 ? 4 * this.#limit : this.#limit, attempt * SHORTEST_PAUSE), this.longestPause);
    this.#begin(Math.max(this.#pause, SHORTEST_PAUSE));
  }

  /** Reports whether a job may begin now. It may not if the worker had asked for it before a failure. */
  admit(): boolean {
    if (this.remaining > 0) return false;
    if (this.failing) this.#begin(Math.min(2 * this.#pause, this.#limit));
    return true;
  }

  #begin(pause: number): void {
    this.#pause = Math.min(pause, this.longestPause);
    this.#next = monotonic() + this.#pause;
  }
}
