// A function that succeeds once in the whole cluster, and its value (rule K17).

import type { Call, Grant } from "./call.js";
import type { Calls } from "./calls.js";
import * as check from "./check.js";
import { CoorddError, isRefusal, messageOf } from "./errors.js";
import { Hold } from "./hold.js";
import { decode, encode } from "./json.js";
import { durationOf, splitArguments, WAIT, waitOf, type WaitOptions } from "./options.js";

/** @internal */
export const MAX_KEEP = 3660 * check.DAY;

export interface OnceSettings {
  /** How long the cluster keeps the value, in ms. Once it expires, the next caller runs the callback again. Default: forever. */
  keep?: number | undefined;
}

/** The hold passed to a Once or Flight callback. Its fencing token increases with each run. */
export type OnceRun = Pick<Hold, "signal" | "lost" | "throwIfLost"> & { readonly token: bigint };

/** @internal */
export interface Begun {
  token?: string;
  end?: string;
  result?: string;
}

/** @internal */
export class Run extends Hold {
  constructor(
    grant: Grant,
    readonly token: bigint,
  ) {
    super(grant, "onces:abandon", "run");
  }

  async complete(result: string, keep: string | undefined): Promise<Begun> {
    await this.settle("onces:complete", "run", { result, keep });
    return { result };
  }
}

/** Runs a function in one process and shares the result with all callers. */
export class Once<T = unknown> {
  readonly #calls: Calls;
  readonly #keep: string | undefined;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string, settings?: OnceSettings) {
    this.#calls = calls;
    this.name = check.name("the Once name", name);
    this.#keep = durationOf("keep", check.options(settings, ["keep"]).keep, 1, MAX_KEEP);
  }

  /**
   * Returns the stored value. If there is none, one caller runs its callback while the others wait.
   *
   * If the callback throws or its hold is lost, that caller gets the error and the next caller runs its own callback.
   * The callback must therefore be idempotent. Its value must encode to at most 64 KiB of JSON, and every caller gets a
   * decoded copy. A value of `undefined` is converted to `null`. If the value cannot be stored, the Once is still done:
   * this call rejects with a TypeError or RangeError, and all other callers get `null`.
   */
  run<R extends T>(callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  run<R extends T>(options: WaitOptions, callback: (run: OnceRun) => R | PromiseLike<R>): Promise<R>;
  async run(...rest: [(run: OnceRun) => unknown] | [WaitOptions, (run: OnceRun) => unknown]): Promise<unknown> {
    const [options, callback] = splitArguments(rest, WAIT);
    const { name } = this;
    const call: Call = {
      what: `once ${JSON.stringify(name)}`,
      path: "onces:begin",
      body: { name },
      queue: "exempt",
      subject: { kind: "once", name, mode: "exclusive" },
      site: this.#calls.scopes.site(),
      ...waitOf(options),
    };
    const begun = await this.#calls.acquire(call, runOrResult);
    const work = async (run: Run): Promise<Begun> => this.#store(call.what, run, await callback(run));
    const { end, result = "" } = begun instanceof Run ? await begun.run(() => work(begun), options.signal) : begun;
    const advice = "delete the object to run the function again";
    if (end === "ONCE_END_PANICKED") {
      throw new CoorddError(`${call.what}: the function panicked in a Go program (${Buffer.from(result, "base64").toString()}); ${advice}`);
    }
    return result === "" ? null : decode(`${call.what}: the stored value`, result, advice);
  }

  /** Records that the function has succeeded, even if its value is refused, so that it does not run again. */
  async #store(what: string, run: Run, value: unknown): Promise<Begun> {
    try {
      return await run.complete(encode("the value", value ?? null), this.#keep);
    } catch (cause) {
      if (cause instanceof CoorddError && !isRefusal(cause, "LIMIT")) throw cause;
      await run.complete("", this.#keep);
      const Refusal = cause instanceof RangeError || cause instanceof CoorddError ? RangeError : TypeError;
      throw new Refusal(`${what} is done and will not run again, but it has no value: ${messageOf(cause)}`, { cause });
    }
  }
}

/** @internal */
export function runOrResult(answer: Begun, grant: Grant): Run | Begun {
  const token = BigInt(answer.token ?? 0);
  if (token !== 0n) return new Run(grant, token);
  if (answer.end === undefined) throw new CoorddError(`${grant.what}: the response has no result; check that the endpoints are coordd nodes`);
  grant.pool.put(grant.session);
  grant.trace?.end();
  return answer;
}
