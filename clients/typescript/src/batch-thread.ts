// The renewal thread's side of a batch (rule K34). It sends all requests of the batch's session, so that none of them depends on
// the program's event loop. batch.ts has the other side.

import { BatchMemory, MAX_WAIT } from "./batch-memory.js";
import { Cancellation, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { Deadline } from "./deadline.js";
import { isRefusal, messageOf, RefusedError } from "./errors.js";
import type { publish } from "./events.js";
import { type Lease, type Prefetched, requeuePatience } from "./protocol.js";
import type { Settings } from "./settings.js";
import { type Request, type Route, Transport } from "./transport.js";
import { afterSilence, sleep } from "./waiting.js";

/** How long acknowledgements wait for each other, in ms. */
const LINGER = 1;

/** How long a recall waits for the batch to arrive, in ms. Abandoning the request costs a session. */
const ARRIVAL_WAIT = 1000;

const ACKNOWLEDGE = "channels:acknowledge";
const NACK = "channels:nack";

/** What the thread needs to send the requests of a session. */
export interface Loan {
  lease: Lease;
  deadline: SharedArrayBuffer;
  /** The number of request IDs that the session has used. */
  requests: number;
  route: Route;
}

export type BatchOrder =
  | { type: "prefetch"; loan: Loan; memory: SharedArrayBuffer; fields: object }
  /** Sends a call for one job. */
  | { type: "settle"; index: number; path: string; fields: object }
  /** Acknowledges the finished jobs soon. */
  | { type: "collect" }
  /** Requeues the jobs that have not started. */
  | { type: "recall" }
  /** Acknowledges the last jobs, and returns the session. */
  | { type: "end" };

/** An error on its way between the threads. */
export interface BatchFailure {
  message: string;
  refusal?: Pick<RefusedError, "reason" | "metadata"> | undefined;
  inDoubt: boolean;
}

export interface BatchReply {
  failure?: BatchFailure | undefined;
  received?: Prefetched;
  /** Set by `end` if the session can be reused. See Loan. */
  requests?: number | undefined;
}

/** The batches of a client, by session ID. */
export class HeldBatches {
  readonly #batches = new Map<string, HeldBatch>();
  /** Renewals have another one, because a leader change must not cancel them (rule K19). */
  #transport: Transport | undefined;
  #route = "";

  constructor(
    private readonly settings: Settings,
    private readonly report: typeof publish,
  ) {}

  /** Carries out an order. It never rejects. */
  async obey(id: string, order: BatchOrder): Promise<BatchReply> {
    try {
      if (order.type === "prefetch") {
        const batch = new HeldBatch(this.#transportFor(order.loan.route), this.settings.ttl, order);
        this.#batches.set(id, batch);
        return await batch.arrived;
      }
      const batch = this.#batches.get(id);
      if (!batch) return {};
      if (order.type === "settle") return await batch.settle(order.path, order.fields, [order.index]);
      if (order.type === "end") this.#batches.delete(id);
      return await batch[order.type]();
    } catch (error) {
      return { failure: { message: messageOf(error), inDoubt: true } };
    }
  }

  /** Abandons the batch of a lost session. */
  drop(id: string): void {
    this.#batches.get(id)?.lost.abort();
    this.#batches.delete(id);
  }

  /** Follows only changes of the program's route, which gets no news while this thread sends all requests. */
  #transportFor(route: Route): Transport {
    this.#transport ??= new Transport(this.settings, (event, message) => {
      if (event !== "restored") this.report(event, message); // the program's thread reports that itself
    });
    const text = JSON.stringify(route);
    if (text !== this.#route) this.#transport.route = route;
    this.#route = text;
    return this.#transport;
  }
}

class HeldBatch {
  readonly lost = new Cancellation();
  readonly arrived: Promise<BatchReply>;
  readonly #abandoned = new Cancellation();
  readonly #loan: Loan;
  readonly #memory: BatchMemory;
  readonly #delivery: string;
  /** The calls that wait for the previous one (rule K4). Equal calls for several jobs share a request. */
  readonly #queued = new Map<string, { indexes: number[]; reply: Promise<BatchReply> }>();
  #last: Promise<unknown>;
  #recalled: Promise<BatchReply> | undefined;
  #timer: NodeJS.Timeout | undefined;
  /** The number of jobs that the session still holds. */
  #held = 0;
  #doubtful = false;

  constructor(
    private readonly transport: Transport,
    private readonly ttl: number,
    { loan, memory, fields }: BatchOrder & { type: "prefetch" },
  ) {
    this.#loan = loan;
    this.#memory = new BatchMemory(memory);
    this.#delivery = String(++loan.requests);
    this.#last = this.arrived = this.#receive({ ...fields, request_id: this.#delivery });
  }

  settle(path: string, fields: object, indexes: number[]): Promise<BatchReply> {
    return this.#enqueue(path + JSON.stringify(fields), indexes, (all) => this.#change(path, fields, all));
  }

  async collect(): Promise<BatchReply> {
    await sleep(LINGER);
    return this.#acknowledgeFinished();
  }

  recall(): Promise<BatchReply> {
    return (this.#recalled ??= this.#requeueUnstarted());
  }

  async end(): Promise<BatchReply> {
    await this.recall();
    const { failure } = await this.#acknowledgeFinished();
    return { failure, requests: this.#held === 0 && !this.#doubtful ? this.#loan.requests : undefined };
  }

  async #receive(fields: object): Promise<BatchReply> {
    const { body, failure } = await this.#send({ path: "channels:receive", signal: this.#abandoned }, fields);
    const received = body as Prefetched | undefined;
    this.#held = received?.batch?.length ?? 0;
    this.#timer = setTimeout(() => void this.recall(), failure ? 0 : MAX_WAIT);
    return received ? { received } : { failure };
  }

  async #requeueUnstarted(): Promise<BatchReply> {
    const started = this.#memory.close();
    const { received, failure } = await this.arrived.finally(afterSilence(ARRIVAL_WAIT, (error) => this.#abandoned.abort(error)));
    clearTimeout(this.#timer);
    if (failure?.inDoubt) return this.#persist((signal) => this.#send({ path: "channels:giveback", signal, persistent: true }, { delivery: this.#delivery, unused: true }));
    const unstarted = [...(received?.batch ?? []).keys()].slice(started);
    return unstarted.length > 0 ? this.settle(NACK, { unused: true }, unstarted) : {};
  }

  #acknowledgeFinished(): Promise<BatchReply> {
    return this.#enqueue("finished", [], () => this.#change(ACKNOWLEDGE, {}, this.#memory.collect()));
  }

  #enqueue(key: string, indexes: number[], send: (indexes: number[]) => Promise<BatchReply>): Promise<BatchReply> {
    const call = this.#queued.getOrInsertComputed(key, () => {
      const all: number[] = [];
      const reply = this.#last.then(() => (this.#queued.delete(key), send(all)));
      this.#last = reply;
      return { indexes: all, reply };
    });
    call.indexes.push(...indexes);
    return call.reply;
  }

  async #change(path: string, fields: object, indexes: number[]): Promise<BatchReply> {
    if (indexes.length === 0) return {};
    const body = { ...fields, indexes, delivery: this.#delivery, request_id: String(++this.#loan.requests) };
    const { failure } = await ("unused" in fields ? this.#persist((signal) => this.#send({ path, signal, persistent: true }, body)) : this.#send({ path }, body));
    if (!failure) this.#held -= indexes.length;
    if (failure?.refusal?.reason === "NOT_FOUND") this.#lose("over");
    return { failure };
  }

  /** Gives a requeue the time to survive a failover (rule K5). */
  #persist(send: (signal: Signal) => Promise<BatchReply>): Promise<BatchReply> {
    const signal = new Cancellation();
    return send(signal).finally(afterSilence(requeuePatience(this.ttl), (error) => signal.abort(this.transport.unavailable(error.message))));
  }

  /** Sends a request with the lease. It never rejects. */
  async #send(request: Request, fields: object): Promise<{ body?: unknown; failure?: BatchFailure }> {
    const { lease, route } = this.#loan;
    let inDoubt = false;
    const onDoubt = (): void => void (inDoubt = this.#doubtful = true);
    const complete = { ...request, body: JSON.stringify({ lease, ...fields }), onDoubt, cluster: route.cluster };
    try {
      return { body: (await withSignals([request.signal, this.lost], (signal) => this.transport.send({ ...complete, signal }))).body };
    } catch (error) {
      if (isRefusal(error, "SESSION_OVER", "NOT_YOURS")) this.#lose(error.metadata.revoked ? "revoked" : "over");
      const refusal = error instanceof RefusedError ? { reason: error.reason, metadata: error.metadata } : undefined;
      return { failure: { message: messageOf(error), refusal, inDoubt } };
    }
  }

  #lose(loss: "over" | "revoked"): void {
    new Deadline(this.ttl, this.#loan.deadline).lose(loss);
  }
}
