// Opens the sessions of a client, keeps some for reuse, and closes them (rules K4 and K5).

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { onAbort, type Signal } from "./cancellation.js";
import { clearTimeout, elapsedSince, setTimeout } from "./clock.js";
import { Deadline, type Loss } from "./deadline.js";
import { CoorddError, RefusedError, UnavailableError } from "./errors.js";
import { Throttle } from "./events.js";
import { duration, type Lease } from "./protocol.js";
import { Renewer } from "./renewer.js";
import { Session } from "./session.js";
import type { Settings } from "./settings.js";
import type { Transport } from "./transport.js";
import { briefly, keepAlive, nextTurn, Waiters } from "./waiting.js";

const MAX_IDLE = 16;
const MAX_OPENING = 8;
const MAX_SESSIONS = 10_000;

/** After this many sessions in a row were past their deadline on arrival, the TTL is too short for the cluster. */
const MAX_LATE = 3 * MAX_OPENING;

export class Pool {
  readonly clientId = randomUUID();
  /** All sessions that are not lost, by id. */
  readonly #live = new Map<string, Session>();
  readonly #idle = new Map<Session, NodeJS.Timeout>();
  readonly #waiters = new Waiters<Session>();
  readonly #closing = new Set<Promise<void>>();
  readonly #requeues = new Map<Promise<unknown>, Promise<void>>();
  readonly #requeueReports = new Throttle();
  #renewer: Renewer | undefined;
  #renewerTimer: NodeJS.Timeout | undefined;
  #opening = 0;
  #late = 0;

  constructor(
    private readonly settings: Settings,
    private readonly transport: Transport,
    private readonly closed: Signal,
  ) {}

  /** Describes this client to others. */
  who(): { name: string; metadata: Record<string, string> } {
    return { name: this.settings.name, metadata: { host: hostname(), pid: String(process.pid), client: this.clientId } };
  }

  /** Returns a session for the caller alone, who must pass it to put or to discard. */
  async take(signal: Signal): Promise<Session> {
    signal.throwIfAborted();
    const idle = [...this.#idle.keys()].findLast((session) => !session.loss());
    if (idle) {
      this.#removeIdle(idle);
      return idle;
    }
    const session = this.#waiters.wait(signal);
    this.#openMore();
    return session;
  }

  /** Takes back a session that holds nothing and has no call. */
  put(session: Session): void {
    session.keep = session.unused = undefined;
    session.lockDelay = 0;
    if (session.doubtful || session.loss()) {
      void this.discard(session);
    } else if (!this.#waiters.serve(session)) {
      if (this.#idle.size >= MAX_IDLE) void this.discard(session);
      else this.#idle.set(session, setTimeout(() => void this.discard(session), this.settings.ttl).unref());
    }
  }

  /** Closes a session, with everything that it holds or waits for. It never rejects, and waits only briefly. */
  async discard(session: Session): Promise<void> {
    this.#removeIdle(session);
    const closing = briefly(session.close(this.settings.ttl));
    if (session.requeued) void this.watchRequeue(session.requeued);
    this.#closing.add(closing);
    await closing;
    this.#closing.delete(closing);
  }

  /** Makes `requeued` and the process wait for a requeue, which resolves to the cause of its failure or to undefined. */
  watchRequeue(requeue: Promise<string | undefined>): Promise<void> {
    return this.#requeues.getOrInsertComputed(requeue, () => this.#awaitRequeue(requeue));
  }

  /** Waits until sessions have returned their jobs and withdrawn their receives, or have given up (rule K5). */
  async requeued(): Promise<void> {
    await Promise.all(this.#requeues.values());
  }

  /**
   * Closes all sessions, except those under which work may still be running. These are renewed until their holds are released
   * (rule K31). `timedOut` says that the grace period of a shutdown has expired.
   */
  async close(timedOut: boolean): Promise<void> {
    const sessions = [...this.#live.values()];
    for (const session of sessions) if (!session.keep?.(timedOut)) void this.discard(session);
    await briefly(Promise.all([...sessions.map(({ closed }) => closed), ...this.#closing]));
    const jobs = [...this.#live.values()].filter(({ unused }) => timedOut && unused !== undefined);
    await Promise.all(jobs.map((session) => this.discard(session)));
    await this.requeued();
    clearTimeout(this.#renewerTimer);
    if (this.#renewer && this.#live.size === 0) await briefly(this.#renewer.close()); // the thread ends only after a lookup that it has begun
  }

  loseAll(loss: Loss): void {
    for (const session of this.#live.values()) session.lose(loss);
  }

  async #awaitRequeue(requeue: Promise<string | undefined>): Promise<void> {
    const letExit = keepAlive();
    const failure = await requeue;
    if (failure !== undefined && this.#requeueReports.allow()) {
      const effect = "a job may be delayed until the lease expires, and lose an attempt";
      process.emitWarning(`could not requeue a job or withdraw a receive, so ${effect}: ${failure}`, "CoorddWarning");
      await nextTurn(); // Node prints it later, and the program might exit next
    }
    this.#requeues.delete(requeue);
    letExit();
  }

  #removeIdle(session: Session): void {
    clearTimeout(this.#idle.get(session));
    this.#idle.delete(session);
  }

  #openMore(): void {
    while (this.#opening < Math.min(this.#waiters.size, MAX_OPENING)) {
      if (this.#live.size + this.#opening >= MAX_SESSIONS) {
        const message = `the client has reached its limit of ${MAX_SESSIONS} holds and calls; release some holds first`;
        if (this.#opening === 0) this.#waiters.rejectAll(new RefusedError(message, "LIMIT", { limit: "sessions" }));
        return;
      }
      this.#opening++;
      void this.#open()
        .catch((error: unknown) => this.#waiters.rejectAll(error))
        .finally(() => {
          this.#opening--;
          this.#openMore();
          this.#stopRenewerIfUnused();
        });
    }
  }

  async #open(firstTry = true): Promise<void> {
    clearTimeout(this.#renewerTimer);
    // The thread runs before the session opens, because its start could take much of a short lease.
    const renewer = (this.#renewer ??= this.#startRenewer());
    await renewer.ready;
    const { ttl } = this.settings;
    const request = { path: "sessions:open", body: JSON.stringify({ ttl: duration(ttl), who: this.who() }), signal: this.closed };
    const { body, began } = await this.transport.send<{ lease?: Lease }>(request);
    if (!body.lease) throw new CoorddError("open a session: the response has no lease; check that the endpoints are coordd nodes");

    const session = new Session(body.lease, Deadline.after(began, ttl), this.transport, renewer);
    this.#live.set(session.id, session);
    onAbort(session.signal, () => {
      this.#live.delete(session.id);
      if (this.#idle.has(session)) void this.discard(session);
      this.#stopRenewerIfUnused();
    });
    if (renewer !== this.#renewer || this.closed.aborted) session.lose("unrenewed");
    if (firstTry && !session.loss() && elapsedSince(began) > session.deadline.remaining()) {
      // An equally slow renewal would be too late. A second request can reuse the connection, so its lease starts fresh.
      return this.#open(false).finally(() => void this.discard(session));
    }
    this.#late = session.loss() ? this.#late + 1 : 0;
    this.put(session);
    if (this.#late >= MAX_LATE) throw new UnavailableError(`opening a session took longer than the ttl of ${ttl} ms; increase the ttl`);
  }

  #startRenewer(): Renewer {
    const renewer = new Renewer(this.settings, {
      lost: (ids) => ids.forEach((id) => this.#live.get(id)?.loss()),
      ended: () => {
        if (this.#renewer !== renewer) return;
        this.#renewer = undefined;
        this.loseAll("unrenewed");
      },
    });
    return renewer;
  }

  /** Stops the thread after one TTL without sessions, so that a client that is never closed can be garbage collected. */
  #stopRenewerIfUnused(): void {
    if (this.#live.size > 0 || this.#opening > 0) return;
    if (this.closed.aborted) return void this.#renewer?.close();
    clearTimeout(this.#renewerTimer);
    this.#renewerTimer = setTimeout(() => {
      void this.#renewer?.close();
      this.#renewer = undefined;
    }, this.settings.ttl).unref();
  }
}
