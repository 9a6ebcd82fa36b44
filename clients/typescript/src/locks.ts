// The Web Locks API. Section numbers are those of the standard; docs/typescript.md lists the differences.

import type { Call, Grant } from "./call.js";
import { type Calls, orNull } from "./calls.js";
import { onAbort } from "./cancellation.js";
import * as check from "./check.js";
import { HoldLostError, RevokedLock } from "./errors.js";
import { Hold } from "./hold.js";
import { ACQUIRE, type AcquireOptions, durationOf, splitArguments, type Waiting, waitOf } from "./options.js";
import { duration } from "./protocol.js";
import { type LocalRequest, type LockManagerSnapshot, type LockMode, type QueryOptions, snapshot } from "./query.js";
import { steal } from "./steal.js";

const MAX_NAMES = 1024;
const OPTIONS = [...ACQUIRE, "mode", "steal", "note", "minHold", "lockDelay"] as const;

export interface LockOptions extends AcquireOptions {
  /** Default: `exclusive`. */
  mode?: LockMode | undefined;
  /** Skips the wait queue and revokes the current holders. Requires the `admin` permission, and can take up to one lease TTL. */
  steal?: boolean | undefined;
  /** Why the lock is needed. The note appears in `query` results and in coordctl. */
  note?: string | undefined;
  /** Keeps the lock held for at least this many ms, even if it is released sooner. Must not exceed 24 h. Default: 0. */
  minHold?: number | undefined;
  /** How long the lock stays unavailable if the holder's lease expires, in ms. Does not apply to a normal release. Default: 0. */
  lockDelay?: number | undefined;
}

export type LockAllOptions = Omit<LockOptions, "steal">;

/** A held lock, as returned by `acquire`. */
export class LockHold extends Hold {
  /** The lock's name. If several locks were acquired together, this is the name of the first one. */
  readonly name: string;

  /** @internal */
  constructor(
    grant: Grant,
    /** The names of all locks in this hold. Only `requestAll` and `acquireAll` acquire more than one. */
    readonly names: readonly string[],
    readonly mode: LockMode,
    /** The fencing token, which is higher than any previous exclusive holder's. It is 0n for a shared lock. */
    readonly token: bigint,
  ) {
    super(grant, "locks:unlock", "request_id");
    this.name = names[0] as string;
    Object.freeze(this);
  }
}

/** The lock passed to a `request` callback. */
export type Lock = Pick<LockHold, "name" | "mode" | "token" | "signal" | "lost" | "throwIfLost">;

/** The locks passed to a `requestAll` callback. */
export type Locks = Lock & Pick<LockHold, "names">;

/** Provides distributed locks through the same methods as `navigator.locks`. */
export class LockManager {
  readonly #calls: () => Calls;
  /** The requests that have no result yet, by name and in order. */
  readonly #requests = new Map<string, Set<LocalRequest>>();

  /** @internal */
  constructor(calls: () => Calls) {
    this.#calls = calls;
  }

  /**
   * Waits for the lock, runs the callback, releases the lock, and settles with the callback's result or error.
   *
   * If the lock is lost, the promise rejects immediately with a HoldLostError. If the lock was stolen or revoked, that
   * error is also a DOMException named `AbortError`, as in a browser. The callback should stop when `lock.signal`
   * aborts.
   */
  request<T>(name: string, callback: (lock: Lock) => T): Promise<Awaited<T>>;
  request<T>(name: string, options: Waiting<LockOptions>, callback: (lock: Lock) => T): Promise<Awaited<T>>;
  request<T>(name: string, options: LockOptions, callback: (lock: Lock | null) => T): Promise<Awaited<T>>;
  async request<T>(name: string, ...rest: [(lock: never) => T] | [LockOptions, (lock: never) => T]): Promise<T> {
    const [options, callback] = splitArguments<LockOptions, never, T>(rest, OPTIONS);
    return this.#request(callback, parse([name], options), this.#calls().scopes.site());
  }

  /** Like `request`, but acquires 1 to 1,024 locks atomically. You can list them in any order without risking a deadlock. */
  requestAll<T>(names: readonly string[], callback: (locks: Locks) => T): Promise<Awaited<T>>;
  requestAll<T>(names: readonly string[], options: Waiting<LockAllOptions>, callback: (locks: Locks) => T): Promise<Awaited<T>>;
  requestAll<T>(names: readonly string[], options: LockAllOptions, callback: (locks: Locks | null) => T): Promise<Awaited<T>>;
  async requestAll<T>(names: readonly string[], ...rest: [(locks: never) => T] | [LockAllOptions, (locks: never) => T]): Promise<T> {
    const [options, callback] = splitArguments<LockOptions, never, T>(rest, OPTIONS);
    return this.#request(callback, parseAll(names, options), this.#calls().scopes.site());
  }

  /** Waits for the lock and returns a hold. Release it with `await using` or `release`. */
  acquire(name: string, options?: Waiting<LockOptions>): Promise<LockHold>;
  acquire(name: string, options: LockOptions): Promise<LockHold | null>;
  async acquire(name: string, options?: LockOptions, ...extra: unknown[]): Promise<LockHold | null> {
    return this.#acquire(parse([name], check.options<LockOptions>(options, OPTIONS, extra)), this.#calls().scopes.site());
  }

  /** Like `acquire`, but acquires several locks atomically and returns a single hold. */
  acquireAll(names: readonly string[], options?: Waiting<LockAllOptions>): Promise<LockHold>;
  acquireAll(names: readonly string[], options: LockAllOptions): Promise<LockHold | null>;
  async acquireAll(names: readonly string[], options?: LockAllOptions, ...extra: unknown[]): Promise<LockHold | null> {
    return this.#acquire(parseAll(names, check.options<LockOptions>(options, OPTIONS, extra)), this.#calls().scopes.site());
  }

  /**
   * Lists lock holders and waiters across the cluster. Each lock is read separately, so the result is not a consistent
   * snapshot.
   */
  async query(options?: QueryOptions, ...extra: []): Promise<LockManagerSnapshot> {
    const local = new Map([...this.#requests].map(([name, requests]) => [name, [...requests]]));
    return snapshot(this.#calls(), check.options(options, ["name", "prefix"], extra), local);
  }

  async #request<T>(given: (lock: never) => Promise<T>, request: LockRequest, site: string | undefined): Promise<T> {
    const callback = given as (lock: LockHold | null) => Promise<T>;
    const hold = await this.#acquire(request, site);
    if (!hold) return callback(null);
    try {
      return await hold.run(() => callback(hold), request.signal);
    } catch (error) {
      throw error instanceof HoldLostError && error.revoked && error === hold.signal.reason ? new RevokedLock(error) : error;
    }
  }

  async #acquire(request: LockRequest, site: string | undefined): Promise<LockHold | null> {
    const { names, mode, note, ifAvailable, minHold, lockDelay } = request;
    const name = names[0] as string;
    const calls = this.#calls();
    request.signal?.throwIfAborted();
    calls.throwIfClosed();

    const earlier = ifAvailable ? names.flatMap((each) => [...(this.#requests.get(each) ?? [])]) : [];
    if (earlier.some((other) => excludes(other, mode))) return null;

    const local: LocalRequest = { mode, note, ifAvailable };
    const call: Call = {
      what: `lock ${JSON.stringify(name)}${names.length > 1 ? ` with ${names.length - 1} more` : ""}`,
      path: "locks:lock",
      body: { names, shared: mode === "shared", note, min_hold: minHold, lock_delay: lockDelay > 0 ? duration(lockDelay) : undefined },
      queue: names.toSorted(),
      timeout: request.timeout,
      signal: request.signal,
      ordered: ifAvailable && earlier.every((other) => other.ifAvailable && other.mode === "exclusive"),
      reader: mode === "shared" && request.timeout > 0,
      onSession: ({ id }) => (local.sessionId = id),
      subject: { kind: "lock", name, mode },
      site,
      giveBack: minHold !== undefined,
      lockDelay,
    };
    const acquire = (call: Call): Promise<LockHold> =>
      calls.acquire(call, ({ token }: { token: string }, grant) => new LockHold(grant, names, mode, BigInt(token)));
    // A try for several locks may fail because of any one, so it says nothing about the others.
    const unregister = this.#register(ifAvailable && names.length > 1 ? [] : names, local);
    const forget = onAbort(request.signal, unregister);
    try {
      return await orNull(ifAvailable, request.steal ? steal(calls, name, call, acquire) : acquire(call));
    } finally {
      forget();
      unregister();
    }
  }

  /** Lists a request under its names until the returned function is called. */
  #register(names: string[], request: LocalRequest): () => void {
    for (const name of names) this.#requests.getOrInsertComputed(name, () => new Set()).add(request);
    return () => {
      for (const name of names) {
        const requests = this.#requests.get(name);
        if (requests?.delete(request) && requests.size === 0) this.#requests.delete(name);
      }
    };
  }
}

/**
 * Reports whether an earlier request makes the lock unavailable for a later one, whether it is granted or not
 * (section 2.5). The cluster cannot decide this, because it may not know the earlier request yet.
 */
function excludes(earlier: LocalRequest, mode: LockMode): boolean {
  return mode === "exclusive" || (earlier.mode === "exclusive" && !earlier.ifAvailable);
}

interface LockRequest {
  timeout: number;
  signal: AbortSignal | undefined;
  names: string[];
  mode: LockMode;
  note: string;
  ifAvailable: boolean;
  steal: boolean;
  minHold: string | undefined;
  lockDelay: number;
}

function parseAll(names: unknown, options: LockOptions): LockRequest {
  if (!Array.isArray(names)) throw new TypeError(`the names must be an array, not ${check.show(names)}`);
  if (options.steal) throw new DOMException("steal can be used with only one lock; use request or acquire", "NotSupportedError");
  const different = [...new Set(names)].map((name) => check.name("the lock name", name));
  check.integer("the number of names", different.length, 1, MAX_NAMES);
  return parse(different, options);
}

/** Converts a number or an object such as a URL, as Web IDL does. It refuses what would lock an unintended name, such as "undefined". */
function nameOf(given: unknown): string {
  if (Array.isArray(given)) throw new TypeError(`the lock name must be a string, not ${check.show(given)}; use requestAll or acquireAll for several locks`);
  const printable = typeof given === "object" ? given?.toString !== undefined : typeof given === "bigint" || Number.isSafeInteger(given);
  return check.text("the lock name", printable && !String(given).startsWith("[object ") ? String(given) : given, Infinity);
}

/** Converts the arguments as Web IDL does, and checks them in the order of section 3.2.1. */
function parse(givenNames: unknown[], options: LockOptions): LockRequest {
  const names = givenNames.map(nameOf);
  const { mode: givenMode = "exclusive" } = options as { mode?: unknown };
  const mode = String(givenMode);
  if (mode !== "exclusive" && mode !== "shared") throw new TypeError(`mode must be "exclusive" or "shared", not ${check.show(mode)}`);
  const { timeout, signal } = waitOf(options);
  const ifAvailable = Boolean(options.ifAvailable);
  const steal = Boolean(options.steal);

  const refuse = (message: string): never => {
    throw new DOMException(message, "NotSupportedError");
  };
  if (names.some((name) => name.startsWith("-"))) refuse('names that begin with "-" are reserved; choose another name');
  if (steal && ifAvailable) refuse("steal and ifAvailable are mutually exclusive");
  if (steal && mode !== "exclusive") refuse('steal requires mode "exclusive"');
  if (signal && (steal || ifAvailable)) refuse("signal cannot be combined with steal or ifAvailable");
  const note = check.text("note", options.note ?? "", 4096);
  for (const name of names) check.name("the lock name", name);
  const minHold = durationOf("minHold", options.minHold, 0, check.DAY);
  const lockDelay = options.lockDelay === undefined ? 0 : check.number("lockDelay (ms)", options.lockDelay, 0, check.DAY);
  return { names, mode, note, ifAvailable, steal, minHold, lockDelay, timeout, signal };
}
