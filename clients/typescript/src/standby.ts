// Keeps a second node connected, so that a renewal needs no TLS handshake after a failure (rule K29).

import { monotonic } from "./clock.js";
import { type Connections, header, MIN_TIMEOUT } from "./http.js";
import type { Node } from "./node.js";
import type { Settings } from "./settings.js";
import { jitter } from "./waiting.js";

/** A longer lease leaves enough time for handshakes. */
const LONGEST_TTL = 30_000;
const LONGEST_INTERVAL = 10_000;

/** The average delay before a new standby connection after a failure, because the cluster first has to recover. */
const REDIAL_DELAY = 20_000;

interface Routing {
  readonly nodes: readonly Node[];
  readonly connections: Connections;
  readonly current: Node;
  readonly cluster: string | undefined;
}

/** Chooses the node for each renewal. */
export class Standby {
  readonly #enabled: boolean;
  readonly #interval: number;
  readonly #patience: number;
  /** The nodes in this round of attempts. It is empty while renewals succeed. */
  readonly #tried = new Set<Node>();
  /** Those that have not responded yet, and until when they are skipped. */
  readonly #pending = new Map<Node, number>();
  #renewedAt: Node | undefined;
  #nextProbe = Infinity;
  #redialAt = -Infinity;

  constructor(
    private readonly routing: Routing,
    { tls, ttl }: Settings,
  ) {
    this.#enabled = tls && routing.nodes.length > 1 && ttl <= LONGEST_TTL;
    this.#interval = Math.min(ttl, LONGEST_INTERVAL);
    this.#patience = ttl / 4;
  }

  /** Returns the node for the next attempt. Each node gets one per round, and connected nodes go first. */
  choose(): Node {
    const { nodes, connections, current } = this.routing;
    if (!this.#enabled) return current;
    this.#noteFailure();
    // A second request to a slow node would cost it a handshake, but its connection might be dead.
    const due = nodes.filter((node) => (this.#pending.get(node) ?? 0) <= monotonic());
    const eligible = due.length > 0 ? due : nodes;
    if (eligible.every((node) => this.#tried.has(node))) this.#tried.clear();
    const untried = eligible.filter((node) => !this.#tried.has(node));
    const [best = current] = ranked(untried, (node) => connections.hasIdle(node), (node) => node === current, (node) => !node.fault);
    this.#tried.add(best);
    this.#pending.set(best, monotonic() + this.#patience);
    return best;
  }

  /** Records that an attempt has ended, with any result. */
  ended(node: Node): void {
    this.#pending.delete(node);
  }

  /** Records that a node has answered a renewal. */
  renewed(node: Node): void {
    if (this.#enabled && !this.#renewedAt) this.#nextProbe = monotonic() + Math.random() * this.#interval;
    this.#tried.clear();
    this.#pending.clear();
    this.#renewedAt = node;
  }

  /** Opens the standby connection and keeps it from expiring, but only while renewals succeed. Call it once per second. */
  maintain(): void {
    if (this.#tried.size > 0 || monotonic() < this.#nextProbe) return;
    this.#nextProbe = Infinity;
    void this.#probe().then(() => (this.#nextProbe = monotonic() + jitter(this.#interval)));
  }

  #noteFailure(): void {
    if (this.#renewedAt && !this.routing.connections.hasIdle(this.#renewedAt)) this.#redialAt = monotonic() + jitter(REDIAL_DELAY, 0.75);
  }

  async #probe(): Promise<void> {
    this.#noteFailure();
    const { nodes, connections, current, cluster } = this.routing;
    const request = { path: "/v1/leader", headers: header("Coord-Cluster", cluster), timeout: Math.max(this.#interval, MIN_TIMEOUT) };
    const others = nodes.filter((node) => node !== this.#renewedAt);
    for (const other of ranked(others, (node) => node === current, (node) => connections.hasIdle(node))) {
      if (monotonic() < this.#redialAt && !connections.hasIdle(other)) continue;
      const result = await connections.exchange(other, request);
      if ("status" in result && result.status === 200) return;
    }
  }
}

/** Sorts nodes by the preferences that they meet. Earlier preferences take precedence. */
function ranked(nodes: Node[], ...preferences: ((node: Node) => boolean)[]): Node[] {
  return nodes.sort((a, b) => preferences.reduce((order, meets) => order || Number(meets(b)) - Number(meets(a)), 0));
}
