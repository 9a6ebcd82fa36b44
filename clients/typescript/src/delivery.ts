import type { Grant } from "./call.js";
import * as check from "./check.js";
import { isError, isRefusal, limitErrorOf, messageOf, type RefusedError } from "./errors.js";
import { Hold } from "./hold.js";
import { decode } from "./json.js";
import { ignore } from "./waiting.js";

const MAX_REASON_BYTES = 1024;

/** @internal */
export interface Received {
  element: string;
  token: string | bigint;
  attempt: string | number;
  backlog?: number;
}

/** @internal Decodes a received element, or throws an Undecodable. */
export function valueOf(what: string, element: string): unknown {
  return decode(what, element, "the element was returned to the queue, and a retry policy can dead-letter it");
}

/** A queue element reserved for this receiver. Releasing it without calling `ack` returns it to the queue. */
export class Delivery<T> extends Hold {
  /** The delivery attempt number, starting at 1. */
  readonly attempt: number;
  /** The fencing token, which increases with each delivery of the element. */
  readonly token: bigint;
  /** @internal Whether the program has rejected the attempt, and the element is still in its queue. */
  failed = false;
  /** @internal Whether the program has called `ack`. */
  succeeded = false;
  /** @internal The LIMIT error that caused the failure. */
  limit: RefusedError | undefined;
  /** @internal Called before the element returns to its queue. The request waits for the result. */
  beforeReturn: (() => Promise<void> | undefined) | undefined;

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

  /**
   * Acknowledges the element, removing it permanently. If this rejects with a HoldLostError, the element will be
   * redelivered. If it rejects with an OutcomeUnknownError, the element might be redelivered.
   */
  ack(): Promise<void> {
    this.succeeded = true;
    return this.settle("channels:acknowledge", "delivery", {});
  }

  /**
   * Marks this attempt as failed. Pass the error as `reason` if you have one. If it is, or was caused by, a RefusedError
   * with the reason `LIMIT`, the attempt does not count.
   *
   * If `permanent` is true, the element moves to the dead-letter queue. That option requires a retry policy with a
   * dead-letter queue.
   */
  async nack(reason: string | Error = "", options?: { permanent?: boolean | undefined }): Promise<void> {
    if (typeof reason !== "string" && !isError(reason)) throw new TypeError(`reason must be a string or an Error, not ${check.show(reason)}`);
    await this.fail(reason, check.flag("permanent", check.options(options, ["permanent"]).permanent));
  }

  /** @internal Like `nack`, but accepts anything that can be thrown. It sets `failed` and `limit` before it waits. */
  async fail(error: unknown, permanent = false): Promise<void> {
    if (!permanent) this.prerequisite = this.beforeReturn?.();
    this.failed = true;
    this.limit = permanent ? undefined : limitErrorOf(error);
    const text = messageOf(error);
    const { read } = new TextEncoder().encodeInto(text, new Uint8Array(MAX_REASON_BYTES));
    const body = { reason: Buffer.from(text.slice(0, read)).toString(), permanent };
    try {
      await this.settle("channels:nack", "delivery", this.limit ? { ...body, over_limit: true } : body);
    } catch (refusal) {
      if (!this.limit || !isRefusal(refusal, "INVALID")) throw refusal;
      await this.settle("channels:nack", "delivery", body); // coordd 0.5.0 does not know over_limit
    }
    this.failed = !permanent;
  }

  /** Returns the element to the queue without increasing its attempt count. Use this on shutdown. See `release`. */
  async requeue(...extra: []): Promise<void> {
    check.noMore(extra);
    if (!this.released) this.markUnused();
    return this.release();
  }

  /** @internal */
  override release(): Promise<void> {
    if (!this.released) this.prerequisite = this.beforeReturn?.();
    return super.release();
  }

  /** @internal */
  protected override cutOff(): void {
    this.markUnused();
  }

  /** @internal Runs the callback, and settles the delivery by its outcome unless the callback has done so. */
  async handle<R>(callback: (delivery: this) => Promise<R>): Promise<R> {
    let result: R;
    try {
      result = await callback(this);
    } catch (error) {
      // If this fails too, the release gives the element back.
      if (!this.released) await this.fail(error).catch(ignore);
      throw error;
    }
    if (!this.released && !this.failed) await this.ack();
    return result;
  }
}
