import type { Call } from "./call.js";
import { type Calls, orNull } from "./calls.js";
import * as check from "./check.js";
import { OutcomeUnknownError } from "./errors.js";
import { WAIT, waitOf, type WaitOptions } from "./options.js";

/** All clients must use the same rate and burst for a limiter. Otherwise, calls reject with a RefusedError (`MISMATCH`). */
export interface LimiterOptions {
  /** The refill rate, in tokens per second. */
  rate: number;
  /** The bucket's capacity, in tokens. The bucket starts full. */
  burst: number;
}

export interface TakeOptions extends WaitOptions {
  /** The number of tokens to take, up to `burst`. Default: 1. */
  tokens?: number | undefined;
}

/** A token bucket rate limiter shared across processes. */
export class Limiter {
  readonly #calls: Calls;
  readonly #bucket: LimiterOptions;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string, options: LimiterOptions) {
    const { rate, burst } = check.options(options, ["rate", "burst"]);
    this.#calls = calls;
    this.name = check.name("the limiter name", name);
    this.#bucket = { rate: check.number("rate", rate, 0, Number.MAX_VALUE), burst: check.integer("burst", burst, 1) };
  }

  /** Waits for tokens and consumes them. There is nothing to release. An aborted call may still have consumed tokens. */
  async acquire(given?: TakeOptions, ...extra: []): Promise<void> {
    const options = check.options(given, [...WAIT, "tokens"], extra);
    const { name } = this;
    const body = { name, bucket: this.#bucket, count: check.integer("tokens", options.tokens ?? 1, 1) };
    const what = `take tokens from ${JSON.stringify(name)}`;
    const path = "limiters:take";
    const combine = (bodies: (typeof body)[]): Call => ({ what, path, body: { ...body, count: bodies.reduce((sum, { count }) => sum + count, 0), try: true } });
    const { rate, burst } = this.#bucket;
    const merge = { settings: `${rate} ${burst}`, weight: body.count, maxWeight: burst, combine };
    try {
      await this.#calls.change({ what, path, body, queue: [name], merge, ...waitOf(options) });
    } catch (error) {
      if (error instanceof OutcomeUnknownError) options.signal?.throwIfAborted();
      throw error;
    }
  }

  /** Consumes tokens if they are available immediately. Resolves to true on success. */
  async tryAcquire(options?: Pick<TakeOptions, "tokens">, ...extra: []): Promise<boolean> {
    return (await orNull(true, this.acquire({ tokens: check.options(options, ["tokens"], extra).tokens, timeout: 0 }))) !== null;
  }
}
