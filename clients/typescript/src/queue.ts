// A queue is a channel of the cluster with the codec json, whose elements are always acknowledged.

import { type Call, type Calls, type Grant, orNull, waitOf } from "./calls.js";
import * as check from "./check.js";
import { CoorddError, isRefusal, messageOf, QueueClosedError } from "./errors.js";
import { type AcquireOptions, Hold, splitArguments, type Waiting, type WaitOptions } from "./hold.js";
import { duration } from "./protocol.js";
import { ignore } from "./waiting.js";

const MAX_CAPACITY = 65_536;
const MAX_ELEMENT_BYTES = 65_536;
const MAX_REASON_BYTES = 1024;
const LONGEST_DELAY = 366 * check.DAY;

export interface QueueOptions {
  /** How many elements the queue holds, 1 to 65,536. All its users must name the same number. Default: 65,536. */
  capacity?: number | undefined;
}

export interface PutOptions extends WaitOptions {
  /** How many ms pass before the element can be received. */
  delay?: number | undefined;
}

/** What becomes of an element whose delivery ends without `ack`. Without a policy it is delivered again at once. */
export interface RetryPolicy {
  /** After this many attempts the element moves to `deadLetter`. Default: no limit. */
  maxAttempts?: number | undefined;
  /** The pause after the first attempt, in ms. It doubles with each further one. */
  backoff?: number | undefined;
  /** The longest pause, in ms. */
  maxBackoff?: number | undefined;
  /** The name of the queue for elements that were given up. `maxAttempts` needs it. */
  deadLetter?: string | undefined;
}

interface Received {
  element: string;
  token: string;
  attempt: string;
}

/** An element that nobody else gets while this hold lasts. Releasing it without `ack` gives it back. */
export class Delivery<T> extends Hold {
  /** 1, and one more for each attempt that has failed. */
  readonly attempt: number;
  /** The fencing token: greater than that of every earlier delivery of the element. */
  readonly token: bigint;

  /** @internal */
  constructor(
    grant: Grant,
    received: Received,
    readonly value: T,
  ) {
    const token = BigInt(received.token);
    super(grant, "channels:giveback", "delivery");
    this.token = token;
    this.attempt = Number(received.attempt);
  }

  /** Removes the element for good. After a HoldLostError, or perhaps an OutcomeUnknownError, it is delivered again. */
  ack(): Promise<void> {
    return this.settle("channels:acknowledge", "delivery", {});
  }

  /** Ends this attempt as failed. With `permanent` the element moves to the dead-letter queue, which must be set. */
  async nack(reason = "", options?: { permanent?: boolean | undefined }): Promise<void> {
    if (typeof reason !== "string") throw new TypeError(`reason must be a string, not ${check.show(reason)}`);
    const permanent = Boolean(check.options(options).permanent);
    const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES));
    const shortened = Buffer.from(reason.slice(0, read)).toString();
    await this.settle("channels:nack", "delivery", { reason: shortened, permanent });
  }

  /** Gives the element back without counting the attempt, because the program stops. See `release`. */
  requeue(): Promise<void> {
    if (!this.released) this.addToRelease({ unused: true });
    return this.release();
  }

  /** @internal Runs the callback, and settles the delivery by its outcome unless the callback has done so. */
  async handle<R>(callback: (delivery: this) => R): Promise<R> {
    let result: R;
    try {
      result = await callback(this);
    } catch (error) {
      // If this fails too, the release gives the element back.
      if (!this.released) await this.nack(messageOf(error)).catch(ignore);
      throw error;
    }
    if (!this.released) await this.ack();
    return result;
  }
}

/** A work queue that delivers each element at least once. Elements are JSON of at most 64 KiB. */
export class Queue<T = unknown> {
  readonly #calls: Calls;
  readonly name: string;
  readonly capacity: number;

  /** @internal */
  constructor(calls: Calls, name: string, options?: QueueOptions) {
    this.#calls = calls;
    this.name = check.name("the name of a queue", name);
    this.capacity = check.integer("capacity", check.options(options).capacity ?? MAX_CAPACITY, 1, MAX_CAPACITY);
  }

  /**
   * Adds an element, and waits while the queue is full. After a timeout or a QueueClosedError nothing was added.
   * If the signal aborts when the request is already on its way, the error is an OutcomeUnknownError.
   */
  async put(value: T, given?: PutOptions): Promise<void> {
    const options = check.options(given);
    const delay = check.number("delay (ms)", options.delay ?? 0, 0, LONGEST_DELAY);
    const call = this.#call("put into", "send", { element: encode(value), delay: delay > 0 ? duration(delay) : undefined });
    await this.#calls.change({ ...call, queue: [this.name], ...waitOf(options) }).catch(rethrow);
  }

  /** Waits for an element. It rejects with a QueueClosedError when the queue is closed and no element is left. */
  get(options?: Waiting<AcquireOptions>): Promise<Delivery<T>>;
  get(options: AcquireOptions): Promise<Delivery<T> | null>;
  async get(given?: AcquireOptions): Promise<Delivery<T> | null> {
    const options = check.options(given);
    const call = { ...this.#call("delivery from", "receive", { acknowledge: true }), queue: [this.name], ...waitOf(options) };
    const delivery = this.#calls.acquire(call, (received: Received, grant) => {
      return new Delivery(grant, received, decode(call.what, received.element) as T);
    });
    return orNull(options.ifAvailable, delivery).catch(rethrow);
  }

  /**
   * Waits for one element, and runs the callback with it. It acknowledges the element if the callback succeeds,
   * and otherwise calls `nack` and rejects with the callback's error. A loss rejects with a HoldLostError.
   */
  process<R>(callback: (delivery: Delivery<T>) => R): Promise<Awaited<R>>;
  process<R>(options: WaitOptions, callback: (delivery: Delivery<T>) => R): Promise<Awaited<R>>;
  async process<R>(...rest: [(delivery: Delivery<T>) => R] | [WaitOptions, (delivery: Delivery<T>) => R]): Promise<R> {
    const [options, callback] = splitArguments(rest);
    check.callback(callback);
    const { signal, timeout } = check.options(options);
    const delivery = await this.get({ signal, timeout });
    return delivery.run(() => delivery.handle(callback), signal);
  }

  /** Yields deliveries until the queue is closed and empty. One that the loop's body does not settle is given back. */
  async *deliveries(options?: Pick<WaitOptions, "signal">): AsyncGenerator<Delivery<T>, void, undefined> {
    const { signal } = check.options(options);
    for (;;) {
      let delivery: Delivery<T>;
      try {
        delivery = await this.get({ signal });
      } catch (error) {
        if (error instanceof QueueClosedError) return;
        throw error;
      }
      try {
        delivery.beginWork();
        yield delivery;
      } finally {
        // A lost element is delivered again, so its loss need not end the loop.
        await delivery.release().catch(ignore);
      }
    }
  }

  /** The same as `deliveries()`. */
  [Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void, undefined> {
    return this.deliveries();
  }

  /** Returns the number of elements that nobody holds, including delayed ones. */
  async size(): Promise<number> {
    const channel = await this.#calls.describe("chan", this.name);
    return channel ? Number(channel.held) - Number(channel.unacknowledged) : 0;
  }

  /** Closes the queue for all processes. Its elements can still be received. Closing it again has no effect. */
  async close(): Promise<void> {
    try {
      await this.#calls.change(this.#call("close", "close", {}));
    } catch (error) {
      if (!isRefusal(error, "CLOSED")) throw error;
    }
  }

  /** Replaces the retry policy for all processes. An empty policy removes it. */
  async setRetryPolicy(given: RetryPolicy): Promise<void> {
    const { maxAttempts = 0, backoff = 0, maxBackoff = 0, deadLetter } = check.options(given);
    const policy = {
      max_attempts: check.integer("maxAttempts", maxAttempts, 0),
      backoff: duration(check.number("backoff (ms)", backoff, 0, LONGEST_DELAY)),
      max_backoff: duration(check.number("maxBackoff (ms)", maxBackoff, 0, LONGEST_DELAY)),
      dead_letter: deadLetter === undefined ? "" : check.name("deadLetter", deadLetter),
    };
    await this.#calls.change(this.#call("set the retry policy of", "setretrypolicy", { policy })).catch(rethrow);
  }

  #call(action: string, verb: string, fields: object): Call {
    const { name, capacity } = this;
    return { what: `${action} ${JSON.stringify(name)}`, path: `channels:${verb}`, body: { name, capacity, codec: "json", ...fields } };
  }
}

function rethrow(error: unknown): never {
  throw isRefusal(error, "CLOSED") ? new QueueClosedError(error.message) : error;
}

/** Refuses the parts of an element that JSON would silently change, or that other languages could not read. */
function checkPart(this: unknown, key: string, part: unknown): unknown {
  const refuse = (what: string): never => {
    throw new TypeError(`the element contains ${what}, which JSON cannot encode; convert it first`);
  };
  if (typeof part === "number" && !Number.isFinite(part)) refuse(String(part));
  if (typeof part === "bigint") refuse("a bigint");
  if (part === undefined && Array.isArray(this)) refuse("undefined in an array");
  if (part instanceof Map || part instanceof Set) refuse(`a ${part[Symbol.toStringTag]}`);
  if (typeof part === "string") check.text("the element", part, Infinity);
  check.text("the element", key, Infinity);
  return part;
}

function encode(value: unknown): string {
  const json = JSON.stringify(value, checkPart) as string | undefined;
  if (json === undefined) throw new TypeError(`the element must be a JSON value, not ${check.show(value)}`);
  return Buffer.from(check.text("the element", json, MAX_ELEMENT_BYTES)).toString("base64");
}

function decode(what: string, element: string): unknown {
  try {
    return JSON.parse(Buffer.from(element, "base64").toString());
  } catch (cause) {
    throw new CoorddError(`${what}: the element is not JSON, and was given back; a retry policy can set it aside`, { cause });
  }
}
