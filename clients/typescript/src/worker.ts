// One call of Queue.work (rules K14, K32 and K34).

import { Batch, type Slot } from "./batch.js";
import type { Call } from "./call.js";
import { type Calls, Timeout } from "./calls.js";
import { Cancellation, onAbort, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, monotonic, setTimeout } from "./clock.js";
import type { Delivery, Received } from "./delivery.js";
import { ClientClosedError, CoorddError, isRefusal, QueueClosedError, type RefusedError } from "./errors.js";
import { Throttle } from "./events.js";
import { Undecodable } from "./json.js";
import { Loop, reportFailure, runWithGrace } from "./loops.js";
import { FIRST_INTERVAL, Pacer } from "./pacer.js";
import { Prefetcher } from "./prefetcher.js";
import { abortable, afterMicrotasks, ignore, nextTurn, Waiters } from "./waiting.js";

/** With this priority, a failing worker gets an element only if no other receiver waits. */
const LOWEST_PRIORITY = -(2 ** 31);

/** Shorter intervals are not reported, unless they have reached the maximum. */
const NOTABLE_INTERVAL = 1000;

/** How long prefetched jobs may run back to back before the event loop gets a turn, in ms. */
const TIME_SLICE = 1;

/** The fields of a receive request that a worker chooses. */
export interface ReceiveFields {
  capacity?: number;
  priority?: number | undefined;
  fresh_only?: true | undefined;
}

export interface Work<T> {
  name: string;
  what: string;
  concurrency: number;
  grace: number;
  maxBackoff: number;
  capacity: number;
  prefetch: boolean;
  /** Calls `onReceived` even if the element cannot be decoded. */
  receive: (call: Partial<Call>, fields: ReceiveFields, onReceived: (received: Received) => void) => Promise<Delivery<T>>;
  /** Returns the call that `receive` makes. */
  request: (fields: ReceiveFields) => Call;
  callback: (job: Delivery<T>) => unknown;
}

/** An element that the backoff has admitted. It has no job if it could not be decoded. */
interface Admitted<T> {
  job?: Delivery<T>;
}

export class Worker<T> {
  readonly #pacer: Pacer;
  readonly #backoffReports = new Throttle();
  readonly #prefetcher: Prefetcher;
  readonly #recall = (): Promise<void> | undefined => this.#prefetcher.recall();
  /** Wakes the loop that takes elements. */
  readonly #wakeup = new Waiters<undefined>();
  /** Begins the grace period. A shutdown does not, because it has a grace period of its own. */
  readonly #stop = new Cancellation();
  #running = 0;
  /** The capacity in the latest receive. */
  #capacity = 0;
  #reportedCapacity: number | undefined;

  constructor(
    private readonly calls: Calls,
    private readonly work: Work<T>,
  ) {
    this.#pacer = new Pacer(work.maxBackoff);
    this.#prefetcher = new Prefetcher(calls, work.concurrency, (session, count) => new Batch(calls, session, work.request({ capacity: this.#capacity }), count));
  }

  async run(signal: Signal | undefined): Promise<void> {
    const { calls } = this;
    calls.throwIfClosed();
    const forget = onAbort(signal, (reason) => this.#stop.abort(reason));
    calls.prefetchers.queues.set(this.#prefetcher, this.work.name);
    try {
      await withSignals([signal, calls.draining], (taking) => calls.pending(taking, (signal) => this.#takeAll(signal)));
    } catch (error) {
      const stopped = signal?.aborted || (calls.draining.aborted && error instanceof ClientClosedError);
      if (stopped || error instanceof QueueClosedError) return;
      this.#stop.abort(error);
      throw error;
    } finally {
      void this.#recall();
      while (this.#running > 0) await this.#wakeup.wait();
      await this.#prefetcher.close();
      await calls.pool.requeued();
      calls.prefetchers.queues.delete(this.#prefetcher);
      forget();
    }
  }

  async #takeAll(taking: Signal): Promise<never> {
    const loop = new Loop(this.calls, this.work.what, taking);
    const prefetcher = this.#prefetcher;
    for (let sliceEnd = 0; ; ) {
      while (this.#running >= this.work.concurrency) await this.#wakeup.wait(taking);
      taking.throwIfAborted();
      const slot = this.#pacer.interval > 0 ? undefined : prefetcher.next();
      if (slot) {
        const began = monotonic();
        this.#startPrefetched(slot);
        // If the job is over at once, its outcome must be recorded before the next job can block the event loop.
        await (began < sliceEnd ? afterMicrotasks() : nextTurn());
        if (began >= sliceEnd) sliceEnd = monotonic() + TIME_SLICE;
      } else if (prefetcher.pending) {
        await abortable(prefetcher.pending, taking);
      } else {
        const job = await loop.retry(() => this.#take(loop));
        if (job && !taking.aborted) void this.#process(job, this.work.callback);
        else await job?.requeue().catch(ignore);
      }
    }
  }

  #startPrefetched(slot: Slot): void {
    const { job, error } = slot.batch.deliver<T>(slot);
    void this.#process(job, error ? () => Promise.reject(error) : this.work.callback, slot);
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
    const onReceived = ({ element, attempt, backlog = 0 }: Received): void => {
      received.attempt = Number(attempt);
      received.admitted = this.#pacer.admit(received.attempt, freshOnly);
      if (this.work.prefetch) this.#prefetcher.delivered(backlog, element.length);
    };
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
        return await receive((this.#capacity = capacity));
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
    void this.#recall();
    this.#pacer.failed(attempt, limit?.metadata.limit === "sessions");
    if (maxBackoff === 0 || this.#pacer.interval < Math.min(NOTABLE_INTERVAL, maxBackoff) || !this.#backoffReports.allow()) return;
    const message = `jobs keep failing, so the worker waits up to ${maxBackoff} ms between retries; to change this, set maxWorkerBackoff`;
    reportFailure(what, new CoorddError(message));
  }

  /** Runs one job, and ends its delivery. It never rejects. */
  async #process(job: Delivery<T>, callback: Work<T>["callback"], slot?: Slot): Promise<void> {
    const { what, grace } = this.work;
    const began = monotonic();
    job.beforeReturn = this.#recall;
    this.#running++;
    try {
      try {
        await runWithGrace(job, this.#stop, grace, callback);
      } finally {
        this.#prefetcher.finished(monotonic() - began);
      }
      if (job.interrupted) throw job.signal.reason; // it may have returned before its work was done
      if (job.failed) this.#failed(job.attempt, job.limit);
      else if (job.succeeded || !job.released) this.#pacer.succeeded(); // a rejected or requeued job says nothing about the worker
      if (!job.released && !job.failed) {
        if (slot) slot.batch.finish(slot, job);
        else await job.ack().catch((error: unknown) => reportFailure(what, error));
      }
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
    if (!job.detached) await job.release().catch(ignore);
    this.#running--;
    this.#wakeup.serve(undefined);
  }
}
