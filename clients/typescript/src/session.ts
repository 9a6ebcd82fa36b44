// One session, which serves one call or one hold at a time (rule K4).

import type { BatchOrder, BatchReply, Loan } from "./batch-thread.js";
import { Cancellation, type Signal } from "./cancellation.js";
import { clearTimeout, monotonic, setTimeout } from "./clock.js";
import { type Deadline, type Loss, LOSSES } from "./deadline.js";
import { isRefusal, messageOf, RefusedError, WrongCluster } from "./errors.js";
import { type Lease, requeuePatience } from "./protocol.js";
import type { Renewer } from "./renewer.js";
import { ClusterChanged, type Request, type Transport } from "./transport.js";
import { abortable, afterSilence, ignore, keepAlive, sleep } from "./waiting.js";

const CLOSE_RETRY_INTERVAL = 1000;

/** Thrown by a request whose session is lost. It reaches the program only as the cause of another error. */
export class SessionLost extends Error {}

export interface SessionRequest extends Pick<Request, "path" | "wait" | "signal" | "traceparent" | "onDoubt" | "onAccepted"> {
  body: object;
}

export class Session {
  /** Whether one of its requests was ever in doubt. Such a session is not used again (rule K4). */
  doubtful = false;
  /** Set while it has a hold. It is called when the client closes, and reports whether the session must stay open (rule K31). */
  keep: ((timedOut: boolean) => boolean) | undefined;
  /** The id of a call whose grant is given back as unused before the close, so that it costs no attempt and no minimum hold. */
  unused: string | undefined;
  /** Whether its latest call receives an element. */
  receives = false;
  /** Set by `close` if it returns a job or withdraws a receive. It resolves to the cause of a failure, or to undefined. */
  requeued: Promise<string | undefined> | undefined;
  /** The lock delay of its hold in ms, which the cluster applies only if the lease expires without a close. */
  lockDelay = 0;
  /** Whether its requests are repeated beyond the outage limit, until the session is lost. */
  persistent = false;
  readonly #cluster: string | undefined;
  /** The JSON of a request, up to the comma after its lease. */
  readonly #bodyStart: string;
  readonly #lost = new Cancellation();
  #requests = 0;
  /** The addresses of the current node in the last order to the renewal thread. */
  #addresses: readonly string[] | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closing: Promise<void> | undefined;
  #onClosed = ignore;
  /** Resolves when `close` has finished. */
  readonly closed = new Promise<void>((resolve) => (this.#onClosed = resolve));

  constructor(
    private readonly lease: Lease,
    readonly deadline: Deadline,
    private readonly transport: Transport,
    private readonly renewer: Renewer,
  ) {
    this.#cluster = transport.cluster;
    this.#bodyStart = `{"lease":${JSON.stringify(lease)},`;
    transport.sessions++;
    this.resumeRenewals();
    this.#watch();
  }

  get id(): string {
    return this.lease.session_id;
  }

  /** Aborts when the session is lost. */
  get signal(): Signal {
    return this.#lost;
  }

  /** Looks at the clocks, and returns why the session is lost, if it is (rule K7). */
  loss(): Loss | undefined {
    const loss = this.deadline.loss();
    if (loss && !this.signal.aborted) {
      clearTimeout(this.#timer);
      this.transport.sessions--;
      this.renewer.send({ type: "stop", id: this.id });
      this.#lost.abort(new SessionLost(`session ${this.id} was lost`));
    }
    return loss;
  }

  /** Describes a loss to the holder. */
  explain(loss: Loss): string {
    const { faults } = this.renewer;
    return loss === "expired" && faults ? `${LOSSES[loss]} (${faults})` : LOSSES[loss];
  }

  lose(loss: Loss): void {
    this.deadline.lose(loss);
    this.loss();
  }

  pauseRenewals(): void {
    this.deadline.paused = true;
  }

  /** Wakes the renewal thread only if it has skipped a renewal (rule K4), or must learn of another node. */
  resumeRenewals(): void {
    const { deadline, transport } = this;
    deadline.paused = false;
    if (this.#addresses === transport.current.addresses && deadline.untilRenewal() > 0) return;
    this.#addresses = transport.current.addresses;
    this.renewer.send({ type: "start", lease: this.lease, memory: deadline.memory, route: transport.route, sentAt: monotonic() });
  }

  nextRequestId(): string {
    return String(++this.#requests);
  }

  /** Sends a request, whose body has at least one field, with the lease. It ends as Transport.send does, or with SessionLost. */
  async send<T>(request: SessionRequest): Promise<T> {
    const { path, wait, traceparent, onAccepted } = request;
    const body = this.#bodyStart + JSON.stringify(request.body).slice(1);
    const onDoubt = (): void => {
      this.doubtful = true;
      request.onDoubt?.();
    };
    this.loss();
    const signal = new Cancellation();
    const forget = signal.follow(request.signal, this.signal);
    try {
      return (await this.transport.send<T>({ path, body, wait, traceparent, signal, onDoubt, onAccepted, persistent: this.persistent })).body;
    } catch (error) {
      if (!isRefusal(error, "SESSION_OVER")) throw error;
      this.lose(error.metadata.revoked ? "revoked" : "over");
      throw this.signal.reason;
    } finally {
      forget();
    }
  }

  /** Lets the renewal thread send the session's requests, until `takeBack` (rule K34). */
  lend(): Loan {
    return { lease: this.lease, deadline: this.deadline.memory, requests: this.#requests, route: this.transport.route };
  }

  /** Gives the thread an order for the session's batch. It returns undefined if the session is lost first. */
  async ask(order: BatchOrder): Promise<BatchReply | undefined> {
    if (this.loss()) return undefined;
    return abortable(this.renewer.ask(this.id, order), this.signal).catch(() => undefined).finally(keepAlive());
  }

  /** Continues after the thread's last request, which has left the session without a hold. */
  takeBack(requests: number): void {
    this.#requests = requests;
    this.unused = undefined;
  }

  /** Stops renewing, and tries for one TTL to close the session. If that fails, the lease ends (rule K5). */
  close(ttl: number): Promise<void> {
    this.lose("closed");
    return (this.#closing ??= this.#close(ttl).then(this.#onClosed));
  }

  async #close(ttl: number): Promise<void> {
    if (this.lockDelay > 0 && (this.loss() === "expired" || this.loss() === "unrenewed")) return;
    const end = monotonic() + ttl;
    if (this.unused !== undefined) {
      const fields = { delivery: this.unused, unused: true };
      if (this.receives) await (this.requeued = this.#requeue(fields, requeuePatience(ttl)));
      else await this.#sendLast("channels:giveback", fields, ttl).catch(ignore);
    }
    await this.#sendLast("sessions:close", {}, end - monotonic()).catch(ignore);
  }

  async #requeue(fields: object, ms: number): Promise<string | undefined> {
    try {
      await this.#sendLast("channels:giveback", fields, ms, true);
      return undefined;
    } catch (error) {
      if (isRefusal(error, "SESSION_OVER")) return this.loss() === "closed" ? "its session has ended" : undefined;
      if (error instanceof RefusedError || error instanceof ClusterChanged || error instanceof WrongCluster) return undefined;
      return this.transport.unavailable(messageOf(error)).message;
    }
  }

  /** Sends a request of a closing session, and retries it for up to `ms` milliseconds. */
  async #sendLast(path: string, fields: object, ms: number, persistent = false): Promise<void> {
    const signal = new Cancellation();
    const cancel = afterSilence(ms, (error) => signal.abort(error));
    const request = { path, body: JSON.stringify({ lease: this.lease, ...fields }), signal, cluster: this.#cluster, persistent };
    try {
      for (;;) {
        try {
          await this.transport.send(request);
          return;
        } catch (error) {
          // Until a new token lets the client close the session, its abandoned call could still be granted.
          if (!isRefusal(error, "UNAUTHENTICATED")) throw error;
        }
        await sleep(CLOSE_RETRY_INTERVAL, signal);
      }
    } finally {
      cancel();
    }
  }

  /** Notices the deadline in this thread too, so that a loss does not depend on the renewal thread. */
  #watch(): void {
    if (!this.loss()) this.#timer = setTimeout(() => this.#watch(), Math.max(this.deadline.remaining(), 1)).unref();
  }
}
