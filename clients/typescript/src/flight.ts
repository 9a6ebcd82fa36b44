// One run of a function for all callers that ask for a key at the same time (rules K20 and K21).

import { AsyncResource } from "node:async_hooks";
import { type Calls, Timeout } from "./calls.js";
import { withSignals } from "./cancellation.js";
import * as check from "./check.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { MAX_KEEP, type OnceRun } from "./once.js";
import { durationOf, splitArguments, waitOf } from "./options.js";
import { SharedCall } from "./shared-call.js";

export interface FlightSettings {
  /** For how many ms later callers get a value too. An error is never kept. Default: 0. */
  keep?: number | undefined;
}

export interface FlightOptions {
  /** Rejects this call with the signal's reason. A callback that has begun continues. */
  signal?: AbortSignal | undefined;
  /** The same after so many ms, which include the callback's time, with a DOMException named `TimeoutError`. Default: none. */
  timeout?: number | undefined;
}

/** Runs a function in one process for all callers that ask for the same key at the same time. */
export class Flight<T = unknown> {
  readonly #calls: Calls;
  readonly #table: Map<string, SharedCall>;
  readonly #keep: string | undefined;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, table: Map<string, SharedCall>, name: string, settings?: FlightSettings) {
    this.#calls = calls;
    this.#table = table;
    this.name = check.name("the name of a flight", name);
    this.#keep = durationOf("keep", check.options(settings).keep, 0, MAX_KEEP);
  }

  /**
   * Returns the result of the run that is under way for the key, or a kept value, or else runs the callback. It waits
   * through any outage. Name and key together have at most 255 bytes.
   *
   * Each caller gets its own copy of the value, as JSON of at most 65,526 bytes gives it back; undefined becomes null.
   * If the callback throws, or its value cannot be encoded, the callers of its client get that error, and all others
   * a FlightError. If the callback asks for its own key, that call rejects with a DeadlockError.
   *
   * The signal of the callback aborts only when its hold ends, so it needs a time limit of its own. After a loss its
   * result is dropped, and a caller that still waits runs its callback, which can be the same one again.
   */
  do<R extends T>(key: string, callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  do<R extends T>(key: string, options: FlightOptions, callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  async do(key: string, ...rest: [(run: OnceRun) => unknown] | [FlightOptions, (run: OnceRun) => unknown]): Promise<unknown> {
    const name = check.name("the flight's NAME/KEY", `${this.name}/${check.text("the key", key, Infinity)}`);
    const [given, callback] = splitArguments(rest);
    check.callback(callback);
    const options = check.options(given);
    const { signal, timeout } = waitOf({ signal: options.signal, timeout: options.timeout });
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
