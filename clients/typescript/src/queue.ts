// A queue is a channel of the cluster with the codec json, whose elements are always acknowledged.

import type { Call, Grant } from "./call.js";
import { type Calls, orNull } from "./calls.js";
import * as check from "./check.js";
import { Delivery, type Received, valueOf } from "./delivery.js";
import { isRefusal, QueueClosedError } from "./errors.js";
import { encode } from "./json.js";
import { Loop } from "./loops.js";
import { ACQUIRE, type AcquireOptions, durationOf, graceOf, signalOf, splitArguments, WAIT, type Waiting, waitOf, type WaitOptions } from "./options.js";
import { withProgress } from "./progress.js";
import { duration } from "./protocol.js";
import { MAX_BATCH_SIZE, Sender } from "./sender.js";
import { Trace } from "./tracing.js";
import { ignore, sleep } from "./waiting.js";
import { type ReceiveFields, Worker } from "./worker.js";

const DEFAULT_CAPACITY = 65_536;
const MAX_CAPACITY = 1_048_576;
const MAX_CONCURRENCY = 10_000;
const LONGEST_DELAY = 366 * check.DAY;
const PUT_OPTIONS = [...WAIT, "delay"] as const;

export interface QueueOptions {
  /** The maximum number of elements, from 1 to 1,048,576. All clients must use the same capacity. Default: 65,536. */
  capacity?: number | undefined;
}

export interface PutOptions extends WaitOptions {
  /** The delay before the element can be received, in ms. */
  delay?: number | undefined;
}

/** Controls how unacknowledged elements are retried. Without a policy, they are redelivered immediately. */
export interface RetryPolicy {
  /** After this many attempts the element moves to `deadLetter`. Default: no limit. */
  maxAttempts?: number | undefined;
  /** The delay before the first retry, in ms. It doubles with each attempt. */
  backoff?: number | undefined;
  /** The maximum delay between attempts, in ms. */
  maxBackoff?: number | undefined;
  /** The name of the dead-letter queue. Required if `maxAttempts` is set. */
  deadLetter?: string | undefined;
}

export interface WorkOptions {
  /** The maximum number of concurrent jobs, up to 10,000. Default: 1. */
  concurrency?: number | undefined;
  /** Shuts down the worker gracefully. */
  signal?: AbortSignal | undefined;
  /**
   * How long running jobs have to finish after `signal` aborts, in ms. When this time is up, each job's signal aborts too.
   * Default: 20 s.
   */
  grace?: number | undefined;
  /** The longest interval between retries while jobs keep failing, in ms. Use 0 to disable the backoff. Default: 10 s. */
  maxWorkerBackoff?: number | undefined;
  /** Whether to receive short jobs in batches while the queue has a backlog, which is much faster. Default: true. */
  prefetch?: boolean | undefined;
}

/** A work queue with at-least-once delivery. Each element can be up to 64 KiB of JSON. */
export class Queue<T = unknown> {
  readonly #calls: Calls;
  readonly name: string;
  readonly capacity: number;

  /** @internal */
  constructor(calls: Calls, name: string, options?: QueueOptions) {
    this.#calls = calls;
    this.name = check.name("the queue name", name);
    this.capacity = check.integer("capacity", check.options(options, ["capacity"]).capacity ?? DEFAULT_CAPACITY, 1, MAX_CAPACITY);
  }

  /**
   * Adds an element, waiting if the queue is full. If the call times out or rejects with a QueueClosedError, the
   * element was not added. If the signal aborts while the request is in flight, the call rejects with an
   * OutcomeUnknownError.
   */
  async put(value: T, given?: PutOptions, ...extra: []): Promise<void> {
    const options = check.options(given, PUT_OPTIONS, extra);
    const delay = durationOf("delay", options.delay ?? 0, 0, LONGEST_DELAY);
    const call = this.#sendCall(encode("the element", value), delay);
    call.subject = { kind: "chan", name: this.name, mode: "send" };
    await this.#send(Object.assign(call, waitOf(options))).catch(rethrow);
  }

  /**
   * Adds the values in order, each exactly once, and returns their number. This is like calling `put` with the same
   * options for each value, but much faster, because values are sent in batches. The iterable is read up to about 2,000
   * values ahead, and may be endless.
   *
   * The call rejects with the same errors as `put`. If the iterable throws or a value is invalid, the earlier values are
   * sent first. Pass any error to `sendProgress` to learn how many values were sent.
   *
   * `timeout` applies to each value; use `AbortSignal.timeout` to limit the whole call. After an error, the iterator is
   * closed. If it is waiting for its next value, the call rejects first, and that value is discarded.
   *
   * Nothing can be sent while an iterator blocks the event loop. The client flushes its buffer after each step that
   * blocks for more than 10 ms, but values yielded in a burst before such a step must wait for it.
   */
  async sendAll(values: (Iterable<T> | AsyncIterable<T>) & object, given?: PutOptions, ...extra: []): Promise<number> {
    const sender = new Sender();
    const trace = Trace.begin({ kind: "chan", name: this.name, mode: "send" });
    try {
      const options = check.options(given, PUT_OPTIONS, extra);
      const delay = durationOf("delay", options.delay ?? 0, 0, LONGEST_DELAY);
      const wait = { ...waitOf(options), traceparent: trace?.traceparent };
      const send = (batch: string[]): Promise<number> => this.#sendBatch(batch, delay, wait).catch(rethrow);
      await this.#calls.pending(wait.signal, (signal) => sender.run(check.iterable(values), send, signal));
      trace?.end();
      return sender.progress.sent;
    } catch (error) {
      trace?.end(error);
      throw withProgress(error, sender.progress);
    }
  }

  async #sendBatch(elements: string[], delay: string | undefined, wait: Partial<Call>): Promise<number> {
    if (elements.length > 1) {
      return (await this.#send<{ sent: number }>({ ...this.#call("put into", "sendall", { elements, delay }), ...wait })).sent;
    }
    await this.#send({ ...this.#sendCall(elements[0] as string, delay), ...wait });
    return 1;
  }

  #send<R>(call: Call): Promise<R> {
    const send = (): Promise<R> => this.#calls.change(call);
    return (call.timeout === 0 ? this.#calls.prefetchers.flush(this.name)?.then(send) : undefined) ?? send();
  }

  #sendCall(element: string, delay: string | undefined): Call {
    const call = this.#call("put into", "send", { element, delay });
    const combine = (bodies: { element: string }[]): Call => this.#call("put into", "sendall", { elements: bodies.map((body) => body.element), delay });
    call.queue = [this.name];
    call.merge = { settings: `${this.capacity} ${delay ?? ""}`, weight: element.length, maxWeight: MAX_BATCH_SIZE, combine };
    return call;
  }

  /** Waits for an element. Rejects with a QueueClosedError once the queue is closed and empty. */
  get(options?: Waiting<AcquireOptions>): Promise<Delivery<T>>;
  get(options: AcquireOptions): Promise<Delivery<T> | null>;
  async get(given?: AcquireOptions, ...extra: unknown[]): Promise<Delivery<T> | null> {
    const options = check.options(given, ACQUIRE, extra);
    // Unlike `giveBack`, this does not make an aborted call wait for the cluster.
    const onSession: Call["onSession"] = (session, requestId) => void (session.unused = requestId);
    return orNull(options.ifAvailable, this.#receiveNext({ ...waitOf(options), onSession }));
  }

  /**
   * Runs the callback for each element. The worker keeps retrying while the cluster is unavailable. It calls `ack` if
   * the callback succeeds and `nack` if the callback throws. It calls neither if the callback has already acknowledged
   * or returned the job. While its jobs keep failing, the worker still runs new jobs, but slows down its retries. If the
   * queue has a different capacity, the worker adopts it.
   *
   * The promise resolves when the queue is closed and empty, or when `signal` or `Client.shutdown` stops the worker.
   * Jobs that fail during the shutdown are requeued. A job whose signal has aborted is never acknowledged, unless it
   * calls `ack` itself. The promise can also reject with a RefusedError or a ClientClosedError, or with an
   * UnavailableError if the cluster was replaced. It settles only after all callbacks have finished. During a failover,
   * it also waits for the new leader; see `Client.close`.
   */
  work(callback: (job: Delivery<T>) => unknown): Promise<void>;
  work(options: WorkOptions, callback: (job: Delivery<T>) => unknown): Promise<void>;
  async work(...rest: [(job: Delivery<T>) => unknown] | [WorkOptions, (job: Delivery<T>) => unknown]): Promise<void> {
    const [options, callback] = splitArguments(rest, ["concurrency", "signal", "grace", "maxWorkerBackoff", "prefetch"]);
    const { concurrency = 1, signal, grace, maxWorkerBackoff = 10_000 } = options;
    const worker = new Worker<T>(this.#calls, {
      name: this.name,
      what: `queue ${JSON.stringify(this.name)}`,
      concurrency: check.integer("concurrency", concurrency, 1, MAX_CONCURRENCY),
      grace: graceOf(grace),
      maxBackoff: check.number("maxWorkerBackoff (ms)", maxWorkerBackoff, 0, check.DAY),
      capacity: this.capacity,
      prefetch: check.flag("prefetch", options.prefetch ?? true),
      receive: (call, fields, onReceived) => this.#receive(call, fields, onReceived),
      request: (fields) => this.#receiveCall(fields),
      callback,
    });
    await worker.run(check.signal(signal));
  }

  /**
   * Waits for one element and passes it to the callback. If the callback succeeds, the element is acknowledged.
   * Otherwise, this method calls `nack` and rejects with the callback's error. If the delivery is lost, it rejects with
   * a HoldLostError.
   */
  process<R>(callback: (delivery: Delivery<T>) => R): Promise<Awaited<R>>;
  process<R>(options: WaitOptions, callback: (delivery: Delivery<T>) => R): Promise<Awaited<R>>;
  async process<R>(...rest: [(delivery: Delivery<T>) => R] | [WaitOptions, (delivery: Delivery<T>) => R]): Promise<R> {
    const [options, callback] = splitArguments(rest, WAIT);
    const delivery = await this.get(options);
    return delivery.run(() => delivery.handle(callback), options.signal);
  }

  /**
   * Yields deliveries until the queue is closed and empty. If the loop body does not call `ack`, `nack` or `requeue`,
   * the element returns to the queue and the attempt counts as failed. If that happens twice in a row, the iterator
   * emits a warning and backs off. The delay starts at 1 s and doubles up to 60 s.
   *
   * Like `work`, it keeps retrying while the cluster is unavailable.
   */
  async *deliveries(options?: Pick<WaitOptions, "signal">, ...extra: []): AsyncGenerator<Delivery<T>, void, undefined> {
    const signal = signalOf(options, extra);
    const loop = new Loop(this.#calls, `queue ${JSON.stringify(this.name)}`, signal);
    for (let unsettled = 0; ; ) {
      let delivery: Delivery<T>;
      try {
        if (unsettled > 1) await this.#backOff(unsettled, signal);
        delivery = await loop.retry(() => this.#receiveNext({ signal, giveBack: true, onAccepted: loop.establish }));
      } catch (error) {
        if (error instanceof QueueClosedError) return;
        throw error;
      }
      try {
        delivery.beginWork();
        yield delivery;
        unsettled = delivery.released || delivery.lost ? 0 : unsettled + 1;
      } finally {
        // A lost element is delivered again, so its loss need not end the loop.
        await delivery.release().catch(ignore);
      }
    }
  }

  async #backOff(unsettled: number, signal: AbortSignal | undefined): Promise<void> {
    const seconds = Math.min(2 ** (unsettled - 2), 60);
    const mistake = `queue ${JSON.stringify(this.name)}: ${unsettled} jobs in a row were not acknowledged, and will run again`;
    process.emitWarning(`${mistake}; pausing for ${seconds} s. Call job.ack() or job.nack(), or use Queue.work`, "CoorddWarning");
    await this.#calls.pending(signal, (signal) => sleep(1000 * seconds, signal));
  }

  /** Equivalent to `deliveries()`. */
  [Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void, undefined> {
    return this.deliveries();
  }

  /**
   * Returns the number of elements waiting to be delivered, including delayed elements. An element that another client
   * has prefetched counts until its job has finished.
   */
  async size(...extra: []): Promise<number> {
    check.noMore(extra);
    const { name } = this;
    const { prefetchers } = this.#calls;
    for (;;) {
      const running = prefetchers.running(name);
      await prefetchers.recall(name);
      const { held = 0, unacknowledged = 0, prefetched = 0 } = (await this.#calls.describe("chan", name)) ?? {};
      const waiting = Number(held) - Number(unacknowledged);
      const isExact = !prefetchers.isBusy(name) && prefetchers.running(name) === running;
      if (waiting > 0 || Number(prefetched) === 0 || isExact) return waiting + Math.max(Number(prefetched) - running, 0);
    }
  }

  /** Closes the queue for all processes. Remaining elements can still be received. This method is idempotent. */
  async close(): Promise<void> {
    try {
      await this.#calls.change(this.#call("close", "close", {}));
    } catch (error) {
      if (!isRefusal(error, "CLOSED")) throw error;
    }
  }

  /** Replaces the retry policy for all processes. An empty policy removes it. */
  async setRetryPolicy(given: RetryPolicy, ...extra: []): Promise<void> {
    if (Object(given) !== given) throw new TypeError(`the policy must be an object, not ${check.show(given)}; pass {} to remove the policy`);
    const { maxAttempts = 0, backoff = 0, maxBackoff = 0, deadLetter } = check.options(given, ["maxAttempts", "backoff", "maxBackoff", "deadLetter"], extra);
    const policy = {
      max_attempts: check.integer("maxAttempts", maxAttempts, 0),
      backoff: duration(check.number("backoff (ms)", backoff, 0, LONGEST_DELAY)),
      max_backoff: duration(check.number("maxBackoff (ms)", maxBackoff, 0, LONGEST_DELAY)),
      dead_letter: deadLetter === undefined ? "" : check.name("deadLetter", deadLetter),
    };
    await this.#calls.change(this.#call("set the retry policy of", "setretrypolicy", { policy })).catch(rethrow);
  }

  /** Receives the next element, even if a worker of this client has prefetched it. */
  #receiveNext(wait: Partial<Call>): Promise<Delivery<T>> {
    return this.#calls.prefetchers.recall(this.name)?.then(() => this.#receive(wait)) ?? this.#receive(wait);
  }

  #receive(wait: Partial<Call>, fields: ReceiveFields = {}, onReceived: (received: Received) => void = ignore): Promise<Delivery<T>> {
    const call = { ...this.#receiveCall(fields), ...wait };
    const deliver = (received: Received, grant: Grant): Delivery<T> => {
      onReceived(received);
      return new Delivery(grant, received, valueOf(call.what, received.element) as T);
    };
    return this.#calls.acquire(call, deliver).catch(rethrow);
  }

  #receiveCall(fields: ReceiveFields): Call {
    const { name } = this;
    const call = this.#call("delivery from", "receive", { acknowledge: true, ...fields });
    return { ...call, queue: [name, fields.priority, fields.fresh_only], subject: { kind: "chan", name, mode: "receive" } };
  }

  #call(action: string, verb: string, fields: object): Call {
    const { name, capacity } = this;
    return { what: `${action} ${JSON.stringify(name)}`, path: `channels:${verb}`, body: { name, capacity, codec: "json", ...fields } };
  }
}

function rethrow(error: unknown): never {
  throw isRefusal(error, "CLOSED") ? new QueueClosedError(error.message) : error;
}
