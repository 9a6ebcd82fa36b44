// Chooses the node for a request (rule K2), and repeats the request until its answer is final (rule K3).

import { clearTimeout, type Instant, monotonic, now, setTimeout } from "./clock.js";
import { RefusedError, UnavailableError } from "./errors.js";
import { Connections, type HttpResult } from "./http.js";
import type { ErrorBody } from "./protocol.js";
import type { Endpoint, Settings } from "./settings.js";
import { Gate, ignore, sleep } from "./waiting.js";

const ANSWER_TIMEOUT = 3000;
const FIRST_CONTACT_LIMIT = 5000;
const FIRST_PAUSE = 50;
const LONGEST_PAUSE = 1000;
const FAILURE_MEMORY = 60_000;

/** Each request needs a connection, so a burst of releases would otherwise open thousands. */
const MAX_SHORT_REQUESTS = 64;

export interface Request {
  /** The part of the URL after /v1/. */
  path: string;
  /** A request without a body is a GET. */
  body?: object;
  /** How long the node may wait before it answers WAITING, in ms (rule K8). */
  wait?: number | undefined;
  signal?: AbortSignal | undefined;
  /** Called when an attempt may have taken effect, or may still arrive. */
  onDoubt?: () => void;
}

export interface Answer<T> {
  body: T;
  /** The start of the attempt that was answered. */
  began: Instant;
}

/** What one attempt came to: the rows of the table in rule K3. */
type Attempt =
  | ({ kind: "answer" } & Answer<unknown>)
  | { kind: "refusal"; error: RefusedError }
  | { kind: "later"; pause: number; inDoubt: boolean }
  | { kind: "fault"; fault: string; inDoubt: boolean };

export class Transport {
  /** The index of the current node. */
  current = 0;
  cluster: string | undefined;
  readonly #connections: Connections;
  readonly #shortRequests = new Gate(MAX_SHORT_REQUESTS);
  readonly #faults = new Map<string, string>();
  /** When each node failed last, on the monotonic clock. */
  readonly #failedAt = new Map<number, number>();
  #everAnswered = false;
  #draining: NodeJS.Timeout | undefined;

  constructor(private readonly settings: Settings) {
    this.cluster = settings.cluster;
    this.#connections = new Connections(settings);
  }

  /** Returns the answer, or throws a RefusedError, an UnavailableError or the reason of the signal. */
  async send<T>(request: Request): Promise<Answer<T>> {
    const { signal, wait = 0 } = request;
    const nodes = this.settings.endpoints.length;
    let failures = 0;
    let outage = 0; // a sum of bounded steps, so that a blocked event loop does not count as an outage
    for (;;) {
      const { attempt, node, took } = await this.#attemptAtCurrent(request);
      if (attempt.kind === "answer") return attempt as Answer<T>;
      if (attempt.kind === "refusal") throw attempt.error;
      if (attempt.inDoubt) request.onDoubt?.();
      signal?.throwIfAborted();
      if (attempt.kind === "later") {
        failures = outage = 0;
        if (attempt.pause > 0) await sleep(attempt.pause, signal);
        continue;
      }
      this.#faults.set(this.#endpoint(node).address, attempt.fault);
      this.leave(node);
      outage += Math.min(Math.max(took - wait, 0), ANSWER_TIMEOUT);
      const limit = Math.min(this.settings.outageLimit, this.#everAnswered ? Infinity : FIRST_CONTACT_LIMIT);
      const rounds = ++failures / nodes;
      if (rounds >= 1 && outage >= limit) throw this.unavailable(`no node has answered for ${limit} ms`);
      if (Number.isInteger(rounds)) {
        const pause = Math.min(FIRST_PAUSE * 2 ** (rounds - 1), LONGEST_PAUSE, limit - outage);
        await sleep(pause, signal);
        outage += pause;
      }
    }
  }

  /** Sends a request once. */
  async attempt(node: number, { path, body, wait, signal }: Request, timeout: number): Promise<Attempt> {
    const headers: Record<string, string> = {};
    if (this.cluster !== undefined) headers["Coord-Cluster"] = this.cluster;
    if (wait !== undefined) headers.Prefer = `wait=${Math.round(wait) / 1000}`;
    const began = now();
    const request = { path: `/v1/${path}`, headers, body: body && JSON.stringify(body), timeout, signal };
    const attempt = this.#classify(await this.#connections.exchange(this.#endpoint(node), request), began);
    if (attempt.kind !== "fault") {
      this.#everAnswered = true;
      this.#faults.delete(this.#endpoint(node).address);
    }
    return attempt;
  }

  /** Records that a node has failed. The next one becomes current, unless another request has moved on already. */
  leave(node: number): void {
    this.#failedAt.set(node, monotonic());
    if (this.current === node) this.current = (node + 1) % this.settings.endpoints.length;
  }

  /** Returns an error that names each node and its last fault. */
  unavailable(why: string): UnavailableError {
    const nodes = this.settings.endpoints.map(({ address }) => `${address}: ${this.#faults.get(address) ?? "no fault seen"}`);
    return new UnavailableError(`${why} (${nodes.join("; ")}); check the endpoints, and that most nodes are running`);
  }

  close(): void {
    this.#connections.close();
  }

  #endpoint(node: number): Endpoint {
    return this.settings.endpoints[node] as Endpoint;
  }

  async #attemptAtCurrent(request: Request): Promise<{ attempt: Attempt; node: number; took: number }> {
    const gate = request.wait === undefined ? this.#shortRequests : undefined;
    await gate?.enter(request.signal);
    try {
      request.signal?.throwIfAborted();
      const node = this.current;
      const start = monotonic();
      const attempt = await this.attempt(node, request, ANSWER_TIMEOUT + (request.wait ?? 0));
      if (gate?.waiters.size && attempt.kind === "answer") {
        // A backlog of releases keeps the process alive while the cluster works through it.
        clearTimeout(this.#draining);
        this.#draining = setTimeout(ignore, ANSWER_TIMEOUT);
      }
      return { attempt, node, took: monotonic() - start };
    } finally {
      gate?.leave();
      if (gate?.empty) clearTimeout(this.#draining);
    }
  }

  #classify(result: HttpResult, began: Instant): Attempt {
    if ("fault" in result) return { kind: "fault", fault: result.fault, inDoubt: result.connected };
    const { status, headers } = result;
    const body = parseObject(result.body);
    if (status === 200 && body) {
      const cluster = headers["coord-cluster"]?.toString();
      this.cluster ??= cluster;
      if (cluster !== undefined && !sameCluster(cluster, this.cluster ?? cluster)) {
        return { kind: "fault", fault: `the node belongs to another cluster, ${cluster}`, inDoubt: true };
      }
      const leader = this.settings.endpoints.findIndex(({ address }) => address === headers["coord-leader"]);
      const sinceFailure = monotonic() - (this.#failedAt.get(leader) ?? -Infinity);
      if (leader >= 0 && sinceFailure > FAILURE_MEMORY) this.current = leader;
      return { kind: "answer", body, began };
    }
    const error = body?.error;
    if (typeof error?.reason !== "string" && typeof error?.code !== "number") {
      return { kind: "fault", fault: `status ${status}: ${JSON.stringify(result.body.trim().slice(0, 200))}`, inDoubt: true };
    }
    const { reason = "", message = reason } = error;
    if (reason === "WRONG_CLUSTER") return { kind: "fault", fault: message, inDoubt: false };
    if (reason === "WAITING") return { kind: "later", pause: 0, inDoubt: true };
    if (status === 429 && error.repeat) {
      return { kind: "later", pause: parseFloat(error.retry_after ?? "") * 1000 || FIRST_PAUSE, inDoubt: false };
    }
    if (status === 503 || error.repeat) return { kind: "fault", fault: message, inDoubt: true };
    return { kind: "refusal", error: new RefusedError(message, reason, error.metadata) };
  }
}

function parseObject(text: string): { error?: ErrorBody | null } | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null && !Array.isArray(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Compares ids of clusters. A program may leave out the engine's id, which follows a slash. */
function sameCluster(a: string, b: string): boolean {
  return a === b || a.startsWith(`${b}/`) || b.startsWith(`${a}/`);
}
