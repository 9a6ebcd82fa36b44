// Runs the calls of a client: their waits (rule K8), their order (rule K9) and their ends (rule K10).

import type { Call, Grant } from "./call.js";
import { Cancellation, onAbort, type Signal, withSignals } from "./cancellation.js";
import * as check from "./check.js";
import { clearTimeout, monotonic, setTimeout } from "./clock.js";
import { ClientClosedError, isRefusal, outcomeUnknown, OutcomeUnknownError, RefusedError, UnavailableError } from "./errors.js";
import { publish } from "./events.js";
import { Extras, makeRoom } from "./extras.js";
import { inTime, LocalQueue, Turn } from "./local-queue.js";
import { Group, type Line, Lines, type Member } from "./merging.js";
import { Pool } from "./pool.js";
import { Prefetchers } from "./prefetchers.js";
import { type Description, duration, type Granted, type ObjectPage } from "./protocol.js";
import { type Scope, Scopes } from "./scopes.js";
import { type Session, SessionLost } from "./session.js";
import type { Settings } from "./settings.js";
import { Trace } from "./tracing.js";
import { Transport } from "./transport.js";
import { ignore, keepAlive, nextTurn, within } from "./waiting.js";

const LONGEST_WAIT = 366 * check.DAY;
const TIMEOUT_GRACE = 5000;
const MAX_WAITING = 1000;

/** With this many blocked calls, a reader no longer lets the next one join it in the cluster. */
const MANY_WAITING = 100;

/** The refusals that are the result of a call, even if an earlier attempt was in doubt (rule K10). */
export const RESULTS = ["BUSY", "TIMED_OUT", "CLOSED", "MISMATCH", "NOT_FOUND"];

/** A call in progress. */
interface Run<T> extends Member {
  /** The end of the program's timeout, on the monotonic clock. */
  end: number;
  /** Makes the hold. A change has no such function. */
  hold: ((answer: never, grant: Grant<Session>) => T) | undefined;
  /** The holds that the call names as its lineage, as long as they last. */
  outer: Scope[];
  /** Set while the session of a call that was given up is being closed. */
  cleanup?: Promise<void>;
  queue?: LocalQueue;
  line?: Line;
}

/** A hold that a group has acquired for whichever member comes first. */
interface Spare {
  answer: Granted;
  grant: Grant<Session>;
}

export class Calls {
  readonly transport: Transport;
  readonly scopes: Scopes;
  readonly pool: Pool;
  /** The calls that use sessions only to be faster: merged permits and batches of jobs. */
  readonly extraSessions = new Extras();
  readonly prefetchers = new Prefetchers();
  readonly #draining = new Cancellation();
  readonly #closed = new Cancellation();
  readonly #queues = new Map<string, LocalQueue>();
  readonly #lines = new Lines();
  readonly #extraReaders = new Extras();
  readonly #preferredWait: number;
  #waiting = 0;

  constructor(settings: Settings) {
    this.transport = new Transport(settings, publish, () => this.pool.loseAll("replaced"));
    this.scopes = new Scopes(settings.detectDeadlocks);
    this.pool = new Pool(settings, this.transport, this.#closed);
    this.#preferredWait = Math.min(Math.max(settings.ttl / 3, 1000), 10_000);
  }

  get clientId(): string {
    return this.pool.clientId;
  }

  /** Aborts when a shutdown begins. */
  get draining(): Signal {
    return this.#draining;
  }

  /** Whether the client shuts down or is closed. */
  get stopping(): boolean {
    return this.draining.aborted || this.#closed.aborted;
  }

  who(): ReturnType<Pool["who"]> {
    return this.pool.who();
  }

  throwIfClosed(): void {
    this.#closed.throwIfAborted();
  }

  /** Runs a call for a hold. If it would have to wait beyond its timeout, it throws a TimeoutError. */
  acquire<H>(call: Call, hold: (answer: never, grant: Grant<Session>) => H): Promise<H> {
    return this.#run(call, hold);
  }

  /** Runs a call that holds nothing afterwards. */
  change<T>(call: Call): Promise<T> {
    return this.#run<T>(call, undefined);
  }

  /** Sends a request that needs no session. It returns undefined for NOT_FOUND. */
  async ask<T>(path: string, fields?: object, signal?: Signal): Promise<T | undefined> {
    const body = fields && JSON.stringify(fields);
    try {
      return await this.pending(signal, async (signal) => (await this.transport.send<T>({ path, body, signal })).body);
    } catch (error) {
      if (isRefusal(error, "NOT_FOUND")) return undefined;
      throw error;
    }
  }

  async describe(kind: string, name: string, signal?: Signal): Promise<Description | undefined> {
    const path = `objects:describe?kind=${kind}&name=${encodeURIComponent(name)}`;
    return (await this.ask<{ description: Description }>(path, undefined, signal))?.description;
  }

  /** Returns the objects of all pages. Each page is read at its own moment. */
  async list(kind: string, prefix: string, signal?: Signal): Promise<ObjectPage["objects"]> {
    const objects: ObjectPage["objects"] = [];
    const path = `objects?kind=${kind}&page_size=1000&prefix=${encodeURIComponent(prefix)}`;
    let token = "";
    do {
      const page = await this.ask<ObjectPage>(`${path}&page_token=${encodeURIComponent(token)}`, undefined, signal);
      objects.push(...(page?.objects ?? []));
      token = page?.next_page_token ?? "";
    } while (token !== "");
    return objects;
  }

  /** Refuses new work, waits up to so many ms for all holds to end, and closes. It reports whether they ended in time. */
  async shutdown(grace: number): Promise<boolean> {
    this.#draining.abort(new ClientClosedError("the client is shutting down; to finish work in progress, pass the signal of an existing hold"));
    const finished = await within(grace, this.scopes.idle().then(() => true)).catch(() => false).finally(keepAlive());
    await this.close(!finished);
    return finished;
  }

  async close(timedOut = false): Promise<void> {
    this.#closed.abort(new ClientClosedError("the client is closed; create a new one"));
    await this.pool.close(timedOut);
    this.transport.close();
  }

  /** Keeps the process alive during the work, and aborts the work with the signal or when the client closes. */
  pending<T>(signal: Signal | undefined, work: (signal: Signal) => Promise<T>): Promise<T> {
    return withSignals([signal, this.#closed], work).finally(keepAlive());
  }

  async #run<T>(call: Call, hold: Run<T>["hold"]): Promise<T> {
    const { timeout = Infinity } = call;
    call.signal?.throwIfAborted();
    this.throwIfClosed();
    const signal = new Cancellation();
    const forCaller = hold && !call.shared;
    const scopes = forCaller ? this.scopes.current() : [];
    const refuseNewWork = (reason: unknown): void => {
      if (!this.scopes.isWork(scopes, call.signal)) signal.abort(reason);
    };
    const forget = forCaller ? onAbort(this.draining, refuseNewWork) : ignore;
    const outer = call.site === undefined || call.steals ? [] : scopes.filter(({ named }) => named);
    const trace = call.subject && Trace.begin(call.subject);
    const run: Run<T> = { call, hold, end: monotonic() + timeout, signal, outer, trace };
    const giveUp = (): void => signal.abort(this.transport.unavailable(`${call.what}: still no response ${TIMEOUT_GRACE} ms after the timeout`));
    const timer = timeout === Infinity ? undefined : setTimeout(giveUp, timeout + TIMEOUT_GRACE);
    const unfollow = signal.follow(call.signal, this.#closed);
    const letExit = keepAlive();
    try {
      const inTurn = Array.isArray(call.queue) && (timeout > 0 ? outer.length === 0 : call.ordered);
      if (!inTurn) return await this.#runInSessions(run);
      const key = JSON.stringify([call.path, call.queue]);
      run.queue = this.#queues.getOrInsertComputed(key, () => new LocalQueue(1));
      return await (call.merge ? this.#runInLine(run, run.queue, key) : this.#runInTurn(run, run.queue, key));
    } catch (error) {
      trace?.end(error);
      if (run.queue?.accepted) call.onAccepted?.();
      if (call.giveBack) await run.cleanup;
      throw isRefusal(error, "BUSY", "TIMED_OUT") ? new Timeout(error.message) : error;
    } finally {
      clearTimeout(timer);
      forget();
      unfollow();
      letExit();
    }
  }

  /** Waits in the client until the earlier calls for the same queue have ended, or the timeout has passed (rule K9). */
  async #runInTurn<T>(run: Run<T>, gate: LocalQueue, key: string): Promise<T> {
    const { call, signal } = run;
    const end = call.timeout === 0 ? Infinity : run.end;
    const waits = !gate.tryEnter();
    if (waits && !(await inTime((limit) => gate.waiters.wait(limit), end, signal))) return run.line ? this.#runMerged(run, run.line, false) : this.#runInSessions(run);
    const turn = new Turn(gate);
    try {
      if (run.line) return await this.#runMerged(run, run.line, waits || run.line.busy);
      if (call.reader) return await turn.read((limit) => this.#runInSessions(run, limit, turn), end, signal, this.#extraReaders);
      return await turn.alone(() => this.#runInSessions(run), end, signal);
    } catch (error) {
      // Otherwise each of the calls behind this one would wait for the outage limit in turn.
      const cause = error instanceof OutcomeUnknownError ? error.cause : error;
      if (cause instanceof UnavailableError && !run.signal.aborted) gate.waiters.rejectAll(cause);
      throw error;
    } finally {
      const leave = (): void => {
        turn.end();
        if (gate.empty && gate.readers.size === 0) this.#queues.delete(key);
      };
      if (run.cleanup) void run.cleanup.then(leave);
      else leave();
    }
  }

  /** Runs a call that others can take along (rule K33). */
  async #runInLine<T>(run: Run<T>, gate: LocalQueue, key: string): Promise<T> {
    const line = (run.line = this.#lines.of(key));
    line.members.add(run);
    try {
      return await this.#runInTurn(run, gate, key);
    } catch (error) {
      if (!run.seat) throw error;
      return this.#served(run, run.seat.group.leave(run.seat.index, run.call.what, error));
    } finally {
      line.members.delete(run);
    }
  }

  /** Takes the call's result from its group, which it starts if it `leads`. If it is not served, it is sent alone. */
  async #runMerged<T>(run: Run<T>, line: Line, leads: boolean): Promise<T> {
    const { call, hold, signal } = run;
    if (run.seat?.group.passedOver(run.seat.index)) run.seat = undefined;
    // During an outage, a caller that gives up can be sure that its call had no effect only if it was sent alone.
    if (leads && call.merge && !run.seat && !this.transport.current.fault && line.mayMerge()) {
      await nextTurn(); // the callers that were just served might call again
      signal.throwIfAborted();
      const members = line.nextGroup(call.merge);
      const drop = hold && (({ grant }: Spare) => void this.pool.discard(grant.session));
      if (members) Group.start(line, members, (abandoned) => this.#sendGroup(run, members, abandoned), drop);
    }
    const result = run.seat && (await run.seat.group.result(run.seat.index, signal));
    if (result && hold) signal.throwIfAborted();
    run.seat = undefined;
    line.members.delete(run);
    if (!result) return this.#runInSessions(run);
    const session = hold && (result as Spare).grant.session;
    if (!session?.loss()) return this.#served(run, result);
    void this.pool.discard(session);
    return this.#runInSessions(run);
  }

  /** Tries the members' calls without waiting, and returns a result for each of the first ones that it has served. */
  async #sendGroup(first: Run<unknown>, members: Member[], signal: Signal): Promise<object[]> {
    const attempt = <T>(call: Call, traceparent: string | undefined, signal: Signal, hold?: Run<T>["hold"]): Promise<T> =>
      this.#runInSessions({ call: { ...call, traceparent }, end: 0, signal, hold, outer: [], trace: undefined });
    const combined = first.call.merge?.combine?.(members.map(({ call }) => call.body as never));
    if (combined) {
      const { sent = members.length } = await attempt<{ sent?: number }>(combined, first.trace?.traceparent, signal);
      return members.slice(0, sent).map(() => ({}));
    }
    const recalled = this.extraSessions.admit();
    if (!recalled) return [];
    const spare = (answer: Granted, grant: Grant<Session>): Spare => ({ answer, grant });
    const tries = await withSignals([signal, recalled], (signal) => Promise.allSettled(members.map(({ call, trace }) => attempt(call, trace?.traceparent, signal, spare))));
    const spares = tries.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
    if (spares.length === 0) throw (tries[0] as PromiseRejectedResult).reason;
    return spares;
  }

  #served<T>(run: Run<T>, result: object): T {
    if (!run.hold) {
      run.trace?.end();
      return result as T;
    }
    const { answer, grant } = result as Spare;
    return run.hold(answer as never, this.#grant(run, grant.session, grant.requestId, answer));
  }

  /** Sends the call, again in a new session if that is safe, until it has an end (rule K10). */
  async #runInSessions<T>(run: Run<T>, signal = run.signal, readerTurn?: Turn): Promise<T> {
    const { call, hold } = run;
    for (;;) {
      const session = await this.pool.take(signal).catch((error: unknown) => makeRoom([this.#extraReaders, this.extraSessions], error, signal));
      if (!session) continue;
      const requestId = session.nextRequestId();
      session.persistent = call.shared ?? false;
      session.receives = call.path === "channels:receive";
      // The mark comes first, because the close of the client reaches the session before this call has noticed it.
      const markUnused = (): void => void (session.unused = requestId);
      if (call.giveBack) markUnused();
      const forget = hold ? onAbort(this.draining, markUnused) : ignore;
      try {
        call.onSession?.(session, requestId);
        const sent: Promise<T & Granted> = this.#send(run, session, requestId, signal);
        const answer = await (readerTurn?.passDuring(sent, this.#waiting <= MANY_WAITING) ?? sent);
        if (!hold) {
          this.pool.put(session);
          run.trace?.end();
          return answer;
        }
        signal.throwIfAborted();
        if (session.loss()) throw session.signal.reason;
        return hold(answer as never, this.#grant(run, session, requestId, answer));
      } catch (error) {
        // The pool hands out no doubtful session, so any doubt is about this call.
        const unknown = !hold && session.doubtful && (signal.aborted || !isRefusal(error, ...RESULTS));
        const revoked = hold !== undefined && isRefusal(error, "CALL_OVER"); // before the client learned of the grant
        // Only after a refusal is it certain that the session holds nothing. The reason of a signal can look like one.
        const refused = error instanceof RefusedError && error.reason !== "NOT_YOURS" && !revoked && !signal.aborted;
        const mayBeGranted = session.doubtful && isRefusal(error, "UNAUTHENTICATED", "FORBIDDEN");
        if (refused && !mayBeGranted) this.pool.put(session);
        else run.cleanup = this.pool.discard(session);
        if (unknown) throw outcomeUnknown(call.what, error);
        const again = revoked || error instanceof SessionLost || (run.end === Infinity && isRefusal(error, "TIMED_OUT"));
        if (!again) await makeRoom([this.#extraReaders], error, signal);
      } finally {
        forget();
      }
    }
  }

  #grant({ call, trace }: Run<unknown>, session: Session, requestId: string, answer: Granted): Grant<Session> {
    const { what, site, lockDelay = 0 } = call;
    const { seq = "0" } = answer;
    const named = site === undefined || seq === "0" ? undefined : { session_id: session.id, seq, site };
    session.unused = undefined;
    session.lockDelay = lockDelay;
    trace?.granted(answer);
    return { what, pool: this.pool, session, requestId, scopes: this.scopes, named, trace, draining: this.draining };
  }

  /** Sends the call in one session, with what is left of its timeout (rule K8). */
  async #send({ call, end, outer, trace, queue }: Run<unknown>, session: Session, requestId: string, signal: Signal): Promise<never> {
    const { path } = call;
    const traceparent = trace?.traceparent ?? call.traceparent;
    const body: Record<string, unknown> = Object.assign({ request_id: requestId }, call.body); // much faster than a spread
    if (!call.queue) return session.send({ path, body, signal, traceparent });
    const left = Math.min(end - monotonic(), LONGEST_WAIT);
    if (left <= 0) return session.send({ path, body: Object.assign(body, { try: true }), signal, traceparent });
    if (this.#waiting >= MAX_WAITING) {
      const message = `${call.what}: the client is already waiting for ${MAX_WAITING} objects; wait for fewer at a time`;
      throw new RefusedError(message, "LIMIT", { limit: "waiting" });
    }
    const lineage = this.scopes.lineage(outer);
    if (lineage.length > 0) Object.assign(body, { lineage, site: call.site });
    body.wait_limit = duration(left);
    const onAccepted = (): void => {
      if (queue) queue.accepted = true;
      call.onAccepted?.();
    };
    this.#waiting++;
    try {
      return await session.send({ path, body, wait: this.#preferredWait, signal, traceparent, onAccepted });
    } finally {
      this.#waiting--;
    }
  }
}

/** The end of a call that would have had to wait longer. Its class tells it from the reason of a signal. */
export class Timeout extends DOMException {
  constructor(message: string) {
    super(message, "TimeoutError");
  }
}

/** Returns the result of a call, or null if the call only tried and would have had to wait. */
export function orNull<T>(ifAvailable: boolean | undefined, result: Promise<T>): Promise<T | null> {
  if (!ifAvailable) return result;
  return result.catch((error: unknown) => {
    if (error instanceof Timeout) return null;
    throw error;
  });
}
