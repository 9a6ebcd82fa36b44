// The one call that a client has in the cluster for a key of a flight, and the callers that share it (rules K20 and K21).

import type { AsyncResource } from "node:async_hooks";
import { parseObject } from "./answers.js";
import type { Call } from "./call.js";
import { type Calls, Timeout } from "./calls.js";
import { Cancellation, onAbort } from "./cancellation.js";
import { ClusterReplaced, DeadlockError, FlightError, isRefusal, messageOf, RefusedError, UnavailableError } from "./errors.js";
import { Throttle } from "./events.js";
import { base64Of, decode, MAX_VALUE_BYTES, stringify } from "./json.js";
import { reportFailure } from "./loops.js";
import { type Begun, type OnceRun, Run, runOrResult } from "./once.js";
import type { Session } from "./session.js";
import { backoff, sleep, Waiters } from "./waiting.js";

const MAX_JSON_BYTES = MAX_VALUE_BYTES - '{"value":}'.length;
const MAX_ERROR_BYTES = 1024;

/**
 * The `keep` duration for uncached results. It is so short that only calls that are already waiting receive the result.
 * Zero cannot be used because it means "forever".
 */
const SHORTEST_KEEP = "0.000000001s";

export interface Caller {
  callback: (run: OnceRun) => unknown;
  keep: string | undefined;
  /** Gives the callback the values that its caller has in any AsyncLocalStorage. */
  context: AsyncResource;
  site: string | undefined;
  /** Aborts when the caller no longer waits. */
  left: Cancellation;
  /** Whether a shutdown has begun, and the caller belongs to no running work. */
  isRefused(): boolean;
}

/** A result as the cluster stores it, or an error of this client. */
type Outcome = Begun | { error: unknown };

/** It is in the client's table as long as a caller waits for it, or a callback runs under its hold. */
export class SharedCall {
  readonly what: string;
  readonly #callers = new Set<Caller>();
  /** The callers that may have joined after the cluster had decided the result. They call again instead of taking it. */
  readonly #late = new Set<Caller>();
  readonly #waiters = new Waiters<Outcome>();
  readonly #ended = new Cancellation();
  /** Set while this client runs a callback, or stores its result. */
  #run: Run | undefined;
  /** Set while the call waits in the cluster. */
  #request: { session: Session; id: string; probing: boolean } | undefined;

  constructor(
    private readonly calls: Calls,
    private readonly table: Map<string, SharedCall>,
    private readonly name: string,
  ) {
    this.what = `flight ${JSON.stringify(name)}`;
  }

  /** Waits for the result, and returns a copy of its value. The first caller starts the call. */
  async join(caller: Caller): Promise<unknown> {
    if (this.#run?.inScope) throw new DeadlockError(`${this.what}: the function requested its own key, which would deadlock; use another key`, []);
    const result = this.#waiters.wait(caller.left);
    this.#callers.add(caller);
    this.#late.add(caller);
    caller.left.listen(() => {
      this.#late.delete(caller);
      this.#callers.delete(caller);
      this.#endIfUnwanted();
    });
    if (!this.table.has(this.name)) void this.#serve(caller.site);
    this.#declareWait(caller);
    void this.#admitCallers();
    const outcome = await result;
    caller.left.throwIfAborted();
    if (this.#late.has(caller)) {
      if (caller.isRefused()) throw this.calls.draining.reason;
      return (this.table.get(this.name) ?? new SharedCall(this.calls, this.table, this.name)).join(caller);
    }
    caller.left.abort();
    if ("error" in outcome) throw outcome.error;
    return decodeResult(this.what, outcome);
  }

  async #serve(site: string | undefined): Promise<void> {
    this.table.set(this.name, this);
    const forget = onAbort(this.calls.draining, () => this.#refuseNewWork());
    const outcome = await this.#obtain(site).catch((error: unknown) => {
      this.#late.clear();
      return { error };
    });
    forget();
    this.#end();
    while (this.#waiters.size > 0) this.#waiters.serve(outcome);
  }

  /** Asks for the result or the run, and again after each loss. */
  async #obtain(site: string | undefined): Promise<Outcome> {
    for (;;) {
      const begun = await this.#begin(site);
      if (!(begun instanceof Run)) return begun;
      const [caller] = this.#callers;
      if (!caller) return begun.release().then(() => ({})); // the grant has crossed the abort of the last caller
      this.#run = begun;
      try {
        // The callback can outlast its caller, so it does not run under the caller's holds.
        const run = (): Promise<Outcome> => begun.run(() => execute(begun, caller, () => this.#late.clear()), undefined, true);
        const outcome = await caller.context.runInAsyncScope(() => this.calls.scopes.exit(run));
        if ("error" in outcome && this.#callers.size === 0) reportFailure(this.what, outcome.error);
        return outcome;
      } catch (error) {
        if (!begun.lost) throw error;
      }
      this.#run = undefined;
      this.calls.throwIfClosed();
      this.#refuseNewWork();
      this.#endIfUnwanted();
    }
  }

  /** Sends the call through any outage. Unlike a loop, it ends at a limit. */
  async #begin(site: string | undefined): Promise<Run | Begun> {
    const { what, name, calls } = this;
    const subject = { kind: "once", name, mode: "exclusive" } as const;
    const call: Call = { what, path: "onces:begin", body: { name }, queue: "exempt", subject, site, signal: this.#ended, shared: true };
    call.onSession = (session, id) => {
      this.#late.clear();
      this.#request = { session, id, probing: false };
    };
    const reports = new Throttle();
    for (let failures = 0; ; failures++) {
      try {
        return await calls.acquire(call, runOrResult);
      } catch (error) {
        if (error instanceof Timeout) continue; // the request of #admitCallers has arrived first
        if (!(error instanceof UnavailableError) || error instanceof ClusterReplaced) throw error;
        if (reports.allow()) reportFailure(what, error);
      } finally {
        this.#request = undefined;
      }
      await calls.pending(this.#ended, (signal) => sleep(backoff(failures), signal));
    }
  }

  /** Repeats the waiting call with `try` for new callers. BUSY proves that it was undecided when they joined. */
  async #admitCallers(): Promise<void> {
    const request = this.#request;
    if (!request || request.probing) return;
    request.probing = request.session.doubtful = true;
    const body = { request_id: request.id, name: this.name, try: true };
    while (request === this.#request && this.#late.size > 0) {
      const callers = [...this.#late];
      const answer = await request.session.send({ path: "onces:begin", body, signal: this.#ended }).catch((error: unknown) => error);
      if (!isRefusal(answer, "BUSY")) break;
      for (const caller of callers) this.#late.delete(caller);
    }
    request.probing = false;
  }

  /**
   * Shows the search for deadlocks that the caller's holds wait for the key (rule K16). That takes a call which ends
   * with the caller, because the shared one cannot change its lineage, and could miss the result if it began again.
   */
  #declareWait({ site, left }: Caller): void {
    const { what, name, calls } = this;
    if (calls.scopes.lineage(calls.scopes.current()).length === 0) return;
    const call: Call = { what, path: "onces:begin", body: { name, result_only: true }, queue: "exempt", site, signal: left };
    calls.acquire(call, runOrResult).catch((error: unknown) => {
      if (error instanceof DeadlockError) left.abort(error);
    });
  }

  /** A shutdown waits for a running callback, so the callers of that one stay. */
  #refuseNewWork(): void {
    if (this.#run) return;
    for (const caller of this.#callers) if (caller.isRefused()) caller.left.abort(this.calls.draining.reason);
  }

  #endIfUnwanted(): void {
    if (this.#callers.size === 0 && !this.#run) this.#end();
  }

  #end(): void {
    if (!this.#ended.aborted) this.table.delete(this.name);
    this.#ended.abort("no callers are waiting");
  }
}

/** Runs the callback, and stores its value or its error. It rejects only if the result may not have been stored. */
async function execute(run: Run, { callback, keep = SHORTEST_KEEP }: Caller, beforeStoring: () => void): Promise<Outcome> {
  let json: string;
  try {
    json = stringify("the value", (await callback(run)) ?? null, MAX_JSON_BYTES);
  } catch (error) {
    const bytes = Buffer.alloc(MAX_ERROR_BYTES);
    const text = bytes.toString("utf8", 0, bytes.write(messageOf(error))); // it writes only whole characters
    beforeStoring();
    await run.complete(base64Of(JSON.stringify({ error: text })), SHORTEST_KEEP);
    return { error };
  }
  beforeStoring();
  return run.complete(base64Of(`{"value":${json}}`), keep);
}

function decodeResult(what: string, { end, result = "" }: Begun): unknown {
  const { value, error } = (end === "ONCE_END_PANICKED" ? undefined : parseObject(Buffer.from(result, "base64").toString())) ?? {};
  if (typeof error === "string") throw new FlightError(`${what} failed in another client: ${error}`, error);
  if (error === undefined && value !== undefined) return (decode(`${what}: the value`, result, "change the function that returns it") as { value: unknown }).value;
  throw new RefusedError(`${what}: the name is already in use by a Once object; use another name or delete the object`, "MISMATCH");
}
