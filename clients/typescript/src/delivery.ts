import type { Grant } from "./calls.js";
import * as check from "./check.js";
import { messageOf } from "./errors.js";
import { Hold } from "./hold.js";
import { ignore } from "./waiting.js";

const MAX_REASON_BYTES = 1024;

/** @internal */
export interface Received {
  element: string;
  token: string;
  attempt: string;
}

/** A queue element reserved for this receiver. Releasing it without calling `ack` returns it to the queue. */
export class Delivery<T> extends Hold {
  /** The delivery attempt number, starting at 1. */
  readonly attempt: number;
  /** The fencing token, which increases with each delivery of the element. */
  readonly token: bigint;
  /** @internal Whether the program has rejected the attempt, and the element is still in its queue. */
  failed = false;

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
    return this.settle("channels:acknowledge", "delivery", {});
  }

  /**
   * Marks this attempt as failed. If `permanent` is true, the element moves to the dead-letter queue. That option
   * requires a retry policy with a dead-letter queue.
   */
  async nack(reason = "", options?: { permanent?: boolean | undefined }): Promise<void> {
    if (typeof reason !== "string") throw new TypeError(`reason must be a string, not ${check.show(reason)}`);
    const permanent = check.flag("permanent", check.options(options, ["permanent"]).permanent);
    const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES));
    const shortened = Buffer.from(reason.slice(0, read)).toString();
    this.failed = true;
    await this.settle("channels:nack", "delivery", { reason: shortened, permanent });
    this.failed = !permanent;
  }

  /** Returns the element to the queue without increasing its attempt count. Use this on shutdown. See `release`. */
  async requeue(...extra: []): Promise<void> {
    check.noMore(extra);
    if (!this.released) this.markUnused();
    return this.release();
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
      if (!this.released) await this.nack(messageOf(error)).catch(ignore);
      throw error;
    }
    if (!this.released && !this.failed) await this.ack();
    return result;
  }
}
