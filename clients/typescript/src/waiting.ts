// Tools for waiting. The sockets and the thread of a client never keep the process alive. Calls and holds
// do so with keepAlive, and releases with `briefly`.

import { clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from "./clock.js";

/** How long a program waits for a release or a close, which then continues in the background (rule K10). */
const BRIEF_WAIT = 2000;

export function ignore(): void {}

/** Returns the pause in ms that follows so many earlier ones (rule K3). */
export function backoff(pauses: number): number {
  return Math.min(50 * 2 ** pauses, 1000);
}

/** Keeps the process alive until the returned function is called. */
export function keepAlive(): () => void {
  const timer = setInterval(ignore, 2 ** 30);
  return () => clearInterval(timer);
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

export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: NodeJS.Timeout;
  const elapsed = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms).unref()));
  return abortable(elapsed, signal).finally(() => clearTimeout(timer));
}

/** Waits for the work, or rejects with the reason of the signal while the work goes on. */
export function abortable<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => void work.then(resolve, reject).finally(onAbort(signal, reject)));
}

/** Calls `fail` after so many ms, unless the returned function is called first. */
export function afterSilence(ms: number, fail: (error: Error) => void): () => void {
  // After a blocked event loop, timers run before sockets are read. The answer may be there already.
  let expiry: ReturnType<typeof setImmediate> | undefined;
  const timer = setTimeout(() => (expiry = setImmediate(fail, new Error(`no answer in ${Math.round(ms)} ms`))), ms).unref();
  return () => {
    clearTimeout(timer);
    clearImmediate(expiry);
  };
}

/** Waits for the work, or rejects after so many ms while the work goes on. */
export function within<T>(ms: number, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => void work.then(resolve, reject).finally(afterSilence(ms, reject)));
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls the listener when the signal aborts, or now if it has, and returns a function that removes it.
 * All listeners of a signal share one registration, because Node warns about more than ten.
 */
export function onAbort(signal: AbortSignal | undefined, listener: (reason: unknown) => void): () => void {
  if (signal?.aborted) listener(signal.reason);
  if (!signal || signal.aborted) return ignore;
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener("abort", () => all.forEach((call) => call()), { once: true });
  }
  const call = (): void => listener(signal.reason);
  all.add(call);
  return () => all.delete(call);
}

/** Runs work with a controller that also aborts when one of the signals does. */
export async function withSignals<T>(
  signals: (AbortSignal | undefined)[],
  work: (controller: AbortController) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const forget = signals.map((signal) => onAbort(signal, (reason) => controller.abort(reason)));
  try {
    return await work(controller);
  } finally {
    forget.forEach((call) => call());
  }
}

/** Callers that wait for a value each, and are served in order. */
export class Waiters<T> {
  readonly #waiters = new Set<{ resolve(value: T): void; reject(error: unknown): void; forget(): void }>();

  get size(): number {
    return this.#waiters.size;
  }

  /** Waits to be served, or rejects with the reason of the signal. */
  wait(signal?: AbortSignal): Promise<T> {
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
    const [first] = this.#waiters;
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

  async enter(signal?: AbortSignal): Promise<void> {
    if (this.#inside < this.limit) this.#inside++;
    else await this.waiters.wait(signal);
  }

  leave(): void {
    if (!this.waiters.serve(undefined)) this.#inside--;
  }
}
