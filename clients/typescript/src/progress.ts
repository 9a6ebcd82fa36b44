// Reports how many elements a failed Queue.sendAll has sent (rule K27).

import { CoorddError, messageOf } from "./errors.js";

/** The first `sent` elements were sent. A prefix of the next `unknown` elements may have been sent. The rest were not. */
export interface SendProgress {
  readonly sent: number;
  readonly unknown: number;
}

/**
 * Returns the progress of the `sendAll` call that rejected with an error, or undefined if the error did not come from one.
 *
 * The counts are stored on the error. If it is frozen or another `sendAll` has already used it, the call rejects with a
 * copy. A thrown value that is not an object becomes the `cause` of a CoorddError.
 */
export function sendProgress(error: unknown): SendProgress | undefined {
  return (error as { sendProgress?: SendProgress } | null | undefined)?.sendProgress;
}

/** @internal Returns the error with the progress. Calls can share an error, such as a signal's reason; later ones get a copy. */
export function withProgress(error: unknown, progress: SendProgress): unknown {
  const own = Object.isExtensible(error) && !sendProgress(error) ? (error as object) : copyOf(error);
  return Object.assign(own, { sendProgress: progress });
}

function copyOf(error: unknown): object {
  if (typeof error !== "object" || error === null) return new CoorddError(messageOf(error), { cause: error });
  const copy = error instanceof DOMException ? new DOMException(error.message, error.name) : new Error();
  const properties = Object.getOwnPropertyDescriptors(error);
  delete properties.sendProgress;
  Object.setPrototypeOf(copy, Object.getPrototypeOf(error) as object | null);
  return Object.defineProperties(copy, properties);
}
