// One run of a function for all callers that ask for a key at the same time (rules K20 and K21).

import { AsyncResource } from "node:async_hooks";
import { type Calls, Timeout } from "./calls.js";
import { withSignals } from "./cancellation.js";
import * as check from "./check.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { MAX_KEEP, type OnceRun } from "./once.js";
import { durationOf, splitArguments, WAIT, waitOf } from "./options.js";
import { SharedCall } from "./shared-call.js";

export interface FlightSettings {
  /** How long to cache a value for later callers, in ms. Errors are never cached. Default: 0. */
  keep?: number | undefined;
}

export interface FlightOptions {
  /** Aborting this signal rejects the call with the signal's reason. A callback that has already started keeps running. */
  signal?: AbortSignal | undefined;
  /**
   * How long to wait for the result, in ms, including the time spent in the callback. On timeout, the call rejects with
   * a DOMException named `TimeoutError`, but the callback keeps running. Default: no timeout.
   */
  timeout?: number | undefined;
}

/** Deduplicates concurrent calls with the same key across processes, like a distributed singleflight. */
export class Flight<T = unknown> {
  readonly #calls: Calls;
  readonly #table: Map<string, SharedCall>;
  readonly #keep: string | undefined;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, table: Map<string, SharedCall>, name: string, settings?: FlightSettings) {
    this.#calls = calls;
    this.#table = table;
    this.name = check.name("the flight name", name);
    this.#keep = durationOf("keep", check.options(settings, ["keep"]).keep, 0, MAX_KEEP);
  }

  /**
   * Runs the callback and returns its result. Concurrent callers with the same `key` share a single run. If a cached
   * value exists, it is returned instead. The call keeps waiting during outages. The flight name and key together are
   * limited to 255 bytes.
   *
   * Each caller gets its own copy of the value, which must encode to at most 65,526 bytes of JSON. A value of
   * `undefined` is converted to `null`. If the callback throws or its value cannot be encoded, callers on the same
   * client get the original error. Callers on other clients get a FlightError. If the callback requests its own key,
   * the nested call rejects with a DeadlockError.
   *
   * Give the callback its own timeout: its signal aborts only when the hold is released or lost. The callback can
   * also run twice. If the hold is lost, the result is discarded. A waiting caller then runs its own callback.
   */
  do<R extends T>(key: string, callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  do<R extends T>(key: string, options: FlightOptions, callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  async do(key: string, ...rest: [(run: OnceRun) => unknown] | [FlightOptions, (run: OnceRun) => unknown]): Promise<unknown> {
    const name = check.name("the flight's NAME/KEY", `${this.name}/${check.text("the key", key, Infinity)}`);
    const [options, callback] = splitArguments(rest, WAIT);
    const { signal, timeout } = waitOf(options);
    const { scopes, draining } = this.#calls;
    const [outer, site] = [scopes.current(), scopes.site()];
    const isRefused = (): boolean => draining.aborted && !scopes.isWork(outer, signal);
    signal?.throwIfAborted();
    this.#calls.throwIfClosed();
    if (isRefused()) throw draining.reason;

    const call = this.#table.get(name) ?? new SharedCall(this.#calls, this.#table, name);
    return withSignals([signal], (left) => {
      const giveUp = (): void => left.abort(new Timeout(`${call.what}: no result within ${timeout} ms`));
      const timer = timeout === Infinity ? undefined : setTimeout(giveUp, timeout);
      const context = new AsyncResource("coordd.flight");
      return call.join({ callback, keep: this.#keep, context, site, left, isRefused }).finally(() => clearTimeout(timer));
    });
  }
}
