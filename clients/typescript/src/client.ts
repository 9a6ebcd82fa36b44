import { Calls } from "./calls.js";
import * as check from "./check.js";
import "./dispose.js";
import { Election } from "./election.js";
import { Flight, type FlightSettings } from "./flight.js";
import { Limiter, type LimiterOptions } from "./limiter.js";
import { LockManager } from "./locks.js";
import { type MapSettings, SharedMap } from "./map.js";
import { Once, type OnceSettings } from "./once.js";
import { graceOf } from "./options.js";
import { Queue, type QueueOptions } from "./queue.js";
import { Semaphore, type SemaphoreSettings } from "./semaphore.js";
import { type ClientOptions, settingsOf } from "./settings.js";
import { Shards } from "./shards.js";
import type { SharedCall } from "./shared-call.js";

/**
 * A client of one cluster. It connects with its first call, and one is enough for a process.
 * Calls and holds keep the process alive, but an idle client does not.
 */
export class Client {
  readonly #calls: Calls;
  /** The calls of all flights, by the name of their once, so that a program need not keep its handles. */
  readonly #flights = new Map<string, SharedCall>();
  #drained: Promise<boolean> | undefined;
  #closed: Promise<void> | undefined;
  readonly locks: LockManager;

  /** Throws if an option is wrong, or if a file that it names cannot be used. */
  constructor(options?: ClientOptions) {
    this.#calls = new Calls(settingsOf(options));
    this.locks = new LockManager(() => this.#calls);
  }

  /** The random id that `query` and `leader` show as `clientId`. */
  get id(): string {
    return this.#calls.clientId;
  }

  /** Returns the semaphore with this name. All its users must name the same limit. */
  semaphore(name: string, limit: number, settings?: SemaphoreSettings): Semaphore {
    return new Semaphore(this.#calls, name, limit, settings);
  }

  election(name: string): Election {
    return new Election(this.#calls, name);
  }

  /** Returns the set of shards with this name. `count` is from 1 to 1,024, and must be that of the set's workers. */
  shards(name: string, count: number): Shards {
    return new Shards(this.#calls, name, count);
  }

  /** Returns the queue with this name. Received elements are not checked against `T`. */
  queue<T = unknown>(name: string, options?: QueueOptions): Queue<T> {
    return new Queue(this.#calls, name, options);
  }

  limiter(name: string, options: LimiterOptions): Limiter {
    return new Limiter(this.#calls, name, options);
  }

  /** Returns the once with this name. A stored value is not checked against `T`. */
  once<T = unknown>(name: string, settings?: OnceSettings): Once<T> {
    return new Once(this.#calls, name, settings);
  }

  /** Returns the flight with this name. The values of other callers are not checked against `T`. */
  flight<T = unknown>(name: string, settings?: FlightSettings): Flight<T> {
    return new Flight(this.#calls, this.#flights, name, settings);
  }

  /** Returns the map with this name. Stored values are not checked against `V`. */
  map<V = unknown>(name: string, settings?: MapSettings): SharedMap<V> {
    return new SharedMap(this.#calls, name, settings);
  }

  /**
   * Stops in order: it takes no new work, waits up to `grace` ms (default: 20 s) until all holds have ended, and closes
   * the client. It reports whether they ended in time. Deliveries that are left cost no attempt.
   *
   * Meanwhile calls for holds reject with a ClientClosedError, unless they belong to running work: they come from a
   * callback of `Queue.work`, `Election.run` or `Flight.do`, or their `signal` is that of a hold. Do not await it under a hold.
   */
  async shutdown(options?: { grace?: number | undefined }): Promise<boolean> {
    const finished = await (this.#drained ??= this.#calls.drain(graceOf(check.options(options).grace)));
    await this.close();
    return finished;
  }

  /**
   * Rejects waiting calls with a ClientClosedError, and ends all holds as lost. Others get a hold at once or, if a
   * callback, an `await using` block or the body of `for await` runs under it, when that or the lease has ended.
   * It waits for that at most two seconds, and never rejects.
   */
  close(): Promise<void> {
    return (this.#closed ??= this.#calls.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

let defaultCalls: Calls | undefined;

/**
 * The locks of a default client, which reads its settings from the environment at its first call. If all its endpoints
 * answer for a new cluster, it continues there with a warning, unless `COORD_CLUSTER` is set.
 */
export const locks = new LockManager(() => (defaultCalls ??= new Calls({ ...settingsOf({}), followsAnyCluster: true })));
