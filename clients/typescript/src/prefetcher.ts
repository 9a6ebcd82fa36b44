// Decides when a worker prefetches jobs, and how many (rule K34).

import { MAX_WAIT } from "./batch-memory.js";
import type { Batch, Slot } from "./batch.js";
import type { Calls } from "./calls.js";
import { Cancellation, onAbort, type Signal } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { isRefusal } from "./errors.js";
import type { Prefetching } from "./prefetchers.js";
import { ignore } from "./waiting.js";

const MIN_BACKLOG = 8;

/** The window holds this many ms of work per unit of concurrency. Jobs that take longer are not prefetched. */
const WINDOW_TIME = 10;
const LONGEST_SAMPLE = 2 * WINDOW_TIME;
const FIRST_WINDOW = 16;
const MAX_WINDOW = 1024;

/** In characters of base64, which encode 128 KiB and 1 MiB. */
const MIN_WINDOW_SIZE = (4 / 3) * 2 ** 17;
const MAX_WINDOW_SIZE = (4 / 3) * 2 ** 20;

/** How many ms a window above the minimum size may take to arrive. */
const MAX_TRANSFER = 250;

/** With this many batches that have no running job, the acknowledgements are not keeping up. */
const MAX_IDLE_BATCHES = 8;

/** Sends a prefetch request in a session. */
export type Prefetch = (session: Batch["session"], count: number) => Batch;

export class Prefetcher implements Prefetching {
  /** The batches that have not ended. */
  readonly #batches = new Set<Batch>();
  /** Those that have waiting jobs, in order. */
  readonly #ready: { batch: Batch; timer: NodeJS.Timeout }[] = [];
  /** Aborts the request in flight. */
  #request: { recalled: Cancellation; ended: Promise<void> } | undefined;
  #requeues: Promise<void> | undefined;
  /** Whether the latest delivery has reported enough jobs to prefetch. */
  #backlog = false;
  /** The moving average of the jobs' duration, in ms. */
  #duration: number | undefined;
  /** How many jobs like the latest ones may be in transit. */
  #fitting = 0;
  /** The window of the latest request. */
  #window = 0;
  /** Limits the window, and doubles with each request. */
  #limit: number;
  /** The number of prefetched jobs that have started since the last recall. */
  #started = 0;

  constructor(
    private readonly calls: Calls,
    private readonly concurrency: number,
    private readonly prefetch: Prefetch,
  ) {
    this.#limit = Math.max(FIRST_WINDOW, concurrency);
  }

  /** Set while an ordinary receive could overtake prefetched jobs. */
  get pending(): Promise<void> | undefined {
    return this.#requeues ?? this.#request?.ended;
  }

  get requests(): Promise<unknown>[] {
    return [...this.#batches.values().flatMap(({ requests }) => requests)];
  }

  get running(): number {
    return this.#batches.values().reduce((sum, { running }) => sum + running, 0);
  }

  get busy(): boolean {
    return this.#ready.length > 0 || this.requests.length > 0;
  }

  /** Records the backlog that an ordinary delivery has reported, and the size of its element. */
  delivered(backlog: number, size: number): void {
    this.#backlog = backlog >= MIN_BACKLOG;
    this.#fitting = fitting(1, size, MAX_TRANSFER);
  }

  /** Records how long a job has taken. One slow job does not stop the prefetching. */
  finished(ms: number): void {
    const sample = Math.min(ms, LONGEST_SAMPLE);
    this.#duration = this.#duration === undefined ? sample : this.#duration + (sample - this.#duration) / 8;
  }

  /** Claims the next job, which the caller must start now. It also requests more jobs if that is due. */
  next(): Slot | undefined {
    const [first] = this.#ready;
    const slot = first?.batch.start();
    if (slot) this.#started++;
    if (first && !slot) void this.recall();
    else if (first?.batch.waiting === 0) clearTimeout(this.#ready.shift()?.timer);
    if (this.#backlog && !this.#request && !this.#requeues) this.#refill();
    return slot;
  }

  /** Requeues all jobs that have not started, and prefetches no more until the next ordinary delivery. */
  recall(): Promise<void> | undefined {
    this.#backlog = false;
    if (this.#ready.length === 0 && !this.#request) return this.#requeues;
    this.#limit = Math.max(FIRST_WINDOW, this.#started / 2); // whatever caused the recall might recur as soon
    this.#started = 0;
    this.#request?.recalled.abort();
    for (const { timer } of this.#ready.splice(0)) clearTimeout(timer);
    const requeues = Promise.all([this.#request?.ended, ...this.#batches.values().map((batch) => batch.recall())]).then(() => {
      if (this.#requeues === requeues) this.#requeues = undefined;
    });
    return (this.#requeues = requeues);
  }

  giveWay(): Promise<void> | undefined {
    this.#duration = LONGEST_SAMPLE;
    return this.recall();
  }

  /** Waits until the cluster has the outcome of every job. Call it once no job is running. */
  async close(): Promise<void> {
    await this.recall();
    await Promise.all(this.#batches.values().map(({ ended }) => ended));
  }

  #refill(): void {
    const duration = this.#duration ?? Infinity;
    if (duration >= WINDOW_TIME) return;
    const window = Math.min(this.#limit, (this.concurrency * WINDOW_TIME) / duration, MAX_WINDOW, this.#fitting);
    let waiting = 0;
    for (const { batch } of this.#ready) waiting += batch.waiting;
    if (waiting > Math.min(window, this.#window) / 2) return;
    const needed = this.calls.extraSessions.admit();
    if (!needed || [...this.#batches].filter(({ running }) => running === 0).length >= MAX_IDLE_BATCHES) return;
    this.#window = window;
    this.#limit = Math.min(2 * this.#limit, MAX_WINDOW);
    this.#backlog = false;
    const recalled = new Cancellation();
    // The next ordinary receive reports any error.
    const ended = this.#fetch(Math.ceil(window - waiting), recalled, needed).catch(ignore).finally(() => (this.#request = undefined));
    this.#request = { recalled, ended };
  }

  /** Requests a batch. `needed` aborts if another call needs its session. */
  async #fetch(count: number, recalled: Signal, needed: Signal): Promise<void> {
    const { calls } = this;
    const session = await calls.pool.take(recalled).catch((error: unknown) => {
      if (isRefusal(error, "LIMIT")) calls.extraSessions.recall(error);
      throw error;
    });
    if (recalled.aborted) {
      calls.pool.put(session);
      return;
    }
    const batch = this.prefetch(session, count);
    this.#batches.add(batch);
    const forget = onAbort(needed, () => void this.recall());
    void batch.ended.then(forget).then(() => this.#batches.delete(batch));
    await batch.arrived;
    if (batch.waiting === 0) return batch.recall();
    const { batch: elements, backlog } = batch.received;
    this.#backlog = backlog > 0;
    this.#fitting = fitting(elements.length, elements.reduce((sum, { length }) => sum + length, 0), batch.transferTime);
    // The thread requeues the jobs at this time anyway. The timer frees the session even if no job slot becomes free.
    this.#ready.push({ batch, timer: setTimeout(() => void this.recall(), MAX_WAIT).unref() });
  }
}

/** Returns how many jobs may be in transit, given the count, total size and transfer time of the latest ones. */
function fitting(count: number, size: number, ms: number): number {
  const budget = Math.min(Math.max((size * MAX_TRANSFER) / (ms || Number.EPSILON), MIN_WINDOW_SIZE), MAX_WINDOW_SIZE);
  return Math.floor((budget * count) / (size + 1));
}
