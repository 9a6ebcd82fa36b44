import { Calls } from "./calls.js";
import * as check from "./check.js";
import { Election } from "./election.js";
import { Flight, type FlightSettings } from "./flight.js";
import { Limiter, type LimiterOptions } from "./limiter.js";
import { LockManager } from "./locks.js";
import { type MapSettings, SharedMap } from "./map.js";
import { Once, type OnceSettings } from "./once.js";
import { graceOf, WAIT } from "./options.js";
import { ping } from "./ping.js";
import { Queue, type QueueOptions } from "./queue.js";
import { Semaphore, type SemaphoreSettings } from "./semaphore.js";
import { type ClientOptions, settingsOf } from "./settings.js";
import { Shards } from "./shards.js";
import type { SharedCall } from "./shared-call.js";

/**
 * A client for a coordd cluster. It connects on first use, and one client per process is enough. The client keeps the
 * process alive only while it has a pending call or holds an object.
 */
export class Client {
  readonly #calls: Calls;
  /** The calls of all flights, by the name of their once, so that a program need not keep its handles. */
  readonly #flights = new Map<string, SharedCall>();
  #shutdown: Promise<boolean> | undefined;
  #closed: Promise<void> | undefined;
  readonly locks: LockManager;

  /** Creates a client. Throws if an option is invalid or a configured file cannot be loaded. */
  constructor(options?: ClientOptions, ...extra: []) {
    check.noMore(extra);
    this.#calls = new Calls(settingsOf(options));
    this.locks = new LockManager(() => this.#calls);
  }

  /** The client's random ID, which `query` and `leader` report as `clientId`. */
  get id(): string {
    return this.#calls.clientId;
  }

  /**
   * Checks that a leader with a quorum responds and accepts the client's credentials. Use it in readiness probes. It needs no
   * permission and tries each node once, for up to `timeout` ms in total (default: 10 s). It rejects with an UnavailableError that
   * lists each node's failure, or with a RefusedError if the credentials are rejected.
   */
  async ping(options?: { timeout?: number | undefined; signal?: AbortSignal | undefined }, ...extra: []): Promise<void> {
    const { timeout = 10_000, signal } = check.options(options, WAIT, extra);
    await ping(this.#calls, check.number("timeout (ms)", timeout, 1, check.DAY), check.signal(signal));
  }

  /** Returns the named semaphore. All clients must use the same limit. */
  semaphore(name: string, limit: number, settings?: SemaphoreSettings, ...extra: []): Semaphore {
    check.noMore(extra);
    return new Semaphore(this.#calls, name, limit, settings);
  }

  election(name: string, ...extra: []): Election {
    check.noMore(extra);
    return new Election(this.#calls, name);
  }

  /** Returns the named shard set. `count` (1 to 1,024) must match the workers' shard count. */
  shards(name: string, count: number, ...extra: []): Shards {
    check.noMore(extra);
    return new Shards(this.#calls, name, count);
  }

  /** Returns the named queue. Received elements are not validated against `T`. */
  queue<T = unknown>(name: string, options?: QueueOptions, ...extra: []): Queue<T> {
    check.noMore(extra);
    return new Queue(this.#calls, name, options);
  }

  limiter(name: string, options: LimiterOptions, ...extra: []): Limiter {
    check.noMore(extra);
    return new Limiter(this.#calls, name, options);
  }

  /** Returns the named Once. The stored value is not validated against `T`. */
  once<T = unknown>(name: string, settings?: OnceSettings, ...extra: []): Once<T> {
    check.noMore(extra);
    return new Once(this.#calls, name, settings);
  }

  /** Returns the named Flight. Values from other callers are not validated against `T`. */
  flight<T = unknown>(name: string, settings?: FlightSettings, ...extra: []): Flight<T> {
    check.noMore(extra);
    return new Flight(this.#calls, this.#flights, name, settings);
  }

  /** Returns the named map. Stored values are not validated against `V`. */
  map<V = unknown>(name: string, settings?: MapSettings, ...extra: []): SharedMap<V> {
    check.noMore(extra);
    return new SharedMap(this.#calls, name, settings);
  }

  /**
   * Shuts down gracefully. The client stops taking new work, waits up to `grace` ms (default: 20 s) for all holds to be
   * released, and then closes. Resolves to true if the holds were released in time.
   *
   * When the grace period expires, the signals of the remaining holds abort, and their work gets two more seconds to
   * stop. Unfinished jobs are then requeued without increasing their attempt count. All other holds stay held until
   * they are released or the process exits, but no longer keep the process alive.
   *
   * During the shutdown, new acquisitions reject with a ClientClosedError. Two exceptions let work in progress finish.
   * A call is allowed if it comes from a `Queue.work`, `Election.run` or `Flight.do` callback. It is also allowed if it
   * passes the `signal` of an existing hold.
   *
   * Do not await this method while holding a lock or any other object: the shutdown waits for you to release it.
   */
  async shutdown(options?: { grace?: number | undefined }, ...extra: []): Promise<boolean> {
    return (this.#shutdown ??= this.#calls.shutdown(graceOf(check.options(options, ["grace"], extra).grace)));
  }

  /**
   * Closes the client immediately. Pending calls reject with a ClientClosedError, and all holds are marked as lost.
   *
   * A hold might still be in use by a callback, an `await using` block or a `for await` body. In that case, it stays
   * held until that code finishes or the process exits. All other holds are released immediately.
   *
   * This method waits up to two seconds for running code to finish. For a grace period, use `shutdown`.
   *
   * If the cluster is unavailable, it keeps trying to requeue jobs and withdraw pending receives for one TTL (at least
   * 10 s, at most 30 s). It emits a warning if it cannot.
   */
  close(...extra: []): Promise<void> {
    // Other arguments are allowed, because this method can be an event listener.
    if (Object.hasOwn((extra as unknown[])[0] ?? {}, "grace")) return Promise.reject(new TypeError("close has no grace period; use shutdown"));
    return (this.#closed ??= this.#calls.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

let defaultCalls: Calls | undefined;

/**
 * The default lock manager, which reads its settings from the environment on first use. If the cluster is later
 * replaced by a new one at the same endpoints, the manager emits a warning and switches to the new cluster. Set
 * `COORD_CLUSTER` to prevent this.
 */
export const locks = new LockManager(() => (defaultCalls ??= new Calls({ ...settingsOf({}), followsAnyCluster: true })));
