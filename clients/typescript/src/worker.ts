// One call of Queue.work (rule K14).

import type { Calls } from "./calls.js";
import { Cancellation, onAbort, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import type { Delivery } from "./delivery.js";
import { ClientClosedError, messageOf, QueueClosedError } from "./errors.js";
import { Undecodable } from "./json.js";
import { persist, reportFailure, runWithGrace } from "./loops.js";
import { Pacer } from "./pacer.js";
import { ignore, Waiters } from "./waiting.js";

/** With this priority, a failing worker gets an element only if no other receiver waits. */
const LOWEST_PRIORITY = -(2 ** 31);

export interface Work<T> {
  what: string;
  concurrency: number;
  grace: number;
  receive: (signal: Signal, priority: number | undefined) => Promise<Delivery<T>>;
  callback: (job: Delivery<T>) => unknown;
}

export class Worker<T> {
  readonly #pacer = new Pacer();
  readonly #jobs = new Set<Promise<void>>();
  /** Wakes the loop that takes elements. */
  readonly #wakeup = new Waiters<undefined>();
  /** Begins the grace period. A shutdown does not, because it has a grace period of its own. */
  readonly #stop = new Cancellation();

  constructor(
    private readonly calls: Calls,
    private readonly work: Work<T>,
  ) {}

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
    for (;;) {
      await this.#awaitTurn(taking);
      const job = await this.#take(taking);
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

  async #take(taking: Signal): Promise<Delivery<T> | undefined> {
    const { what, receive } = this.work;
    try {
      return await persist(this.calls, what, taking, () => receive(taking, this.#pacer.failing ? LOWEST_PRIORITY : undefined));
    } catch (error) {
      if (!(error instanceof Undecodable)) throw error;
      reportFailure(what, error);
      this.#pacer.failed(1);
      return undefined;
    }
  }

  /** Runs one job, and ends its delivery. It never rejects. */
  async #process(job: Delivery<T>): Promise<void> {
    const { what, grace, callback } = this.work;
    try {
      await runWithGrace(job, this.#stop, grace, callback);
      if (job.failed) this.#pacer.failed(job.attempt);
      else this.#pacer.succeeded();
      if (!job.released) await job.ack().catch((error: unknown) => reportFailure(what, error));
    } catch (error) {
      if (this.#stop.aborted || this.calls.stopping) {
        await job.requeue().catch(ignore); // the stop may be the cause, also through a signal to a child process
      } else {
        const open = !job.released && !job.lost;
        if (open || job.failed) this.#pacer.failed(job.attempt);
        reportFailure(what, error);
        if (open) await job.nack(messageOf(error)).catch(ignore);
      }
    }
    await job.release().catch(ignore);
  }
}
