// The local queue of calls that wait for the same thing (rule K9).

import { type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, monotonic, setTimeout } from "./clock.js";
import type { Extras } from "./extras.js";
import { abortable, Gate, ignore, within } from "./waiting.js";

/** Each reader needs a session and a connection while it waits in the cluster. */
const MAX_READERS = 32;

/** How long a granted reader waits for earlier ones. They could be behind a writer that is waiting for this reader. */
const ORDER_WAIT = 100;

/** Sends one call to the cluster at a time, except that consecutive readers of a lock wait there together. */
export class LocalQueue extends Gate {
  /** Whether the cluster has accepted any of these calls. */
  accepted = false;
  /** The readers that have passed on their turn. Each promise resolves when its call ends. */
  readonly readers = new Set<Promise<void>>();
}

/** The turn of a call that has entered its queue's gate. */
export class Turn {
  readonly #ahead: Promise<unknown> | undefined;
  /** Set once the turn has been passed on. */
  #endRead: (() => void) | undefined;

  constructor(private readonly queue: LocalQueue) {
    if (queue.readers.size > 0) this.#ahead = Promise.all(queue.readers);
  }

  /** Does the work after the earlier readers' calls have ended, or at `end`. */
  alone<T>(work: () => Promise<T>, end: number, signal: Signal): Promise<T> {
    const ahead = this.#ahead;
    return ahead ? inTime((limit) => abortable(ahead, limit), end, signal).then(work) : work();
  }

  /** Does a reader's work without waiting for the earlier readers, unless it is recalled. */
  async read<T>(work: (signal: Signal) => Promise<T>, end: number, signal: Signal, extras: Extras): Promise<T> {
    const recalled = this.#ahead && extras.admit();
    try {
      if (recalled) return await withSignals([signal, recalled], work);
    } catch (error) {
      if (!recalled?.aborted) throw error;
    }
    return this.alone(() => work(signal), end, signal);
  }

  /** Lets the next call start while a reader waits for its grant. Web Locks requires that grants are delivered in order. */
  async passDuring<T>(grant: Promise<T>, pass: boolean): Promise<T> {
    const { readers } = this.queue;
    if (pass && !this.#endRead && readers.size + 1 < MAX_READERS) {
      const { promise: ended, resolve }: PromiseWithResolvers<void> = Promise.withResolvers();
      this.#endRead = () => {
        readers.delete(ended);
        resolve();
      };
      readers.add(ended);
      this.queue.leave();
    }
    await grant;
    if (this.#ahead) await within(ORDER_WAIT, this.#ahead).catch(ignore);
    return grant;
  }

  end(): void {
    if (this.#endRead) this.#endRead();
    else this.queue.leave();
  }
}

/** Waits, and returns false if the monotonic clock reaches `end` first. */
export function inTime(wait: (signal: Signal) => Promise<unknown>, end: number, signal: Signal): Promise<boolean> {
  if (end === Infinity) return wait(signal).then(() => true);
  return withSignals([signal], async (cancellation) => {
    const timer = setTimeout(() => cancellation.abort(), Math.max(Math.ceil(end - monotonic()), 0) + 1);
    try {
      await wait(cancellation);
      return true;
    } catch (error) {
      if (signal.aborted || !cancellation.aborted) throw error;
      return false;
    } finally {
      clearTimeout(timer);
    }
  });
}
