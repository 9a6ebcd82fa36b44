// Chooses the node for a request (rule K2), repeats the request until its answer is final (rule K3), and follows a
// restored cluster (rule K18) and a new leader (rule K19).

import { type Failure, failureOf, parseObject } from "./answers.js";
import { Cancellation, type Signal, withSignals } from "./cancellation.js";
import { clearTimeout, type Instant, monotonic, now, setTimeout } from "./clock.js";
import type { HttpResult, Lines } from "./connection.js";
import { MAX_SHORT_REQUESTS, waitingRequests } from "./descriptors.js";
import { sameCluster, statusOf, survey } from "./discovery.js";
import { ClusterReplaced, isRefusal, type RefusedError, UnavailableError, WrongCluster } from "./errors.js";
import type { publish } from "./events.js";
import { Connections, header, MAX_TIMEOUT, MIN_TIMEOUT } from "./http.js";
import { followLeaders } from "./leader.js";
import { type Fault, Node } from "./node.js";
import type { Settings } from "./settings.js";
import { abortable, backoff, Gate, ignore, jitter, sleep } from "./waiting.js";

/** The outage limits of a client that has never reached a node. The longer one applies if a node might only be slow. */
const FIRST_CONTACT_LIMIT = 5000;
const SLOW_FIRST_CONTACT_LIMIT = 15_000;

const FAILURE_MEMORY = 60_000;

/** For how long after its last request a client without sessions and watches is still in use. */
const UNUSED_AFTER = 15_000;

/** How long a waiting request keeps its connection while connections are scarce. */
const SHORT_WAIT = 500;

/** How long a request must fail before the default client takes its cluster for replaced. One misrouted request is not enough. */
const REPLACED_AFTER = 1500;

export interface Request {
  /** The part of the URL after /v1/. */
  path: string;
  /** JSON. A request without a body is a GET. */
  body?: string | undefined;
  /** How long the node may wait before it answers WAITING, in ms (rule K8). */
  wait?: number | undefined;
  signal?: Signal | undefined;
  /** Called when an attempt may have taken effect, or may still arrive. */
  onDoubt?: () => void;
  /** Called when the cluster has executed the request, or reports that the call is waiting. */
  onAccepted?: (() => void) | undefined;
  traceparent?: string | undefined;
  /** The only cluster in which the request has a meaning. If the client leaves it, the request ends with ClusterChanged. */
  cluster?: string | undefined;
  /** The body of the answer is its first line, and `rest` has the others. */
  stream?: boolean;
  /** The outage limit does not apply, so only a final answer or the signal ends the request. */
  persistent?: boolean | undefined;
  /** Tries each node only once, and divides this many ms among them. */
  onceWithin?: number;
}

/** Where an attempt went. */
export interface Target {
  node: Node;
  address: string | undefined;
}

export interface Answer<T> extends Target {
  body: T;
  rest: Lines | undefined;
  /** The start of the attempt that was answered. */
  began: Instant;
}

type Outcome = Failure | { kind: "answer"; body: unknown; rest: Lines | undefined };
type Attempt = Outcome & Target & { began: Instant };

/** What one thread has learnt by rule K2, and tells the other. */
export interface Route {
  current: number;
  cluster: string | undefined;
  addresses: (readonly string[])[];
}

export class ClusterChanged extends Error {}

export class Transport {
  current: Node;
  cluster: string | undefined;
  /** The number of sessions that are neither lost nor closed. */
  sessions = 0;
  readonly nodes: Node[];
  readonly connections: Connections;
  readonly #shortRequests = new Gate(MAX_SHORT_REQUESTS);
  readonly #closed = new Cancellation();
  #following = false;
  #movedAt = -Infinity;
  #usedAt = -Infinity;
  #everAnswered = false;
  #draining: NodeJS.Timeout | undefined;
  #search: Promise<void> | undefined;
  /** Since when all nodes have been ready in another cluster, on the monotonic clock. */
  #foreignSince: number | undefined;
  /** Set once no survey is needed (rule K28). */
  #discovered: boolean;
  #survey: Promise<void> | undefined;

  constructor(
    private readonly settings: Settings,
    private readonly report: typeof publish,
    private readonly onClusterChange = ignore,
  ) {
    this.cluster = settings.cluster;
    this.nodes = settings.endpoints.map((endpoint) => new Node(endpoint));
    this.current = this.nodes[0] as Node;
    this.#discovered = this.nodes.length === 1;
    this.connections = new Connections(settings);
  }

  get route(): Route {
    return { current: this.nodes.indexOf(this.current), cluster: this.cluster, addresses: this.nodes.map((node) => node.addresses) };
  }

  set route({ current, cluster, addresses }: Route) {
    this.current = this.nodes[current] as Node;
    this.cluster = cluster ?? this.cluster;
    this.#discovered = true;
    this.nodes.forEach((node, i) => {
      if (addresses[i]?.length) node.addresses = addresses[i];
    });
  }

  get inUse(): boolean {
    return this.sessions > 0 || this.connections.busy || monotonic() - this.#usedAt < UNUSED_AFTER;
  }

  /** Returns the answer, or throws a RefusedError, an UnavailableError or the reason of the signal. */
  async send<T>(request: Request): Promise<Answer<T>> {
    const { signal, wait = 0 } = request;
    let failures = 0;
    let outage = 0; // a sum of bounded steps, so that a blocked event loop does not count as an outage
    for (;;) {
      if (!this.#discovered && failures % this.nodes.length === 0) outage += await this.#awaitSurvey(this.#timeout(request, outage), signal);
      const { cluster } = this;
      const timeout = this.#timeout(request, outage);
      const attempt = await this.#attemptAtCurrent(request, timeout);
      this.#markUsed(attempt.began);
      if (attempt.kind === "answer" || (attempt.kind === "later" && attempt.pause === 0)) request.onAccepted?.();
      if (attempt.kind === "answer") return attempt as Answer<T>;
      if (attempt.kind === "refusal") {
        if (this.#reloadCredentials(attempt, attempt.error)) continue;
        throw attempt.error;
      }
      if (attempt.inDoubt) request.onDoubt?.();
      if (signal?.aborted && wait === 0) this.#cancelled(attempt, timeout);
      signal?.throwIfAborted();
      if (attempt.kind === "later") {
        failures = outage = 0;
        if (attempt.pause === 0) continue;
        this.retrying(attempt, request.path, attempt.reason);
        await sleep(attempt.pause, signal);
        continue;
      }
      if (this.movedSince(attempt.began)) {
        this.retrying(attempt, request.path, attempt.reason);
        continue;
      }
      this.leave(attempt, attempt);
      outage += Math.min(Math.max(monotonic() - attempt.began.monotonic - wait, 0), timeout);
      const rounds = ++failures / this.nodes.length;
      if (Number.isInteger(rounds)) await this.#checkCluster(outage, signal);
      if (cluster !== undefined && cluster !== this.cluster) {
        failures = outage = 0;
        continue;
      }
      const limit = this.#outageLimit(request);
      if (rounds >= 1 && outage >= limit) throw this.unavailable(limit > 0 ? `no node has responded for ${limit} ms` : "no node is available");
      this.retrying(attempt, request.path, attempt.reason);
      if (Number.isInteger(rounds)) {
        const pause = Math.min(jitter(backoff(rounds - 1)), limit - outage);
        await sleep(pause, signal);
        outage += pause;
      }
    }
  }

  /** Sends a request once. */
  async attempt({ path, body, wait, signal, traceparent, stream }: Request, timeout: number, node = this.current): Promise<Attempt> {
    const prefer = wait === undefined ? undefined : `wait=${Math.round(wait) / 1000}`;
    const headers = header("Coord-Cluster", this.cluster) + header("Prefer", prefer) + header("traceparent", traceparent);
    for (const each of this.nodes) each.refresh(); // a fail-over must not wait for a lookup either
    const began = now();
    const request = { path: `/v1/${path}`, headers, body, timeout, wait, signal, stream };
    const result = await this.connections.exchange(node, request);
    if ("status" in result) node.silentSince = Infinity;
    const outcome = this.#classify(result, began);
    if (outcome.kind !== "answer" && "rest" in result) result.rest?.close();
    if (outcome.kind === "fault") {
      outcome.timedOut = monotonic() - began.monotonic >= timeout;
      if (outcome.keyPending) this.#everAnswered = true;
    } else {
      this.#everAnswered = true;
      node.fault = this.#foreignSince = undefined;
    }
    const { address } = result;
    if (outcome.kind !== "answer") return { ...outcome, node, address, began };
    return { kind: "answer", body: outcome.body, rest: outcome.rest, node, address, began };
  }

  /** Records that a node has failed. The next one becomes current, unless another request has moved on already. */
  leave({ node, address }: Target, fault: Fault): void {
    const failedBefore = node.fault !== undefined;
    node.fault = fault;
    node.failedAt = monotonic();
    node.silentSince = Infinity;
    node.avoid(address);
    if (this.current === node) this.current = this.#after(node);
    if (!failedBefore) this.report("failover", { node: node.endpoint.address, next: this.current.endpoint.address, reason: fault.reason });
  }

  /** Returns the node with this address, unless it has failed lately. */
  trusted(address: unknown): Node | undefined {
    return this.nodes.find(({ endpoint, failedAt, missedAt }) => endpoint.address === address && monotonic() - Math.max(failedAt, missedAt) > FAILURE_MEMORY);
  }

  /** Makes a node the current one, and repeats there the requests that are under way at others. */
  moveTo(node: Node, polled: Node): void {
    this.current = node;
    this.#movedAt = monotonic();
    this.connections.closeOthers(node, polled);
  }

  /** Whether the leader has changed since a request began. Its result then says nothing about which node to use. */
  movedSince(began: Instant): boolean {
    return began.monotonic <= this.#movedAt;
  }

  /** Reports that a request is repeated. It leaves out the query, which can contain the key of a map. */
  retrying({ node }: Target, path: string, reason: string): void {
    this.report("retry", { node: node.endpoint.address, path: path.replace(/\?.*/, ""), reason });
  }

  /** Returns an error that names each node and its last fault. */
  unavailable(why: string): UnavailableError {
    const nodes = this.nodes.map(({ endpoint, fault }) => `${endpoint.address}: ${fault?.reason ?? "no error recorded"}`);
    const advice = this.#mayBeRestored() && this.settings.cluster === undefined
      ? "if the cluster was replaced, create a new Client or restart the program"
      : "check the endpoints and that a majority of nodes are running";
    const message = `${why} (${nodes.join("; ")}); ${advice}`;
    return this.nodes.every(({ fault }) => fault?.cluster === "other") ? new WrongCluster(message) : new UnavailableError(message);
  }

  close(): void {
    this.#closed.abort();
    this.connections.close();
  }

  /** Joins the running survey or starts one, and returns how long it took. A caller's signal does not cancel the survey. */
  async #awaitSurvey(timeout: number, signal: Signal | undefined): Promise<number> {
    signal?.throwIfAborted();
    const began = monotonic();
    this.#survey ??= this.#discover(timeout).finally(() => (this.#survey = undefined));
    await abortable(this.#survey, signal);
    return Math.min(monotonic() - began, timeout);
  }

  async #discover(timeout: number): Promise<void> {
    const statuses = await withSignals([this.#closed], (ended) => survey(this.nodes, this.connections, this.cluster, timeout, ended));
    const best = statuses.find((status) => status.leading) ?? statuses.find((status) => status.leader_id) ?? statuses[0];
    if (!best || this.#discovered) return;
    for (const node of this.nodes) node.missedAt = statuses.some((status) => status.node === node) ? -Infinity : monotonic();
    if (best.leader_id || !best.node.fault) this.current = best.node;
    if (!best.leader_id) return;
    this.cluster ??= best.cluster;
    this.#discovered = true;
    // A failover would wait for each idle connection that has died meanwhile.
    for (const node of this.nodes) if (node !== best.node) this.connections.reset(node.endpoint);
  }

  /** Returns the next node in the order of the endpoints, preferring those that have not just missed a survey. */
  #after(node: Node): Node {
    const index = this.nodes.indexOf(node);
    const others = [...this.nodes.slice(index + 1), ...this.nodes.slice(0, index)];
    return others.find(({ missedAt }) => monotonic() - missedAt >= MIN_TIMEOUT) ?? others[0] ?? node;
  }

  /** Leaves a silent node even if every caller gives up before the attempt timeout. */
  #cancelled(attempt: Attempt, timeout: number): void {
    const { node, began } = attempt;
    node.silentSince = Math.min(node.silentSince, began.monotonic);
    if (monotonic() - node.silentSince >= timeout && !this.movedSince(began)) this.leave(attempt, { reason: `no response in ${Math.round(timeout)} ms` });
  }

  /** Grows with the outage, so that the first failover is fast, but a slow network cannot prevent progress. */
  #timeout(request: Request, outage: number): number {
    const { onceWithin } = request;
    const wanted = onceWithin === undefined ? Math.min(outage, this.#outageLimit(request) - outage) : onceWithin / this.nodes.length;
    return Math.min(Math.max(wanted, MIN_TIMEOUT), MAX_TIMEOUT);
  }

  #outageLimit({ persistent, onceWithin }: Request): number {
    if (persistent) return Infinity;
    if (onceWithin !== undefined) return 0;
    if (this.#everAnswered) return this.settings.outageLimit;
    return Math.min(this.settings.outageLimit, this.nodes.some(({ fault }) => fault?.timedOut) ? SLOW_FIRST_CONTACT_LIMIT : FIRST_CONTACT_LIMIT);
  }

  /** Reloads the credentials if the node has rejected them, and reports whether there are new ones to try. */
  #reloadCredentials({ node, began }: Attempt, error: RefusedError): boolean {
    if (error.reason === "UNAUTHENTICATED") this.connections.reset(node.endpoint);
    return isRefusal(error, "UNAUTHENTICATED", "FORBIDDEN") && this.connections.credentialsChangedSince(began.monotonic);
  }

  /** Records that the client is in use, and starts watching for leader changes. */
  #markUsed(at: Instant): void {
    this.#usedAt = at.monotonic;
    if (this.#following || !this.#everAnswered || this.nodes.length === 1) return;
    this.#following = true;
    followLeaders(this, this.settings.tls, this.#closed).then(() => (this.#following = false), (error: unknown) => {
      if (!this.#closed.aborted) process.emitWarning(`watching for leader changes failed: ${String(error)}`, "CoorddWarning");
    });
  }

  async #attemptAtCurrent(given: Request, timeout: number): Promise<Attempt> {
    const short = given.wait === undefined;
    const gate = short ? this.#shortRequests : waitingRequests;
    if (!gate.tryEnter()) await gate.waiters.wait(given.signal);
    try {
      given.signal?.throwIfAborted();
      if (given.cluster !== undefined && given.cluster !== this.cluster) throw new ClusterChanged();
      const request = !short && gate.crowded ? { ...given, wait: SHORT_WAIT } : given;
      const attempt = await this.attempt(request, timeout + (request.wait ?? 0));
      if (short && gate.waiters.size > 0 && attempt.kind === "answer") {
        // A backlog of releases keeps the process alive while the cluster works through it.
        clearTimeout(this.#draining);
        this.#draining = setTimeout(ignore, MIN_TIMEOUT);
      }
      return attempt;
    } finally {
      gate.leave();
      if (short && gate.empty) clearTimeout(this.#draining);
    }
  }

  #classify(result: HttpResult, began: Instant): Outcome {
    if ("fault" in result) return { kind: "fault", reason: result.fault, inDoubt: result.address !== undefined };
    const { status, headers, rest } = result;
    const body = status === 200 && parseObject(result.body);
    if (!body || (rest && !body.result)) return failureOf(status, result.body);
    const cluster = headers.get("coord-cluster");
    this.cluster ??= cluster;
    if (cluster !== undefined && !sameCluster(cluster, this.cluster ?? cluster)) {
      return { kind: "fault", reason: `the node belongs to another cluster, ${cluster}`, cluster: "other", inDoubt: true };
    }
    this.#discovered = true;
    if (!this.movedSince(began)) this.current = this.trusted(headers.get("coord-leader")) ?? this.current;
    return { kind: "answer", body, rest };
  }

  #mayBeRestored(): boolean {
    return this.nodes.every(({ fault }) => fault) && this.nodes.some(({ fault }) => fault?.cluster === "other");
  }

  /** Runs after all nodes have failed. It follows a restored cluster, or throws once the client's cluster has been replaced. */
  async #checkCluster(outage: number, signal: Signal | undefined): Promise<void> {
    if (this.#mayBeRestored()) await abortable((this.#search ??= this.#followSuccessor(outage).finally(() => (this.#search = undefined))), signal);
    else this.#foreignSince = undefined;
    const { outageLimit } = this.settings;
    if (this.#foreignSince !== undefined && monotonic() - this.#foreignSince >= outageLimit) {
      throw new ClusterReplaced(this.unavailable(`all endpoints have belonged to another cluster for ${outageLimit} ms`).message);
    }
  }

  /** Asks the nodes that have responded, and continues in the one cluster that takes the place of this client's. */
  async #followSuccessor(outage: number): Promise<void> {
    const [own = ""] = this.cluster?.split("/") ?? [];
    const asked = this.nodes.filter(({ fault }) => fault?.cluster);
    const answers = (await Promise.all(asked.map((node) => statusOf(node, this.connections, MIN_TIMEOUT)))).filter((answer) => answer !== undefined);
    // An empty node fails requests just as a node of the client's cluster does without a leader. Only its status tells them apart.
    const mayBeOwn = (node: Node): boolean => node.fault?.cluster === "own" && !answers.some((status) => status.node === node && !status.cluster);
    const gone = this.#mayBeRestored() && !this.nodes.some(mayBeOwn) && !answers.some(({ cluster }) => cluster === this.cluster);
    const pinned = this.settings.cluster !== undefined;
    const restored = pinned ? [] : answers.filter((status) => status.cluster_id === own || status.restored_from?.includes(own));
    const foreign = gone && restored.length === 0 && answers.filter(({ ready }) => ready).length === this.nodes.length;
    this.#foreignSince = foreign ? (this.#foreignSince ?? monotonic()) : undefined;
    if (!gone || pinned) return;
    const replaced = this.settings.followsAnyCluster && foreign && outage >= REPLACED_AFTER;
    const [next, ...further] = replaced ? answers : restored;
    if (!next || further.some(({ cluster }) => cluster !== next.cluster)) return;
    this.cluster = next.cluster;
    this.current = next.node;
    this.#foreignSince = undefined;
    for (const node of asked) node.fault = undefined;
    this.onClusterChange();
    if (restored.length > 0) this.report("restored", { node: next.node.endpoint.address, cluster: next.cluster });
    else process.emitWarning(`the cluster ${own} was replaced by ${next.cluster}, whose fencing tokens may be lower`, "CoorddWarning");
  }
}
