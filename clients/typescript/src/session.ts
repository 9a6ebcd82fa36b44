// One session, which serves one call or one hold at a time (rule K4).

import { clearTimeout, setTimeout } from "./clock.js";
import type { Deadline, Loss } from "./deadline.js";
import { isRefusal } from "./errors.js";
import type { Lease } from "./protocol.js";
import type { Renewer } from "./renewer.js";
import type { Request, Transport } from "./transport.js";
import { afterSilence, ignore, withSignals } from "./waiting.js";

/** Thrown by a request whose session is lost. It reaches the program only as the cause of another error. */
export class SessionLost extends Error {}

export class Session {
  /** Whether one of its requests was ever in doubt. Such a session is not used again (rule K4). */
  doubtful = false;
  /** Set while a block or a callback of the program runs under the session's hold. It resolves when the hold has ended. */
  work: Promise<unknown> | undefined;
  /** The id of a call whose grant is given back as unused before the close, so that it costs no attempt and no minimum hold. */
  unused: string | undefined;
  /** Whether its hold has a lock-delay, which the cluster applies only if the lease ends without a close. */
  delayed = false;
  readonly #cluster: string | undefined;
  readonly #lost = new AbortController();
  #requests = 0;
  #timer: NodeJS.Timeout | undefined;
  #closed: Promise<void> | undefined;

  constructor(
    private readonly lease: Lease,
    private readonly deadline: Deadline,
    private readonly transport: Transport,
    private readonly renewer: Renewer,
  ) {
    this.#cluster = transport.cluster;
    this.startRenewing();
    this.#watch();
  }

  get id(): string {
    return this.lease.session_id;
  }

  /** Aborts when the session is lost. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Looks at the clocks, and returns why the session is lost, if it is (rule K7). */
  loss(): Loss | undefined {
    const loss = this.deadline.loss();
    if (loss && !this.signal.aborted) {
      clearTimeout(this.#timer);
      this.stopRenewing();
      this.#lost.abort(new SessionLost(`the session ${this.id} is lost`));
    }
    return loss;
  }

  lose(loss: Loss): void {
    this.deadline.lose(loss);
    this.loss();
  }

  startRenewing(): void {
    this.renewer.send({ type: "start", lease: this.lease, memory: this.deadline.memory, route: this.transport.route });
  }

  stopRenewing(): void {
    this.renewer.send({ type: "stop", id: this.id });
  }

  nextRequestId(): string {
    return String(++this.#requests);
  }

  /** Sends a request with the lease. It ends as Transport.send does, or with SessionLost. */
  async send<T>(request: Request): Promise<T> {
    const body = { lease: this.lease, ...request.body };
    const onDoubt = (): void => {
      this.doubtful = true;
      request.onDoubt?.();
    };
    this.loss();
    try {
      const answer = await withSignals([request.signal, this.signal], ({ signal }) =>
        this.transport.send<T>({ ...request, body, signal, onDoubt }),
      );
      return answer.body;
    } catch (error) {
      if (!isRefusal(error, "SESSION_OVER")) throw error;
      this.lose(error.metadata.revoked ? "revoked" : "over");
      throw this.signal.reason;
    }
  }

  /** Stops renewing, and tries for one TTL to close the session. If that fails, the lease ends (rule K5). */
  close(ttl: number): Promise<void> {
    this.lose("closed");
    return (this.#closed ??= this.#close(ttl));
  }

  async #close(ttl: number): Promise<void> {
    if (this.delayed && (this.loss() === "expired" || this.loss() === "unrenewed")) return;
    const limit = new AbortController();
    const cancel = afterSilence(ttl, (error) => limit.abort(error));
    const send = (path: string, fields?: object): Promise<unknown> =>
      this.transport.send({ path, body: { lease: this.lease, ...fields }, signal: limit.signal, cluster: this.#cluster }).catch(ignore);
    if (this.unused !== undefined) await send("channels:giveback", { delivery: this.unused, unused: true });
    await send("sessions:close");
    cancel();
  }

  /** Notices the deadline in this thread too, so that a loss does not depend on the renewal thread. */
  #watch(): void {
    if (!this.loss()) this.#timer = setTimeout(() => this.#watch(), Math.max(this.deadline.remaining(), 1)).unref();
  }
}
