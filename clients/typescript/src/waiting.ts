// Tools for waiting. The sockets and the thread of a client never keep the process alive. Calls and holds
// do so with keepAlive, and releases with `briefly`.

import { onAbort, type Signal } from "./cancellation.js";
import { clearTimeout, monotonic, nextTick, setImmediate, setInterval, setTimeout } from "./clock.js";

/** How long a program waits for a release or a close, which then continues in the background (rule K10). */
const BRIEF_WAIT = 2000;

export function ignore(): void {}

/** Returns the pause in ms that follows so many earlier ones (rule K3). */
export function backoff(pauses: number): number {
  return Math.min(50 * 2 ** pauses, 1000);
}

/** Varies a delay by up to that fraction, so that clients do not act in step. */
export function jitter(ms: number, spread = 0.25): number {
  return ms * (1 + spread * (2 * Math.random() - 1));
}

/** One timer serves all callers of keepAlive. */
const alive: { callers: number; timer?: NodeJS.Timeout } = { callers: 0 };

/** A timer that stayed would keep this module in memory, which Jest loads again for each test file. */
function dropUnusedTimer(): void {
  if (alive.callers > 0) return;
  clearTimeout(alive.timer);
  alive.timer = undefined;
}

/** Keeps the process alive until the returned function is called. */
export function keepAlive(): () => void {
  const timer = (alive.timer ??= setInterval(dropUnusedTimer, 10_000)).ref();
  let ended = false;
  alive.callers++;
  return () => {
    if (!ended && --alive.callers === 0) timer.unref();
    ended = true;
  };
}

/** Waits until the work has ended in any way, but at most two seconds. */
export function briefly(work: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      resolve();
    };
    const timer = setTimeout(done, BRIEF_WAIT);
    work.then(done, done);
  });
}

export function sleep(ms: number, signal?: Signal): Promise<void> {
  let timer: NodeJS.Timeout;
  const elapsed = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms).unref()));
  return abortable(elapsed, signal).finally(() => clearTimeout(timer));
}

/** Lets all promise callbacks run, including those that they add. */
export function afterMicrotasks(): Promise<void> {
  return new Promise((resolve) => nextTick(resolve));
}

/** Lets the event loop run. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Waits for `work`. If the signal aborts first, rejects with the signal's reason but does not cancel the work. */
export function abortable<T>(work: Promise<T>, signal: Signal | undefined): Promise<T> {
  return new Promise((resolve, reject) => void work.then(resolve, reject).finally(onAbort(signal, reject)));
}

/** Calls `fail` unless it is stopped in time. Starting it again is cheap, because it keeps a timer that is early enough. */
export class Watchdog {
  #limit = 0;
  #due = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #timerDue = Infinity;

  constructor(private readonly fail: (error: Error) => void) {}

  get overdue(): boolean {
    return monotonic() >= this.#due;
  }

  start(ms: number): void {
    this.#limit = ms;
    this.#due = monotonic() + ms;
    if (this.#due < this.#timerDue) this.#setTimer();
  }

  stop(): void {
    this.#due = Infinity;
  }

  /** Stops it, and frees its timer. */
  close(): void {
    this.stop();
    this.#setTimer();
  }

  #setTimer(): void {
    clearTimeout(this.#timer);
    this.#timerDue = this.#due;
    if (this.#due === Infinity) return;
    // After a blocked event loop, timers run before sockets are read. The answer may be there already.
    const expire = (): void => void setImmediate((time) => this.#check(time), monotonic());
    this.#timer = setTimeout(expire, Math.max(Math.ceil(this.#due - monotonic()), 1)).unref();
  }

  #check(time: number): void {
    if (time < this.#due) {
      this.#setTimer();
    } else {
      this.close();
      this.fail(new Error(`no response in ${Math.round(this.#limit)} ms`));
    }
  }
}

/** Calls `fail` after so many ms, unless the returned function is called first. */
export function afterSilence(ms: number, fail: (error: Error) => void): () => void {
  const watchdog = new Watchdog(fail);
  watchdog.start(ms);
  return () => watchdog.close();
}

/** Waits up to `ms` milliseconds for `work`. On timeout, rejects but does not cancel the work. */
export function within<T>(ms: number, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => void work.then(resolve, reject).finally(afterSilence(ms, reject)));
}

/** Callers that wait for a value each, and are served in order. */
export class Waiters<T> {
  readonly #waiters = new Set<{ resolve(value: T): void; reject(error: unknown): void; forget(): void }>();

  get size(): number {
    return this.#waiters.size;
  }

  /** Waits to be served, or rejects with the reason of the signal. */
  wait(signal?: Signal): Promise<T> {
    return new Promise((resolve, reject) => {
      const waiter = { resolve, reject, forget: ignore };
      this.#waiters.add(waiter);
      waiter.forget = onAbort(signal, (reason) => {
        this.#waiters.delete(waiter);
        reject(reason);
      });
    });
  }

  /** Serves the first waiter, and reports whether there was one. */
  serve(value: T): boolean {
    const first = this.#waiters.values().next().value;
    if (!first) return false;
    this.#waiters.delete(first);
    first.forget();
    first.resolve(value);
    return true;
  }

  rejectAll(error: unknown): void {
    for (const waiter of this.#waiters) {
      waiter.forget();
      waiter.reject(error);
    }
    this.#waiters.clear();
  }
}

/** Lets a limited number of callers in, in order. */
export class Gate {
  readonly waiters = new Waiters<undefined>();
  #inside = 0;

  constructor(private readonly limit: number) {}

  get empty(): boolean {
    return this.#inside === 0;
  }

  /** Whether more than half of the places are taken. */
  get crowded(): boolean {
    return this.#inside > this.limit / 2;
  }

  /** Enters if a place is free. Otherwise the caller can wait for one with `waiters.wait`. */
  tryEnter(): boolean {
    if (this.#inside >= this.limit) return false;
    this.#inside++;
    return true;
  }

  leave(): void {
    if (!this.waiters.serve(undefined)) this.#inside--;
  }
}
