import type { Call, Grant } from "./call.js";
import { type Calls, orNull } from "./calls.js";
import * as check from "./check.js";
import { Hold } from "./hold.js";
import { ACQUIRE, type AcquireOptions, durationOf, splitArguments, type Waiting, waitOf } from "./options.js";

const OPTIONS = [...ACQUIRE, "group", "permits"] as const;

export interface SemaphoreSettings {
  /** Deletes the semaphore after this many ms without use. This option takes effect only when the semaphore is created. */
  idleTimeout?: number | undefined;
}

export interface SemaphoreOptions extends AcquireOptions {
  /**
   * The caller's group, such as a tenant. Groups are served round-robin, and calls within a group are served in FIFO
   * order.
   */
  group?: string | undefined;
  /** The number of permits to acquire atomically, up to the semaphore's limit. Default: 1. */
  permits?: number | undefined;
}

/** A hold on one or more semaphore permits. */
export class Permit extends Hold {
  /** The first number in `slots`, or NaN if `slots` is empty. */
  readonly slot: number;

  /** @internal */
  constructor(
    grant: Grant,
    /**
     * The slot numbers of the acquired permits, from 0 to limit - 1. Each slot has only one holder at a time. The array
     * is empty if more than 4,096 permits were acquired.
     */
    readonly slots: readonly number[],
  ) {
    super(grant, "semaphores:release", "hold");
    this.slot = slots[0] ?? NaN;
  }
}

/** Allows up to `limit` concurrent holders across all processes. */
export class Semaphore {
  readonly #calls: Calls;
  readonly #idleTimeout: string | undefined;
  readonly name: string;
  readonly limit: number;

  /** @internal */
  constructor(calls: Calls, name: string, limit: number, settings?: SemaphoreSettings) {
    this.#calls = calls;
    this.name = check.name("the semaphore name", name);
    this.limit = check.integer("limit", limit, 1);
    this.#idleTimeout = durationOf("idleTimeout", check.options(settings, ["idleTimeout"]).idleTimeout, 1000, 3660 * check.DAY);
  }

  /** Waits for a permit. Rejects with a RefusedError (`MISMATCH`) if the semaphore exists with a different limit. */
  acquire(options?: Waiting<SemaphoreOptions>): Promise<Permit>;
  acquire(options: SemaphoreOptions): Promise<Permit | null>;
  async acquire(given?: SemaphoreOptions, ...extra: unknown[]): Promise<Permit | null> {
    return this.#acquire(check.options(given, OPTIONS, extra), this.#calls.scopes.site());
  }

  #acquire(options: SemaphoreOptions, site: string | undefined): Promise<Permit | null> {
    const { name, limit } = this;
    const group = check.text("group", options.group ?? "", 256);
    const count = options.permits === undefined ? undefined : check.integer("permits", options.permits, 1, limit);
    const call: Call = {
      what: `permit of ${JSON.stringify(name)}`,
      path: "semaphores:acquire",
      body: { name, limit, count, group, idle_timeout: this.#idleTimeout },
      queue: [name, group],
      merge: { settings: `${limit} ${count ?? 1} ${this.#idleTimeout ?? ""}`, weight: count ?? 1, maxWeight: limit },
      subject: { kind: "semaphore", name, mode: "shared" },
      site,
      ...waitOf(options),
    };
    const permit = this.#calls.acquire(call, ({ slots }: { slots: string[] }, grant) => new Permit(grant, slots.map(Number)));
    return orNull(options.ifAvailable, permit);
  }

  /** Runs the callback while holding a permit, like `locks.request`. Rejects with a HoldLostError if the permit is lost. */
  request<T>(callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: Waiting<SemaphoreOptions>, callback: (permit: Permit) => T): Promise<Awaited<T>>;
  request<T>(options: SemaphoreOptions, callback: (permit: Permit | null) => T): Promise<Awaited<T>>;
  async request<T>(...rest: [(permit: never) => T] | [SemaphoreOptions, (permit: never) => T]): Promise<T> {
    const [options, given] = splitArguments(rest, OPTIONS);
    const callback = given as (permit: Permit | null) => Promise<T>;
    const permit = await this.#acquire(options, this.#calls.scopes.site());
    return permit ? permit.run(() => callback(permit), options.signal) : callback(null);
  }
}
