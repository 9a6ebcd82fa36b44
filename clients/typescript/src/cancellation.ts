// Lightweight cancellation for internal use. The client creates an AbortController only when the
// application needs a signal. Each AbortController costs about as much CPU time as a request.

/** A signal of the program, or one of the client. */
export type Signal = AbortSignal | Cancellation;

type Listener = (reason: unknown) => void;

/** An AbortController and its signal in one. */
export class Cancellation {
  aborted = false;
  reason: unknown;
  readonly #listeners = new Set<Listener>();

  get hasListeners(): boolean {
    return this.#listeners.size > 0;
  }

  abort(reason?: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    for (const listener of this.#listeners) listener(reason);
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  /** Adds a listener until the returned function is called. */
  listen(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Aborts with either of the signals, until the returned function is called. */
  follow(first: Signal | undefined, second?: Signal): () => void {
    const abort = (reason: unknown): void => this.abort(reason);
    const forgetFirst = onAbort(first, abort);
    const forgetSecond = onAbort(second, abort);
    return () => {
      forgetFirst();
      forgetSecond();
    };
  }
}

/** All listeners of an AbortSignal share one registration, because Node warns about more than ten. */
const relays = new WeakMap<AbortSignal, Cancellation>();

function relayAbort(this: AbortSignal): void {
  relays.get(this)?.abort(this.reason);
}

/** The registration ends with the last listener, because it keeps a signal from `AbortSignal.any` in memory. */
function listenTo(signal: AbortSignal, listener: Listener): () => void {
  const relay = relays.getOrInsertComputed(signal, () => new Cancellation());
  if (!relay.hasListeners) signal.addEventListener("abort", relayAbort, { once: true });
  const forget = relay.listen(listener);
  return () => {
    forget();
    if (!relay.hasListeners) signal.removeEventListener("abort", relayAbort);
  };
}

/** Calls the listener when the signal aborts, or now if it has, and returns a function that removes it. */
export function onAbort(signal: Signal | undefined, listener: Listener): () => void {
  if (signal?.aborted) listener(signal.reason);
  if (!signal || signal.aborted) return () => {};
  return signal instanceof Cancellation ? signal.listen(listener) : listenTo(signal, listener);
}

/** Runs work with a cancellation that also aborts when one of the signals does. */
export async function withSignals<T>(signals: [Signal | undefined, Signal?], work: (signal: Cancellation) => Promise<T>): Promise<T> {
  const signal = new Cancellation();
  const forget = signal.follow(...signals);
  try {
    return await work(signal);
  } finally {
    forget();
  }
}
