// Which jobs of a batch have started and finished (rule K34). This is in shared memory, so that the renewal thread can
// acknowledge and requeue jobs while another job blocks the event loop.

/** How long a prefetched job may wait for its start, in ms. */
export const MAX_WAIT = 40;

// The cells: the index of the next job or CLOSED, the number of finished jobs, 1 if the thread knows that it must collect
// them, and then their indexes.
const NEXT = 0;
const FINISHED = 1;
const ANNOUNCED = 2;
const INDEXES = 3;

const CLOSED = -1;

/** The program's thread calls `start` and `finish`. The renewal thread calls `close` and `collect`. */
export class BatchMemory {
  readonly #cells: Int32Array;
  /** How many indexes this thread has written or collected. */
  #count = 0;

  constructor(readonly buffer: SharedArrayBuffer) {
    this.#cells = new Int32Array(buffer);
  }

  static forJobs(jobs: number): BatchMemory {
    return new BatchMemory(new SharedArrayBuffer((INDEXES + jobs) * Int32Array.BYTES_PER_ELEMENT));
  }

  /** Claims the next job. It fails after `close`, so no job both starts and is requeued. */
  start(index: number): boolean {
    return Atomics.compareExchange(this.#cells, NEXT, index, index + 1) === index;
  }

  /** Lets no more jobs start, and returns how many have. Call it only once. */
  close(): number {
    return Atomics.exchange(this.#cells, NEXT, CLOSED);
  }

  /** Records a successful job, and reports whether the thread must be told to collect it. */
  finish(index: number): boolean {
    this.#cells[INDEXES + this.#count] = index;
    Atomics.store(this.#cells, FINISHED, ++this.#count);
    return Atomics.exchange(this.#cells, ANNOUNCED, 1) === 0;
  }

  /** Returns the jobs that have finished since the last call. */
  collect(): number[] {
    Atomics.store(this.#cells, ANNOUNCED, 0);
    const from = this.#count;
    this.#count = Atomics.load(this.#cells, FINISHED);
    return Array.from(this.#cells.subarray(INDEXES + from, INDEXES + this.#count));
  }
}
