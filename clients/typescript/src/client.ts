import { Calls } from "./calls.js";
import "./dispose.js";
import { Election } from "./election.js";
import { Limiter, type LimiterOptions } from "./limiter.js";
import { LockManager } from "./locks.js";
import { Queue, type QueueOptions } from "./queue.js";
import { Semaphore, type SemaphoreSettings } from "./semaphore.js";
import { type ClientOptions, settingsOf } from "./settings.js";

/**
 * A client of one cluster. It connects with its first call, and one is enough for a process.
 * Calls and holds keep the process alive, but an idle client does not.
 */
export class Client {
  readonly #calls: Calls;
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

  /** Returns the queue with this name. Received elements are not checked against `T`. */
  queue<T = unknown>(name: string, options?: QueueOptions): Queue<T> {
    return new Queue(this.#calls, name, options);
  }

  limiter(name: string, options: LimiterOptions): Limiter {
    return new Limiter(this.#calls, name, options);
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

/** The locks of a default client, which reads its settings from the environment at its first call. */
export const locks = new LockManager(() => (defaultCalls ??= new Calls(settingsOf({}))));
