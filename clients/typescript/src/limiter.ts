import { type Calls, orNull } from "./calls.js";
import * as check from "./check.js";
import { OutcomeUnknownError } from "./errors.js";
import { waitOf, type WaitOptions } from "./options.js";

/** All users of a limiter must name the same bucket, or they get a RefusedError (`MISMATCH`). */
export interface LimiterOptions {
  /** Tokens a second. */
  rate: number;
  /** The most tokens that the bucket holds. It starts full. */
  burst: number;
}

export interface TakeOptions extends WaitOptions {
  /** How many tokens to take, at most the burst. Default: 1. */
  tokens?: number | undefined;
}

/** A token bucket that limits the rate of events in all processes together. */
export class Limiter {
  readonly #calls: Calls;
  readonly #bucket: LimiterOptions;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string, options: LimiterOptions) {
    const { rate, burst } = check.options(options);
    this.#calls = calls;
    this.name = check.name("the name of a limiter", name);
    this.#bucket = { rate: check.number("rate", rate, 0, Number.MAX_VALUE), burst: check.integer("burst", burst, 1) };
  }

  /** Waits for tokens, and takes them. There is nothing to release. A call that is aborted may have taken its tokens. */
  async acquire(given?: TakeOptions): Promise<void> {
    const options = check.options(given);
    const { name } = this;
    const body = { name, bucket: this.#bucket, count: check.integer("tokens", options.tokens ?? 1, 1) };
    const what = `take tokens of ${JSON.stringify(name)}`;
    try {
      await this.#calls.change({ what, path: "limiters:take", body, queue: [name], ...waitOf(options) });
    } catch (error) {
      if (error instanceof OutcomeUnknownError) options.signal?.throwIfAborted();
      throw error;
    }
  }

  /** Takes the tokens if they are there now, and reports whether it did. */
  async tryAcquire(options?: Pick<TakeOptions, "tokens">): Promise<boolean> {
    return (await orNull(true, this.acquire({ tokens: check.options(options).tokens, timeout: 0 }))) !== null;
  }
}
