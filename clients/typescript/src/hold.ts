// What locks, permits, leaderships and deliveries have in common: their loss (rules K7 and K30) and their release (rules K5 and K10).

import type { Grant } from "./call.js";
import { RESULTS } from "./calls.js";
import { onAbort } from "./cancellation.js";
import { type Loss, LOSSES } from "./deadline.js";
import { HoldLostError, isRefusal, outcomeUnknown, type OutcomeUnknownError } from "./errors.js";
import { publish } from "./events.js";
import type { Scope } from "./scopes.js";
import { SessionLost } from "./session.js";
import { afterSilence, briefly, ignore, keepAlive } from "./waiting.js";

const DONE = Promise.resolve();

/** One acquisition of an object. It keeps the process alive until its signal aborts. */
export abstract class Hold {
  readonly #grant: Grant;
  readonly #releaseRequest: { path: string; body: object };
  readonly #scope: Scope;
  readonly #closeScope: () => void;
  readonly #letExit = keepAlive();
  readonly #cleanups: (() => void)[] = [];
  #controller: AbortController | undefined;
  #loss: HoldLostError | undefined;
  /** Set if the hold was lost during a change that may have taken effect. */
  #unknown: OutcomeUnknownError | undefined;
  /** Whether a method has thrown the loss at the program. */
  #lossThrown = false;
  #released: Promise<void> | undefined;
  /** Whether a block or a callback runs under the hold, and will end it. */
  #inUse = false;
  /** Whether a change that ends the hold is in progress. */
  #settling = false;
  /** Rejects the result of `run`. */
  #rejectRun: (error: unknown) => void = ignore;
  /** The end of the latest change. A session serves one call at a time (rule K4). */
  #lastChange: Promise<unknown> = DONE;
  /** @internal Work that must end before the next request of the hold is sent. */
  protected prerequisite: Promise<void> | undefined;

  /** @internal `field` is the field in which the request at `path` names the hold that it releases. */
  constructor(grant: Grant, path: string, field: string) {
    this.#grant = grant;
    this.#releaseRequest = { path, body: { [field]: grant.requestId } };
    this.#scope = { signal: undefined, named: grant.named };
    this.#closeScope = grant.scopes.open(this.#scope);
    grant.session.keep = (timedOut) => this.#keep(timedOut);
    this.#cleanups.push(onAbort(grant.session.signal, () => this.#onLoss()));
  }

  /**
   * Aborts when the hold is released or lost, or when the `grace` period of its `work` or `run` call expires. If the hold
   * was lost or the client was closed, the reason is a HoldLostError. Pass this signal to any work that depends on the hold.
   */
  get signal(): AbortSignal {
    this.#look();
    return (this.#scope.signal ??= this.#updateController().signal);
  }

  /**
   * Whether the hold was lost. Each read checks the lease deadline, so the value is accurate even if the event loop has
   * been blocked.
   */
  get lost(): boolean {
    return this.#look() !== undefined;
  }

  /** Checks the lease deadline, and throws a HoldLostError if the hold was lost or released. */
  throwIfLost(): void {
    const loss = this.#look();
    if (loss) {
      this.#lossThrown = true;
      throw loss;
    }
    if (this.#released) throw new HoldLostError(`${this.#grant.what}: the hold has already ended`);
  }

  /**
   * Releases the hold. Call this once your work has stopped, even if the hold was lost. The promise rejects with a HoldLostError
   * if the hold was already lost, and never for any other reason. If the cluster does not respond within two seconds, the promise
   * resolves and the release continues in the background.
   */
  async release(): Promise<void> {
    this.#look();
    await this.#end(true);
    if (this.#loss) this.throwIfLost();
  }

  /**
   * Releases the hold when an `await using` block exits. If the hold was lost, this method throws a HoldLostError.
   * The error is not thrown again if an earlier call has already thrown it.
   */
  get [Symbol.asyncDispose](): () => Promise<void> {
    this.beginWork(); // `await using` reads this property at the start of its block
    if (this.#grant.scopes.detectDeadlocks) this.#grant.scopes.enter(this.#scope);
    return () => (this.#lossThrown ? this.#end(true) : this.release());
  }

  /** @internal Notes that a block or a callback will end the hold, so that closing the client does not free it (rule K31). */
  beginWork(): void {
    this.#inUse = true;
  }

  /** @internal Calls the program's function in the span of the hold and, if `tracked`, in its scope. */
  invoke<T>(callback: () => T, tracked = this.#grant.scopes.detectDeadlocks): T {
    const { scopes, trace } = this.#grant;
    this.beginWork();
    this.throwIfLost();
    const scoped = tracked ? () => scopes.run(this.#scope, callback) : callback;
    return trace ? trace.run(scoped) : scoped();
  }

  /** @internal Whether the caller is running inside this hold's scope. */
  get inScope(): boolean {
    return this.#grant.scopes.current().includes(this.#scope);
  }

  /** @internal Aborts the signal, although the hold continues. From now on, only the work keeps the process alive. */
  interrupt(reason: unknown): void {
    this.#letExit();
    this.#updateController().abort(reason);
  }

  /**
   * @internal Runs a callback, and releases the hold when it has ended. After a loss the result rejects at once,
   * but the session stays until the callback has ended (rule K30).
   */
  run<T>(callback: () => T, signal?: AbortSignal, tracked?: boolean): Promise<Awaited<T>> {
    const work = async (): Promise<Awaited<T>> => {
      try {
        signal?.throwIfAborted();
        return await this.invoke(callback, tracked);
      } finally {
        await this.release();
      }
    };
    return new Promise((resolve, reject) => {
      this.#rejectRun = reject;
      if (this.#loss) reject(this.#loss);
      void work().then(resolve, reject);
    });
  }

  /** @internal Makes the end of a delivery cost no attempt, even if the client is closed first. */
  protected markUnused(): void {
    const { session, requestId } = this.#grant;
    if (!session.loss() || session.loss() === "closed") session.unused = requestId;
  }

  /** @internal Whether the program has ended the hold, or a change that ends it is in progress. */
  get released(): boolean {
    return this.#released !== undefined || this.#settling;
  }

  /** @internal Whether the work was told to stop before it ended the hold. Unlike `signal`, this creates no AbortController. */
  get interrupted(): boolean {
    return !this.released && (this.lost || this.#controller?.signal.aborted === true);
  }

  /** @internal Sends a change of the hold, which names the hold in `field` (rule K10). */
  protected change(path: string, field: string, body: object): Promise<void> {
    const { session, requestId, what } = this.#grant;
    const send = async (): Promise<void> => {
      this.throwIfLost();
      if (this.prerequisite) await this.prerequisite;
      const doubt = { seen: false };
      const request = { ...body, [field]: requestId, request_id: session.nextRequestId() };
      try {
        await session.send({ path, body: request, onDoubt: () => (doubt.seen = true) });
      } catch (error) {
        if (doubt.seen && !isRefusal(error, ...RESULTS)) {
          session.lose("unknown");
          this.#lossThrown = true;
          throw (this.#unknown = outcomeUnknown(`${path} for ${what}`, error));
        }
        if (isRefusal(error, "NOT_FOUND", "NOT_YOURS")) session.lose("over");
        if (error instanceof SessionLost || this.lost) this.throwIfLost();
        throw error;
      }
    };
    const result = this.#lastChange.then(send).finally(keepAlive());
    this.#lastChange = result.catch(ignore);
    return result;
  }

  /** @internal Sends a change that ends the hold. If the change is refused, the hold continues. */
  protected async settle(path: string, field: string, body: object): Promise<void> {
    this.#settling = true;
    try {
      await this.change(path, field, body);
    } catch (error) {
      this.#settling = false;
      if (this.lost) await this.#end(false);
      throw error;
    }
    await this.#end(false);
  }

  /** @internal Ends the hold for the program. The caller ends it in the cluster, and keeps a shutdown waiting for that. */
  detach(): void {
    void this.#markReleased(DONE);
    this.#closeScope();
  }

  /** @internal */
  get detached(): boolean {
    return this.#released === DONE;
  }

  /** @internal Called if a shutdown or a close interrupts the work under the hold. */
  protected cutOff(): void {}

  #look(): HoldLostError | undefined {
    if (!this.#released) this.#grant.session.loss();
    return this.#loss;
  }

  /** Gives notice that the client is closing, and reports whether work may still be running under the hold (rule K31). */
  #keep(timedOut: boolean): boolean {
    if (this.released || !(this.#inUse || timedOut)) return false;
    this.cutOff();
    this.#notify("closed");
    return true;
  }

  #onLoss(): void {
    const { session, what } = this.#grant;
    const loss = session.loss() ?? "over";
    const overrun = (): void => publish("overrun", { object: what });
    if (loss !== "closed" && this.#inUse) this.#cleanups.push(afterSilence(session.deadline.timeToStop(session.lockDelay), overrun));
    this.#notify(loss);
    if (loss !== "closed") publish("lost", { object: what, reason: LOSSES[loss] });
  }

  /** Tells the work to stop. Only the first notice counts. */
  #notify(loss: Loss): void {
    if (this.#loss) return;
    const { session, what, trace, draining } = this.#grant;
    this.#loss = new HoldLostError(`${what} was lost: ${session.explain(loss)}; stop any work that depends on it`, loss === "revoked");
    this.#closeScope();
    trace?.end(this.#loss);
    // The loss interrupts a change in progress, whose outcome must not look like a failure.
    void this.#lastChange.then(() => this.#rejectRun(this.#unknown ?? this.#loss));
    if (loss === "closed" && draining.aborted) this.cutOff();
    this.interrupt(this.#loss);
  }

  /** Returns the controller of `signal`, and aborts it after a release. It is made on demand, because it is costly. */
  #updateController(): AbortController {
    this.#controller ??= new AbortController();
    if (this.#released) this.#controller.abort(this.#loss ?? new DOMException(`${this.#grant.what} was released`, "AbortError"));
    return this.#controller;
  }

  /** Ends the hold for the program at once, and then in the cluster. */
  #end(needsRelease: boolean): Promise<void> {
    return this.#released ?? this.#markReleased(briefly(this.#finish(needsRelease)));
  }

  #markReleased(released: Promise<void>): Promise<void> {
    this.#released = released;
    this.#scope.named = undefined;
    for (const cleanup of this.#cleanups) cleanup();
    this.#letExit();
    this.#grant.trace?.end(this.#loss);
    if (this.#controller) this.#updateController();
    return released;
  }

  async #finish(needsRelease: boolean): Promise<void> {
    const { session, pool } = this.#grant;
    if (needsRelease) session.pauseRenewals();
    try {
      await this.#lastChange;
      if (this.prerequisite) await this.prerequisite;
      const requeue = needsRelease && session.unused !== undefined; // closing the session does that, even through a failover
      if (requeue || this.#loss || session.loss()) throw new SessionLost();
      if (needsRelease) {
        await session.send(this.#releaseRequest);
        session.resumeRenewals();
      }
      pool.put(session);
    } catch {
      await pool.discard(session);
    }
    this.#closeScope(); // only now, because a shutdown must not cut the release short
  }
}
