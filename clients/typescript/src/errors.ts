import { inspect, types } from "node:util";
import type { Identity } from "./identity.js";

/** The base of this package's errors. Wrong arguments are a TypeError, a RangeError or a DOMException instead. */
export class CoorddError extends Error {
  override name = "CoorddError";

  /** @internal Lets a RevokedLock count as its cause. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return super[Symbol.hasInstance](value instanceof RevokedLock ? value.cause : value);
  }
}

/** The cluster did not answer in time. The call holds nothing and has changed nothing. */
export class UnavailableError extends CoorddError {
  override name = "UnavailableError";
}

/** A change, such as `put` or `ack`, may or may not have taken effect. `cause` says what interrupted it. */
export class OutcomeUnknownError extends CoorddError {
  override name = "OutcomeUnknownError";
}

/** A hold has ended without a release, so somebody else may have it now. */
export class HoldLostError extends CoorddError {
  override name = "HoldLostError";

  constructor(
    message: string,
    /** Whether an operator, or a request with `steal`, took the hold away. */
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

/** The cluster, or a limit of this client, refused the call. */
export class RefusedError extends CoorddError {
  override name = "RefusedError";

  constructor(
    message: string,
    /** A reason of the API, such as `MISMATCH`, `FORBIDDEN` or `LIMIT`. */
    readonly reason: string,
    /** The details that belong to the reason. */
    readonly metadata: Readonly<Record<string, string>> = {},
  ) {
    super(message);
  }
}

/** An object, and the file and line that asked for it. The fields are empty if this client may not see the object. */
export interface ObjectSite {
  /** Such as `lock` or `semaphore`. */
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
 * The call could never proceed. Release what you hold. Only a client with `detectDeadlocks` gets this error, and the
 * function of a flight that asks for its own key.
 */
export class DeadlockError extends RefusedError {
  override name = "DeadlockError";

  constructor(
    message: string,
    /** The calls that wait for each other. It is empty if the cluster's first answer was lost, or the client has refused the call. */
    readonly cycle: readonly CycleWait[],
  ) {
    super(message, "DEADLOCK");
  }
}

/** The database has seen a greater fencing token, so the lock has a new holder. Roll back. */
export class StaleTokenError extends CoorddError {
  override name = "StaleTokenError";

  constructor(
    message: string,
    /** The greater token, if it is known. */
    readonly seen?: bigint,
  ) {
    super(message);
  }
}

/** The function of a flight has failed in another client. The next call runs it again. */
export class FlightError extends CoorddError {
  override name = "FlightError";

  constructor(
    message: string,
    /** The message of the function's error, cut to 1,024 bytes. */
    readonly text: string,
  ) {
    super(message);
  }
}

/** The queue is closed: it accepts no elements, or has none left. */
export class QueueClosedError extends CoorddError {
  override name = "QueueClosedError";
}

/** The client was closed before or during the call. */
export class ClientClosedError extends CoorddError {
  override name = "ClientClosedError";
}

/** @internal Reports whether an error is a refusal with one of the reasons. */
export function isRefusal(error: unknown, ...reasons: string[]): error is RefusedError {
  return error instanceof RefusedError && reasons.includes(error.reason);
}

/** @internal Returns the text of anything that was thrown. */
export function messageOf(error: unknown): string {
  if (error instanceof AggregateError && error.message === "") return error.errors.map(messageOf).join(", ");
  if (error instanceof Error || types.isNativeError(error)) return typeof error.message === "string" ? error.message : inspect(error.message);
  return typeof error === "string" ? error : inspect(error); // String fails for an object without a prototype
}
