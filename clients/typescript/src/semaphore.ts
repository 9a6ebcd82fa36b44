import { type Calls, type Grant, orNull, waitOf } from "./calls.js";
import * as check from "./check.js";
import { type AcquireOptions, Hold, splitArguments, type Waiting } from "./hold.js";
import { duration } from "./protocol.js";

export interface SemaphoreSettings {
  /** The cluster deletes the semaphore when nobody has used it for so many milliseconds. That of its first use counts. */
  idleTimeout?: number | undefined;
}

export interface SemaphoreOptions extends AcquireOptions {
  /** The group of the caller, such as a tenant. Groups are served in turn, and the calls of a group in order. */
  group?: string | undefined;
}

/** One permit of a semaphore. */
export class Permit extends Hold {
  /** @internal */
  constructor(
    grant: Grant,
    /** A number from 0 to limit - 1 that no other permit has at the same time. */
    readonly slot: number,
  ) {
    super(grant, "semaphores:release", "hold");
  }
}

/** Lets at most `limit` holders work at a time, in all processes together. */
export class Semaphore {
  readonly #calls: Calls;
  readonly #idleTimeout: string | undefined;
  readonly name: string;
  readonly limit: number;

  /** @internal */
  constructor(calls: Calls, name: string, limit: number, settings?: SemaphoreSettings) {
    this.#calls = calls;
    this.name = check.name("the name of a semaphore", name);
    this.limit = check.integer("limit", limit, 1);
    const { idleTimeout } = check.options(settings);
    if (idleTimeout !== undefined) this.#idleTimeout = duration(check.number("idleTimeout (ms)", idleTimeout, 1000, 3660 * check.DAY));
  }

  /** Waits for a permit. It rejects with a RefusedError (`MISMATCH`) if the semaphore has another limit. */
  acquire(options?: Waiting<SemaphoreOptions>): Promise<Permit>;
  acquire(options: SemaphoreOptions): Promise<Permit | null>;
  async acquire(given?: SemaphoreOptions): Promise<Permit | null> {
    const options = check.options(given);
    const { name, limit } = this;
    const group = check.text("group", options.group ?? "", 256);
    const call = {
      what: `permit of ${JSON.stringify(name)}`,
      path: "semaphores:acquire",
      body: { name, limit, group, idle_timeout: this.#idleTimeout },
      queue: [name, group],
      ...waitOf(options),
    };
    const permit = this.#calls.acquire(call, ({ slots }: { slots: string[] }, grant) => new Permit(grant, Number(slots[0])));
    return orNull(options.ifAvailable, permit);
  }

  /** Runs the callback with a permit, as `locks.request` does with a lock. A loss rejects with a HoldLostError. */
  request<T>(callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: Waiting<SemaphoreOptions>, callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: SemaphoreOptions, callback: (permit: Permit | null) => T): Promise<Awaited<T>>;
  async request<T>(...rest: [(permit: never) => T] | [SemaphoreOptions, (permit: never) => T]): Promise<T> {
    const [options, given] = splitArguments(rest);
    const callback = check.callback(given) as (permit: Permit | null) => T;
    const permit = await this.acquire(options ?? {});
    return permit ? permit.run(() => callback(permit), options?.signal) : callback(null);
  }
}
