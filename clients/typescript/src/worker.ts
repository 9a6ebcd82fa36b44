// One call of Queue.work (rule K14).

import type { Call, Calls } from "./calls.js";
import { Cancellation, onAbort, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import type { Delivery } from "./delivery.js";
import { ClientClosedError, CoorddError, isRefusal, messageOf, QueueClosedError } from "./errors.js";
import { Undecodable } from "./json.js";
import { Loop, reportFailure, runWithGrace, Throttle } from "./loops.js";
import { Pacer } from "./pacer.js";
import { ignore, Waiters } from "./waiting.js";

/** With this priority, a failing worker gets an element only if no other receiver waits. */
const LOWEST_PRIORITY = -(2 ** 31);

/** Shorter pauses are not reported, unless they have reached the maximum. */
const NOTABLE_PAUSE = 1000;

export interface Work<T> {
  what: string;
  concurrency: number;
  grace: number;
  maxBackoff: number;
  capacity: number;
  receive: (call: Partial<Call>, priority: number | undefined, capacity: number) => Promise<Delivery<T>>;
  callback: (job: Delivery<T>) => unknown;
}

export class Worker<T> {
  readonly #pacer: Pacer;
  readonly #backoffReports = new Throttle();
  readonly #jobs = new Set<Promise<void>>();
  /** Wakes the loop that takes elements. */
  readonly #wakeup = new Waiters<undefined>();
  /** Begins the grace period. A shutdown does not, because it has a grace period of its own. */
  readonly #stop = new Cancellation();
  #reportedCapacity: number | undefined;

  constructor(
    private readonly calls: Calls,
    private readonly work: Work<T>,
  ) {
    this.#pacer = new Pacer(work.maxBackoff);
  }

  async run(signal: Signal | undefined): Promise<void> {
    const { calls } = this;
    calls.throwIfClosed();
    const forget = onAbort(signal, (reason) => this.#stop.abort(reason));
    try {
      await withSignals([signal, calls.draining], (taking) => calls.pending(taking, (signal) => this.#takeAll(signal)));
    } catch (error) {
      const stopped = signal?.aborted || (calls.draining.aborted && error instanceof ClientClosedError);
      if (stopped || error instanceof QueueClosedError) return;
      this.#stop.abort(error);
      throw error;
    } finally {
      await Promise.all(this.#jobs);
      forget();
    }
  }

  async #takeAll(taking: Signal): Promise<never> {
    const loop = new Loop(this.calls, this.work.what, taking);
    for (;;) {
      await this.#awaitTurn(taking);
      const job = await this.#take(loop);
      if (job && !taking.aborted && this.#pacer.admit()) {
        const running = this.#process(job).finally(() => {
          this.#jobs.delete(running);
          this.#wakeup.serve(undefined);
        });
        this.#jobs.add(running);
      } else {
        await job?.requeue().catch(ignore);
      }
    }
  }

  async #awaitTurn(taking: Signal): Promise<void> {
    for (;;) {
      const pause = this.#pacer.remaining;
      if (pause === 0 && this.#jobs.size < this.work.concurrency) return;
      const timer = pause > 0 ? setTimeout(() => this.#wakeup.serve(undefined), Math.ceil(pause)) : undefined;
      await this.#wakeup.wait(taking).finally(() => clearTimeout(timer));
    }
  }

  async #take(loop: Loop): Promise<Delivery<T> | undefined> {
    try {
      return await loop.retry(() => this.#receive(loop));
    } catch (error) {
      if (!(error instanceof Undecodable)) throw error;
      reportFailure(this.work.what, error);
      this.#pacer.admit(); // lengthens the pause, as a job would
      this.#failed(1);
      return undefined;
    }
  }

  /**
   * Receives an element, adopting the queue's capacity if it differs. Each call starts with the worker's own capacity, because
   * otherwise the worker would keep recreating an empty queue with an outdated one.
   */
  async #receive({ signal, establish }: Loop): Promise<Delivery<T>> {
    const { what, receive } = this.work;
    for (let { capacity } = this.work; ; ) {
      try {
        return await receive({ signal, giveBack: true, onAccepted: establish }, this.#pacer.failing ? LOWEST_PRIORITY : undefined, capacity);
      } catch (error) {
        const stored = isRefusal(error, "MISMATCH") ? Number(error.metadata.value) : 0;
        if (!stored || stored === capacity) throw error;
        const message = `the capacity is ${stored}, not ${capacity}; continuing with the stored capacity`;
        if (stored !== this.#reportedCapacity) reportFailure(what, new CoorddError(message, { cause: error }));
        this.#reportedCapacity = capacity = stored;
      }
    }
  }

  #failed(attempt: number): void {
    const { what, maxBackoff } = this.work;
    this.#pacer.failed(attempt);
    if (!this.#pacer.failing || this.#pacer.pause < Math.min(NOTABLE_PAUSE, maxBackoff) || !this.#backoffReports.allow()) return;
    const message = `jobs keep failing, so the worker pauses for up to ${maxBackoff} ms between jobs; to change this, set maxWorkerBackoff`;
    reportFailure(what, new CoorddError(message));
  }

  /** Runs one job, and ends its delivery. It never rejects. */
  async #process(job: Delivery<T>): Promise<void> {
    const { what, grace, callback } = this.work;
    try {
      await runWithGrace(job, this.#stop, grace, callback);
      if (job.interrupted) throw job.signal.reason; // it may have returned before its work was done
      if (job.failed) this.#failed(job.attempt);
      else this.#pacer.succeeded();
      if (!job.released && !job.failed) await job.ack().catch((error: unknown) => reportFailure(what, error));
    } catch (error) {
      if (this.#stop.aborted || this.calls.stopping) {
        if (!job.interrupted) reportFailure(what, error);
        await job.requeue().catch(ignore); // the stop may be the cause, also through a signal to a child process
      } else {
        const open = !job.released && !job.lost;
        if (open || job.failed) this.#failed(job.attempt);
        reportFailure(what, error);
        if (open) await job.nack(messageOf(error)).catch(ignore);
      }
    }
    await job.release().catch(ignore);
  }
}
