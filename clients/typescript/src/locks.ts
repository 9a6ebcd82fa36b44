// The Web Locks API. Section numbers are those of the standard; docs/typescript.md lists the differences.

import { type Call, type Calls, type Grant, orNull, waitOf } from "./calls.js";
import * as check from "./check.js";
import { HoldLostError } from "./errors.js";
import { type AcquireOptions, Hold, splitArguments, type Waiting } from "./hold.js";
import { type LocalRequest, type LockManagerSnapshot, type QueryOptions, snapshot } from "./query.js";
import { steal } from "./steal.js";
import { onAbort } from "./waiting.js";

export type LockMode = "exclusive" | "shared";

export interface LockOptions extends AcquireOptions {
  /** Default: `exclusive`. */
  mode?: LockMode | undefined;
  /** Go ahead of all waiting requests, and revoke the holders. It needs the right `admin`, and can take one lease. */
  steal?: boolean | undefined;
  /** Why the lock is needed. Others see it in `query` and in coordctl. */
  note?: string | undefined;
}

/** A lock that `acquire` returned. */
export class LockHold extends Hold {
  /** @internal */
  constructor(
    grant: Grant,
    readonly name: string,
    readonly mode: LockMode,
    /** The fencing token: greater than that of every earlier exclusive hold. It is 0n if the lock is shared. */
    readonly token: bigint,
  ) {
    super(grant, "locks:unlock", "request_id");
    Object.freeze(this);
  }
}

/** A lock as the callback of `request` gets it. */
export type Lock = Pick<LockHold, "name" | "mode" | "token" | "signal" | "lost" | "throwIfLost">;

/** The locks of a cluster, with the methods of `navigator.locks`. */
export class LockManager {
  readonly #calls: () => Calls;
  /** The requests that have no result yet, by name and in order. */
  readonly #requests = new Map<string, Set<LocalRequest>>();

  /** @internal */
  constructor(calls: () => Calls) {
    this.#calls = calls;
  }

  /**
   * Waits for the lock, runs the callback, releases the lock, and then settles as the callback did.
   * If the lock is lost meanwhile, it rejects at once: with a DOMException named `AbortError` if the lock was
   * stolen or revoked, and otherwise with a HoldLostError, which is also the `cause` of the former. The callback should
   * stop when `lock.signal` aborts.
   */
  request<T>(name: string, callback: (lock: Lock) => T): Promise<Awaited<T>>;
  request<T>(name: string, options: Waiting<LockOptions>, callback: (lock: Lock) => T): Promise<Awaited<T>>;
  request<T>(name: string, options: LockOptions, callback: (lock: Lock | null) => T): Promise<Awaited<T>>;
  async request<T>(name: string, ...rest: [(lock: never) => T] | [LockOptions, (lock: never) => T]): Promise<T> {
    const [options, given] = splitArguments(rest);
    const callback = check.callback(given) as (lock: Lock | null) => T;
    const request = parse(name, options);
    const hold = await this.#acquire(request);
    if (!hold) return callback(null);
    try {
      return await hold.run(() => callback(hold), request.signal);
    } catch (error) {
      const stolen = error instanceof HoldLostError && error.revoked && error === hold.signal.reason;
      throw stolen ? Object.assign(new DOMException(error.message, "AbortError"), { cause: error }) : error;
    }
  }

  /** Waits for the lock, and returns it. End it with `await using` or `release`. */
  acquire(name: string, options?: Waiting<LockOptions>): Promise<LockHold>;
  acquire(name: string, options: LockOptions): Promise<LockHold | null>;
  async acquire(name: string, options?: LockOptions): Promise<LockHold | null> {
    return this.#acquire(parse(name, options));
  }

  /** Lists who holds locks and who waits for them, in the whole cluster. Each lock is read at a moment of its own. */
  async query(options?: QueryOptions): Promise<LockManagerSnapshot> {
    const local = new Map([...this.#requests].map(([name, requests]) => [name, [...requests]]));
    return snapshot(this.#calls(), check.options(options), local);
  }

  async #acquire(request: LockRequest): Promise<LockHold | null> {
    const { name, mode, note, ifAvailable } = request;
    const calls = this.#calls();
    request.signal?.throwIfAborted();
    calls.throwIfClosed();

    const requests = this.#requests.get(name) ?? new Set();
    const earlier = ifAvailable ? [...requests] : [];
    if (earlier.some((other) => excludes(other, mode))) return null;

    const local: LocalRequest = { mode, note, ifAvailable };
    const call: Call = {
      what: `lock ${JSON.stringify(name)}`,
      path: "locks:lock",
      body: { names: [name], shared: mode === "shared", note },
      queue: [name],
      timeout: request.timeout,
      signal: request.signal,
      ordered: ifAvailable && earlier.every((other) => other.ifAvailable && other.mode === "exclusive"),
      onSession: (id) => (local.sessionId = id),
    };
    const acquire = (call: Call): Promise<LockHold> =>
      calls.acquire(call, ({ token }: { token: string }, grant) => new LockHold(grant, name, mode, BigInt(token)));
    this.#requests.set(name, requests.add(local));
    const forget = onAbort(request.signal, () => requests.delete(local));
    try {
      return await orNull(ifAvailable, request.steal ? steal(calls, name, call, acquire) : acquire(call));
    } finally {
      forget();
      requests.delete(local);
      if (this.#requests.get(name)?.size === 0) this.#requests.delete(name);
    }
  }
}

/**
 * Reports whether an earlier request makes the lock unavailable for a later one, whether it is granted or not
 * (section 2.5). The cluster cannot decide this, because it may not know the earlier request yet.
 */
function excludes(earlier: LocalRequest, mode: LockMode): boolean {
  return mode === "exclusive" || (earlier.mode === "exclusive" && !earlier.ifAvailable);
}

interface LockRequest extends Pick<Call, "timeout" | "signal"> {
  name: string;
  mode: LockMode;
  note: string;
  ifAvailable: boolean;
  steal: boolean;
}

/** Converts the arguments as Web IDL does, and checks them in the order of section 3.2.1. */
function parse(givenName: unknown, given: LockOptions | undefined): LockRequest {
  if (typeof givenName === "symbol") throw new TypeError("the name of a lock must be a string, not a symbol");
  const name = String(givenName);
  const options = check.options(given);
  const { mode: givenMode = "exclusive" } = options as { mode?: unknown };
  const mode = String(givenMode);
  if (mode !== "exclusive" && mode !== "shared") throw new TypeError(`mode must be "exclusive" or "shared", not ${check.show(mode)}`);
  const wait = waitOf(options);
  const ifAvailable = Boolean(options.ifAvailable);
  const steal = Boolean(options.steal);

  const refuse = (message: string): never => {
    throw new DOMException(message, "NotSupportedError");
  };
  if (name.startsWith("-")) refuse('names that begin with "-" are reserved; choose another name');
  if (steal && ifAvailable) refuse("steal and ifAvailable exclude each other");
  if (steal && mode !== "exclusive") refuse('steal needs the mode "exclusive"');
  if (wait.signal && (steal || ifAvailable)) refuse("signal cannot be combined with steal or ifAvailable");
  const note = check.text("note", options.note ?? "", 4096);
  return { name: check.name("the name of a lock", name), mode, note, ifAvailable, steal, ...wait };
}
