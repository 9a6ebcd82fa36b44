// The options and arguments that several calls share.

import * as check from "./check.js";
import { duration } from "./protocol.js";

/** Options for calls that may block. */
export interface WaitOptions {
  /** Cancels the wait, rejecting the call with the signal's reason. It has no effect once the hold is acquired. */
  signal?: AbortSignal | undefined;
  /** The maximum time to wait, in ms, before rejecting with a DOMException named `TimeoutError`. Default: no timeout. */
  timeout?: number | undefined;
}

/** Options for calls that acquire a hold. */
export interface AcquireOptions extends WaitOptions {
  /** Returns null instead of waiting if the hold cannot be granted immediately. */
  ifAvailable?: boolean | undefined;
}

/** Options that exclude `ifAvailable`. A call with these options never returns null. */
export type Waiting<O> = O & { ifAvailable?: false | undefined };

export interface WatchOptions {
  /** Stops the iterator, which then throws the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** @internal The names of the options in WaitOptions and AcquireOptions. */
export const WAIT = ["signal", "timeout"] as const;
/** @internal */
export const ACQUIRE = [...WAIT, "ifAvailable"] as const;

/** @internal Checks the arguments of an iterator, and returns its signal. */
export function signalOf(options: WatchOptions | undefined, extra: unknown[]): AbortSignal | undefined {
  return check.signal(check.options(options, ["signal"], extra).signal);
}

/** @internal Checks the options that all waiting calls have, and returns them as fields of a Call. */
export function waitOf(options: AcquireOptions): { timeout: number; signal: AbortSignal | undefined } {
  const timeout = check.timeout(options.timeout);
  return { timeout: options.ifAvailable ? 0 : timeout, signal: check.signal(options.signal) };
}

/** @internal Checks and encodes a time in ms. It returns nothing for 0. */
export function durationOf(what: string, ms: number | undefined, min: number, max: number): string | undefined {
  return ms === undefined || check.number(`${what} (ms)`, ms, min, max) === 0 ? undefined : duration(ms);
}

/** @internal Checks the grace period of a stop. The default fits into the 30 s after which Kubernetes kills a process. */
export function graceOf(ms = 20_000): number {
  return check.number("grace (ms)", ms, 0, 24 * check.DAY);
}

/** @internal Checks the arguments `(callback)` or `(options, callback)`. */
export function splitArguments<O extends object, A, R>(
  rest: [(argument: A) => R] | [O, (argument: A) => R],
  known: readonly (keyof O & string)[],
): [Partial<O>, (argument: A) => Promise<R>] {
  const [options, callback, ...extra] = rest.length > 1 ? (rest as [O, (argument: A) => R]) : [undefined, rest[0] as (argument: A) => R];
  return [check.options(options, known, extra), check.callback(callback)];
}
