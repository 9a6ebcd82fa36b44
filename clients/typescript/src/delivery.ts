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

/** An element that nobody else gets while this hold lasts. Releasing it without `ack` gives it back. */
export class Delivery<T> extends Hold {
  /** 1, and one more for each attempt that has failed. */
  readonly attempt: number;
  /** The fencing token: greater than that of every earlier delivery of the element. */
  readonly token: bigint;
  /** @internal Whether the program has rejected the attempt, but not the element. */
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
    this.failed = !permanent;
    await this.settle("channels:nack", "delivery", { reason: shortened, permanent });
  }

  /** Gives the element back without counting the attempt, because the program stops. See `release`. */
  requeue(): Promise<void> {
    if (!this.released) this.markUnused();
    return this.release();
  }

  /** @internal */
  protected override cutOff(): void {
    this.markUnused();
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
