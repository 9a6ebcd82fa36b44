/** The base of this package's errors. Wrong arguments are a TypeError, a RangeError or a DOMException instead. */
export class CoorddError extends Error {
  override name = "CoorddError";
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
  return error instanceof Error ? error.message : String(error);
}
