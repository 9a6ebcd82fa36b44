// Jobs that a worker has prefetched under one hold (rule K34). The renewal thread sends the requests; see batch-thread.ts.
//
//   program's thread                                     renewal thread
//   Batch, with a Slot for each running job  -- order -> HeldBatch -- request -> cluster
//          \-- start, finish --> BatchMemory <-- close, collect --/

import { BatchMemory } from "./batch-memory.js";
import type { BatchFailure, BatchOrder, BatchReply } from "./batch-thread.js";
import type { Call, HoldSession } from "./call.js";
import type { Calls } from "./calls.js";
import { Cancellation, onAbort } from "./cancellation.js";
import { monotonic } from "./clock.js";
import type { Deadline, Loss } from "./deadline.js";
import { Delivery, valueOf } from "./delivery.js";
import { CoorddError, RefusedError, UnavailableError } from "./errors.js";
import { reportFailure } from "./loops.js";
import type { Prefetched } from "./protocol.js";
import type { Session, SessionRequest } from "./session.js";
import { Trace } from "./tracing.js";
import { ignore } from "./waiting.js";

export class Batch {
  /** Resolves when the response has arrived, or the request has failed. */
  readonly arrived: Promise<void>;
  /** Resolves when all jobs are settled, and the session is back in the pool or closed. */
  readonly ended: Promise<void>;
  readonly received: Required<Prefetched> = { batch: [], attempts: [], token: "0", backlog: 0 };
  /** How many ms the response took. */
  transferTime = 0;
  /** The orders whose replies have not arrived. */
  readonly requests = new Set<Promise<unknown>>();
  readonly #memory: BatchMemory;
  readonly #running = new Set<Slot>();
  readonly #delivery: string;
  #token = 0n;
  #started = 0;
  /** Set once no more jobs can start. It resolves when the others are requeued. */
  #recalled: Promise<void> | undefined;
  #collected: Promise<unknown> | undefined;
  #clientClosed = false;
  #onIdle = ignore;

  constructor(
    private readonly calls: Calls,
    readonly session: Session,
    /** The ordinary receive that the batch replaces. */
    private readonly call: Call,
    count: number,
  ) {
    this.#memory = BatchMemory.forJobs(count);
    const fields = { ...call.body, try: true, prefetch: count };
    const loan = session.lend();
    this.#delivery = String(loan.requests + 1);
    session.receives = true;
    session.keep = (timedOut) => this.#keep(timedOut);
    const asked = monotonic();
    this.arrived = this.#ask({ type: "prefetch", loan, memory: this.#memory.buffer, fields }).then(({ received }) => {
      this.transferTime = monotonic() - asked;
      this.#token = BigInt(Object.assign(this.received, received).token);
    });
    this.ended = this.#run();
  }

  /** The number of jobs that can still start. */
  get waiting(): number {
    return this.#recalled ? 0 : this.received.batch.length - this.#started;
  }

  get running(): number {
    return this.#running.size;
  }

  /** Claims the next waiting job, unless the thread has requeued it or the session is lost. */
  start(): Slot | undefined {
    if (this.session.loss() || !this.#memory.start(this.#started)) return undefined;
    const slot = new Slot(this, this.#started++);
    this.#running.add(slot);
    if (this.waiting === 0) this.#recalled = Promise.resolve();
    return slot;
  }

  /** Returns the delivery of a claimed job. If the element cannot be decoded, it has no value, and there is an error too. */
  deliver<T>(slot: Slot): { job: Delivery<T>; error?: Error } {
    const { what, subject } = this.call;
    const { scopes, draining } = this.calls;
    const trace = subject && Trace.begin(subject);
    trace?.granted({});
    const grant = { what, pool: this, session: slot, requestId: this.#delivery, scopes, named: undefined, trace, draining };
    const element = this.received.batch[slot.index] as string;
    const received = { element, token: this.#token + BigInt(slot.index), attempt: this.received.attempts[slot.index] as number };
    try {
      return { job: new Delivery(grant, received, valueOf(what, element) as T) };
    } catch (error) {
      return { job: new Delivery(grant, received, undefined as T), error: error as Error };
    }
  }

  /** Requeues the jobs that have not started, including those that are on their way. */
  recall(): Promise<void> {
    this.#recalled ??= this.#requeue({ type: "recall" });
    if (this.running === 0) this.#onIdle();
    return this.#recalled;
  }

  /** Ends a successful job, whose acknowledgement the thread sends together with others. */
  finish(slot: Slot, job: Delivery<unknown>): void {
    job.detach();
    if (this.#memory.finish(slot.index)) this.#collected = this.#acknowledge("collect");
    this.put(slot);
  }

  /** Sends a call for one job, like Session.send. */
  async send(slot: Slot, { path, body, onDoubt }: SessionRequest): Promise<void> {
    // The cluster would respond in the same way, which would look like the loss of the whole batch.
    if (slot.settled) throw new RefusedError("the job is no longer held", "NOT_FOUND");
    const { index } = slot;
    // GiveBack would return the whole batch. The thread replaces the IDs in the body.
    const { failure } = await this.#ask({ type: "settle", index, path: path === "channels:giveback" ? "channels:nack" : path, fields: body });
    if (failure?.inDoubt) onDoubt?.();
    if (failure) throw errorOf(failure);
    slot.settled = true;
  }

  /** Takes back the slot of a settled job, as the pool takes back a session. */
  put(slot: Slot): void {
    this.#running.delete(slot);
    if (this.#recalled && this.running === 0) this.#onIdle();
  }

  /** Takes back the slot of a job that might still be held. Unless it is requeued, it returns when the session is closed. */
  async discard(slot: Slot): Promise<void> {
    if (slot.unused !== undefined && !slot.settled) await this.#requeue({ type: "settle", index: slot.index, path: "channels:nack", fields: { unused: true } });
    this.put(slot);
  }

  async #run(): Promise<void> {
    const { session } = this;
    const { pool, scopes } = this.calls;
    const closeScope = scopes.open({ signal: undefined, named: undefined }); // a shutdown waits for the last requests
    const idle = new Promise<void>((resolve) => (this.#onIdle = resolve));
    const forget = onAbort(session.signal, () => this.#running.forEach(({ signal }) => signal.abort()));
    await idle;
    await this.#recalled;
    const { requests } = session.loss() ? {} : await this.#acknowledge("end");
    await this.#collected;
    forget();
    if (requests !== undefined) session.takeBack(requests);
    if (requests === undefined || this.#clientClosed) await pool.discard(session);
    else pool.put(session);
    closeScope();
  }

  /** Keeps the session of a closing client until the batch ends, or until the pool requeues all of it (rule K31). */
  #keep(timedOut: boolean): boolean {
    this.#clientClosed = true;
    if (timedOut) this.session.unused = this.#delivery;
    for (const slot of this.#running) slot.keep?.(timedOut);
    void this.recall();
    return true;
  }

  async #acknowledge(type: "collect" | "end"): Promise<BatchReply> {
    const reply = await this.#ask({ type });
    const cause = reply.failure && errorOf(reply.failure);
    if (cause) reportFailure(this.call.what, new CoorddError(`could not acknowledge finished jobs, so they may run again: ${cause.message}`, { cause }));
    return reply;
  }

  #requeue(order: BatchOrder): Promise<void> {
    const { session } = this;
    const explain = ({ failure }: BatchReply): string | undefined => (failure?.refusal || session.loss() === "closed" ? undefined : failure?.message);
    return this.calls.pool.watchRequeue(this.#ask(order).then(explain));
  }

  async #ask(order: BatchOrder): Promise<BatchReply> {
    const { session } = this;
    const sent = !session.loss();
    const request = session.ask(order);
    this.requests.add(request);
    const reply = await request;
    this.requests.delete(request);
    const loss = session.loss(); // also gives notice if the thread has found the session to be over
    return reply ?? { failure: { message: session.explain(loss ?? "over"), inDoubt: sent } };
  }
}

/** One job's share of its batch. To the job's Delivery it looks like a session that holds only this job. */
export class Slot implements HoldSession {
  keep: HoldSession["keep"];
  unused: string | undefined;
  /** Whether the cluster has confirmed a call that ends the job. */
  settled = false;
  readonly lockDelay = 0;
  readonly signal = new Cancellation();
  #loss: Loss | undefined;

  constructor(
    readonly batch: Batch,
    readonly index: number,
  ) {}

  get deadline(): Deadline {
    return this.batch.session.deadline;
  }

  loss(): Loss | undefined {
    return this.#loss ?? this.batch.session.loss();
  }

  explain(loss: Loss): string {
    return this.batch.session.explain(loss);
  }

  /** Loses only this job. */
  lose(loss: Loss): void {
    this.#loss = this.loss() ?? loss;
    this.signal.abort();
  }

  /** The other jobs need the renewals. */
  pauseRenewals(): void {}

  resumeRenewals(): void {}

  nextRequestId(): string {
    return "";
  }

  send(request: SessionRequest): Promise<void> {
    return this.batch.send(this, request);
  }
}

function errorOf({ message, refusal }: BatchFailure): Error {
  return refusal ? new RefusedError(message, refusal.reason, refusal.metadata) : new UnavailableError(message);
}
