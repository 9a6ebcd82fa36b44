import { type Call, type Calls, type Grant, orNull } from "./calls.js";
import * as check from "./check.js";
import { Hold } from "./hold.js";
import { type AcquireOptions, durationOf, splitArguments, type Waiting, waitOf } from "./options.js";

export interface SemaphoreSettings {
  /** The cluster deletes the semaphore when nobody has used it for so many milliseconds. That of its first use counts. */
  idleTimeout?: number | undefined;
}

export interface SemaphoreOptions extends AcquireOptions {
  /** The group of the caller, such as a tenant. Groups are served in turn, and the calls of a group in order. */
  group?: string | undefined;
  /** How many permits to take in one step, at most the limit. Default: 1. */
  permits?: number | undefined;
}

/** The permits of a semaphore that one call has taken. */
export class Permit extends Hold {
  /** The first of `slots`, or NaN if there is none. */
  readonly slot: number;

  /** @internal */
  constructor(
    grant: Grant,
    /** For each permit, a number from 0 to limit - 1 that no other has at the same time. More than 4,096 permits have none. */
    readonly slots: readonly number[],
  ) {
    super(grant, "semaphores:release", "hold");
    this.slot = slots[0] ?? NaN;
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
    this.#idleTimeout = durationOf("idleTimeout", check.options(settings).idleTimeout, 1000, 3660 * check.DAY);
  }

  /** Waits for a permit. It rejects with a RefusedError (`MISMATCH`) if the semaphore has another limit. */
  acquire(options?: Waiting<SemaphoreOptions>): Promise<Permit>;
  acquire(options: SemaphoreOptions): Promise<Permit | null>;
  async acquire(given?: SemaphoreOptions): Promise<Permit | null> {
    return this.#acquire(given, this.#calls.scopes.site());
  }

  #acquire(given: SemaphoreOptions | undefined, site: string | undefined): Promise<Permit | null> {
    const options = check.options(given);
    const { name, limit } = this;
    const group = check.text("group", options.group ?? "", 256);
    const count = options.permits === undefined ? undefined : check.integer("permits", options.permits, 1, limit);
    const call: Call = {
      what: `permit of ${JSON.stringify(name)}`,
      path: "semaphores:acquire",
      body: { name, limit, count, group, idle_timeout: this.#idleTimeout },
      queue: [name, group],
      subject: { kind: "semaphore", name, mode: "shared" },
      site,
      ...waitOf(options),
    };
    const permit = this.#calls.acquire(call, ({ slots }: { slots: string[] }, grant) => new Permit(grant, slots.map(Number)));
    return orNull(options.ifAvailable, permit);
  }

  /** Runs the callback with a permit, as `locks.request` does with a lock. A loss rejects with a HoldLostError. */
  request<T>(callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: Waiting<SemaphoreOptions>, callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: SemaphoreOptions, callback: (permit: Permit | null) => T): Promise<Awaited<T>>;
  async request<T>(...rest: [(permit: never) => T] | [SemaphoreOptions, (permit: never) => T]): Promise<T> {
    const [options, given] = splitArguments(rest);
    const callback = check.callback(given) as (permit: Permit | null) => T;
    const permit = await this.#acquire(options, this.#calls.scopes.site());
    return permit ? permit.run(() => callback(permit), options?.signal) : callback(null);
  }
}
