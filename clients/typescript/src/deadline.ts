// The deadline of a session (rule K7). It is in shared memory, so that the program's thread sees every
// renewal at once, even if its event loop has not run for a long time.

import { elapsedSince, type Instant } from "./clock.js";

/** Why a session is lost. */
export const LOSSES = {
  expired: "its lease was not renewed in time",
  over: "the cluster has ended its session",
  revoked: "its session was revoked",
  unrenewed: "the lease renewal thread exited",
  unknown: "an operation on it had an unknown outcome",
  replaced: "the cluster was restored or replaced",
  closed: "the client was closed",
};
export type Loss = keyof typeof LOSSES;

const LOSS_CODES = [undefined, ...(Object.keys(LOSSES) as Loss[])];

// The cells of the memory: the start of the last renewal on both clocks, an index into LOSS_CODES, and 1 during a pause.
const MONOTONIC = 0;
const WALL = 1;
const LOSS = 2;
const PAUSED = 3;

export class Deadline {
  readonly #cells: BigInt64Array;
  readonly #lifetime: number;
  readonly #interval: number;

  constructor(
    private readonly ttl: number,
    readonly memory: SharedArrayBuffer,
  ) {
    this.#cells = new BigInt64Array(memory);
    this.#lifetime = ttl - Math.max(ttl / 10, 50);
    this.#interval = ttl / 3;
  }

  /** Returns the deadline of a session that was opened by a request that began at this time. */
  static after(began: Instant, ttl: number): Deadline {
    const deadline = new Deadline(ttl, new SharedArrayBuffer(4 * BigInt64Array.BYTES_PER_ELEMENT));
    deadline.#store(began);
    return deadline;
  }

  /** Whether the session must not be renewed, because its hold is being released (rule K5). */
  get paused(): boolean {
    return this.#load(PAUSED) === 1;
  }

  set paused(paused: boolean) {
    Atomics.store(this.#cells, PAUSED, paused ? 1n : 0n);
  }

  /** Returns the ms until the next renewal is due (rule K6). */
  untilRenewal(): number {
    return this.#interval - this.#age();
  }

  remaining(): number {
    return this.#lifetime - this.#age();
  }

  /** Returns the ms that work has left to stop, if it is told of the loss now (rule K30). */
  timeToStop(lockDelay: number): number {
    const { ttl } = this;
    const margin = Math.min(Math.max(ttl / 50, 100), ttl / 20);
    const gone = this.loss() === "over" || this.loss() === "replaced";
    return Math.max(gone ? 0 : ttl + 0.98 * lockDelay - this.#age(), ttl / 10) - margin;
  }

  /** Looks at the clocks, and returns why the session is lost, if it is. */
  loss(): Loss | undefined {
    if (this.remaining() <= 0) this.lose("expired");
    return LOSS_CODES[this.#load(LOSS)];
  }

  /** Records a loss. The first one is final, whichever thread records it. */
  lose(loss: Loss): void {
    Atomics.compareExchange(this.#cells, LOSS, 0n, BigInt(LOSS_CODES.indexOf(loss)));
  }

  /** Records a renewal, unless it comes too late or a newer one has overtaken it. */
  renew(began: Instant): void {
    if (!this.loss() && began.monotonic > this.#load(MONOTONIC)) this.#store(began);
  }

  /** The time since the start of the last renewal. */
  #age(): number {
    return elapsedSince({ monotonic: this.#load(MONOTONIC), wall: this.#load(WALL) });
  }

  #load(cell: number): number {
    return Number(Atomics.load(this.#cells, cell));
  }

  #store({ monotonic, wall }: Instant): void {
    Atomics.store(this.#cells, MONOTONIC, BigInt(Math.floor(monotonic)));
    Atomics.store(this.#cells, WALL, BigInt(Math.floor(wall)));
  }
}
