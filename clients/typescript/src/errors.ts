import { inspect } from "node:util";
import type { Identity } from "./identity.js";

/** Base class for coordd errors. Invalid arguments cause a TypeError, RangeError or DOMException instead. */
export class CoorddError extends Error {
  override name = "CoorddError";

  /** @internal Lets a RevokedLock count as its cause. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return super[Symbol.hasInstance](value instanceof RevokedLock ? value.cause : value);
  }
}

/** The cluster did not respond in time. The call had no effect and is safe to retry. */
export class UnavailableError extends CoorddError {
  override name = "UnavailableError";
  /** Set if all endpoints belong to another cluster. */
  declare readonly reason?: "WRONG_CLUSTER";
}

/** @internal Every node belongs to another cluster. */
export class WrongCluster extends UnavailableError {
  override readonly reason = "WRONG_CLUSTER";
}

/** @internal Every node has been ready in another cluster for the outage limit, so the client's cluster will not return. */
export class ClusterReplaced extends WrongCluster {}

/** A write such as `put` or `ack` may or may not have taken effect. `cause` is the underlying error. */
export class OutcomeUnknownError extends CoorddError {
  override name = "OutcomeUnknownError";
}

/** A hold was lost before it was released. Another client may hold the object now. */
export class HoldLostError extends CoorddError {
  override name = "HoldLostError";

  constructor(
    message: string,
    /** Whether the hold was revoked by an operator or by a `steal` request. */
    readonly revoked = false,
  ) {
    super(message);
  }
}

/** @internal The loss of a stolen lock. Web Locks demands an AbortError, but `instanceof HoldLostError` is true for it too. */
export class RevokedLock extends DOMException {
  readonly revoked = true;

  constructor(override readonly cause: HoldLostError) {
    super(cause.message, "AbortError");
  }
}

/** The call was rejected by the cluster or exceeded a client-side limit. */
export class RefusedError extends CoorddError {
  override name = "RefusedError";

  constructor(
    message: string,
    /** The API error reason, such as `MISMATCH`, `FORBIDDEN` or `LIMIT`. */
    readonly reason: string,
    /** Additional details, which depend on the reason. */
    readonly metadata: Readonly<Record<string, string>> = {},
  ) {
    super(message);
  }
}

/** An object and the source location that requested it. The fields are empty if you lack permission to read the object. */
export interface ObjectSite {
  /** The kind of object, such as `lock` or `semaphore`. */
  kind: string;
  name: string;
  site: string;
}

/** One of the calls in a deadlock. */
export interface CycleWait extends Identity {
  note: string;
  holds: ObjectSite[];
  wants: ObjectSite;
}

/**
 * Waiting would cause a deadlock. Release your locks before retrying. This error occurs only if `detectDeadlocks` is
 * enabled or a flight's callback requests its own key.
 */
export class DeadlockError extends RefusedError {
  override name = "DeadlockError";

  constructor(
    message: string,
    /**
     * The calls involved in the deadlock. The list is empty if the client detected the deadlock locally. It is also
     * empty if the request was retried because the cluster's first response was lost.
     */
    readonly cycle: readonly CycleWait[],
  ) {
    super(message, "DEADLOCK");
  }
}

/** The database has seen a higher fencing token, so the lock has a new holder. Roll back the transaction. */
export class StaleTokenError extends CoorddError {
  override name = "StaleTokenError";

  constructor(
    message: string,
    /** The highest token that the database has seen, if known. */
    readonly seen?: bigint,
  ) {
    super(message);
  }
}

/** A flight's callback failed on another client. The next call runs the callback again. */
export class FlightError extends CoorddError {
  override name = "FlightError";

  constructor(
    message: string,
    /** The original error message, truncated to 1,024 bytes. */
    readonly text: string,
  ) {
    super(message);
  }
}

/** The queue is closed. Receivers get this error only once the queue is also empty. */
export class QueueClosedError extends CoorddError {
  override name = "QueueClosedError";
}

/** The client was closed before or during the call. */
export class ClientClosedError extends CoorddError {
  override name = "ClientClosedError";
}

/** @internal */
export function outcomeUnknown(what: string, cause: unknown): OutcomeUnknownError {
  const advice = "it may have taken effect, so retry only if the operation is idempotent";
  return new OutcomeUnknownError(`${what}: ${advice} (${messageOf(cause)})`, { cause });
}

/** @internal Reports whether an error is a refusal with one of the reasons. */
export function isRefusal(error: unknown, ...reasons: string[]): error is RefusedError {
  return error instanceof RefusedError && reasons.includes(error.reason);
}

/** @internal Also recognizes errors from another realm. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Error.isError(value);
}

/** @internal Returns a LIMIT error that caused a failure, if there is one. The text of an error is never considered. */
export function limitErrorOf(failure: unknown): RefusedError | undefined {
  const errors = new Set([failure]); // the loop also visits what it adds, but only once
  for (const each of errors) {
    if (isRefusal(each, "LIMIT")) return each;
    if (!isError(each)) continue;
    // An AggregateError has `errors`, and a SuppressedError has `error` and `suppressed`.
    const { cause, errors: members, error, suppressed } = each as Error & Record<string, unknown>;
    for (const inner of [cause, members, error, suppressed].flat()) errors.add(inner);
  }
  return undefined;
}

/** @internal Returns the text of anything that was thrown. */
export function messageOf(error: unknown): string {
  if (error instanceof AggregateError && error.message === "") return error.errors.map(messageOf).join(", ");
  if (isError(error)) return typeof error.message === "string" ? error.message : inspect(error.message);
  return typeof error === "string" ? error : inspect(error); // String fails for an object without a prototype
}
