// One call of Queue.work (rules K14 and K32).

import type { Call } from "./call.js";
import { type Calls, Timeout } from "./calls.js";
import { Cancellation, onAbort, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import type { Delivery } from "./delivery.js";
import { ClientClosedError, CoorddError, isRefusal, QueueClosedError, type RefusedError } from "./errors.js";
import { Throttle } from "./events.js";
import { Undecodable } from "./json.js";
import { Loop, reportFailure, runWithGrace } from "./loops.js";
import { FIRST_INTERVAL, Pacer } from "./pacer.js";
import { ignore, Waiters } from "./waiting.js";

/** With this priority, a failing worker gets an element only if no other receiver waits. */
const LOWEST_PRIORITY = -(2 ** 31);

/** Shorter intervals are not reported, unless they have reached the maximum. */
const NOTABLE_INTERVAL = 1000;

/** The fields of a receive request that a worker chooses. */
export interface ReceiveFields {
  capacity?: number;
  priority?: number | undefined;
  fresh_only?: true | undefined;
}

export interface Work<T> {
  what: string;
  concurrency: number;
  grace: number;
  maxBackoff: number;
  capacity: number;
  /** Calls `onReceived` even if the element cannot be decoded. */
  receive: (call: Partial<Call>, fields: ReceiveFields, onReceived: (attempt: number) => void) => Promise<Delivery<T>>;
  callback: (job: Delivery<T>) => unknown;
}

/** An element that the backoff has admitted. It has no job if it could not be decoded. */
interface Admitted<T> {
  job?: Delivery<T>;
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
      await calls.requeued();
      forget();
    }
  }

  async #takeAll(taking: Signal): Promise<never> {
    const loop = new Loop(this.calls, this.work.what, taking);
    for (;;) {
      while (this.#jobs.size >= this.work.concurrency) await this.#wakeup.wait(taking);
      const job = await loop.retry(() => this.#take(loop));
      if (job && !taking.aborted) {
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

  /** Returns the next job, or undefined if the caller must try again. */
  async #take(loop: Loop): Promise<Delivery<T> | undefined> {
    const pacer = this.#pacer;
    if (pacer.lacksSessions) await this.#awaitInterval(loop); // a waiting receive would occupy a session that a running job needs
    if (pacer.interval > 0) {
      const fresh = await this.#takeFresh(loop);
      if (fresh || pacer.remaining > 0) return fresh?.job;
    }
    return (await this.#receive({ signal: loop.signal, onAccepted: loop.establish }, false))?.job;
  }

  /** Waits for a job that has not failed, until the interval elapses or the backoff ends. */
  async #takeFresh(loop: Loop): Promise<Admitted<T> | undefined> {
    const timeout = this.#pacer.remaining;
    const recovered = timeout > FIRST_INTERVAL ? this.#pacer.recovered : undefined; // abandoning a receive costs a session
    try {
      const fresh = await withSignals([recovered, loop.signal], (signal) => this.#receive({ signal, timeout, onAccepted: loop.establish }, true));
      if (fresh) return fresh;
    } catch (error) {
      if (error instanceof Timeout || recovered?.aborted) return undefined;
      if (!isRefusal(error, "UNFIT", "INVALID")) throw error; // version 11 has no fresh_only
    }
    await this.#awaitInterval(loop);
    return undefined;
  }

  async #awaitInterval({ signal }: Loop): Promise<void> {
    while (this.#pacer.remaining > 0) {
      const timer = setTimeout(() => this.#wakeup.serve(undefined), Math.ceil(this.#pacer.remaining));
      await this.#wakeup.wait(signal).finally(() => clearTimeout(timer));
    }
  }

  /** Receives an element. If the backoff does not admit it, the element goes back to the queue and the result is undefined. */
  async #receive(call: Partial<Call>, freshOnly: boolean): Promise<Admitted<T> | undefined> {
    const received = { attempt: 1, admitted: false };
    const onReceived = (attempt: number): void => void Object.assign(received, { attempt, admitted: this.#pacer.admit(attempt, freshOnly) });
    const fields: ReceiveFields = { priority: this.#pacer.interval > 0 ? LOWEST_PRIORITY : undefined, fresh_only: freshOnly || undefined };
    try {
      const job = await this.#withCapacity((capacity) => this.work.receive({ ...call, giveBack: true }, { ...fields, capacity }, onReceived));
      if (received.admitted) return { job };
      await job.requeue().catch(ignore);
      return undefined;
    } catch (error) {
      if (!(error instanceof Undecodable)) throw error;
      reportFailure(this.work.what, error);
      this.#failed(received.attempt, undefined);
      return received.admitted ? {} : undefined;
    }
  }

  /**
   * Runs a receive, adopting the queue's capacity if it differs. Each call starts with the worker's own capacity, because
   * otherwise the worker would keep recreating an empty queue with an outdated one.
   */
  async #withCapacity(receive: (capacity: number) => Promise<Delivery<T>>): Promise<Delivery<T>> {
    for (let { capacity } = this.work; ; ) {
      try {
        return await receive(capacity);
      } catch (error) {
        const stored = isRefusal(error, "MISMATCH") ? Number(error.metadata.value) : 0;
        if (!stored || stored === capacity) throw error;
        const message = `the capacity is ${stored}, not ${capacity}; continuing with the stored capacity`;
        if (stored !== this.#reportedCapacity) reportFailure(this.work.what, new CoorddError(message, { cause: error }));
        this.#reportedCapacity = capacity = stored;
      }
    }
  }

  #failed(attempt: number, limit: RefusedError | undefined): void {
    const { what, maxBackoff } = this.work;
    this.#pacer.failed(attempt, limit?.metadata.limit === "sessions");
    if (maxBackoff === 0 || this.#pacer.interval < Math.min(NOTABLE_INTERVAL, maxBackoff) || !this.#backoffReports.allow()) return;
    const message = `jobs keep failing, so the worker waits up to ${maxBackoff} ms between retries; to change this, set maxWorkerBackoff`;
    reportFailure(what, new CoorddError(message));
  }

  /** Runs one job, and ends its delivery. It never rejects. */
  async #process(job: Delivery<T>): Promise<void> {
    const { what, grace, callback } = this.work;
    try {
      await runWithGrace(job, this.#stop, grace, callback);
      if (job.interrupted) throw job.signal.reason; // it may have returned before its work was done
      if (job.failed) this.#failed(job.attempt, job.limit);
      else if (job.succeeded || !job.released) this.#pacer.succeeded(); // a rejected or requeued job says nothing about the worker
      if (!job.released && !job.failed) await job.ack().catch((error: unknown) => reportFailure(what, error));
    } catch (error) {
      if (this.#stop.aborted || this.calls.stopping) {
        if (!job.interrupted) reportFailure(what, error);
        await job.requeue().catch(ignore); // the stop may be the cause, also through a signal to a child process
      } else {
        const nack = job.released || job.lost ? undefined : job.fail(error).catch(ignore);
        if (job.failed) this.#failed(job.attempt, job.limit);
        reportFailure(what, error);
        await nack;
      }
    }
    await job.release().catch(ignore);
  }
}
