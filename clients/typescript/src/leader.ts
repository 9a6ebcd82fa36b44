// Lets a follower tell the client of each new leader, because a leader that vanishes closes no connection (rule K19).

import { parseObject } from "./answers.js";
import type { Signal } from "./cancellation.js";
import { monotonic } from "./clock.js";
import { type Connections, header, MIN_TIMEOUT } from "./http.js";
import type { Node } from "./node.js";
import { jitter, sleep } from "./waiting.js";

const FIRST_PAUSE = 1000;
const LONGEST_PAUSE = 30_000;

/** The average delay before polling another node over TLS. All clients of a node have to move at the same moment. */
const HANDSHAKE_DELAY = 15_000;

/** A node answers after 30 s at the latest. */
const POLL_WAIT = 30_000;

/** A socket keeps the process alive while it connects, even after `unref`. */
const CONNECT_TIMEOUT = 1000;

/** The transport, as far as the search is concerned. */
interface Routing {
  readonly nodes: readonly Node[];
  readonly connections: Connections;
  readonly current: Node;
  readonly cluster: string | undefined;
  readonly inUse: boolean;
  trusted(address: unknown): Node | undefined;
  moveTo(node: Node, polled: Node): void;
}

/** Moves the client to each new leader. It ends when the client is not in use, so that a forgotten one can be collected. */
export async function followLeaders(routing: Routing, tls: boolean, signal: Signal): Promise<void> {
  const { nodes, connections } = routing;
  await sleep(FIRST_PAUSE, signal); // a short program sends no request
  let index = nodes.indexOf(routing.current) + 1 + Math.floor(Math.random() * (nodes.length - 1));
  let known = { cluster: routing.cluster, term: 0n };
  let misses = 0;
  while (routing.inUse) {
    if (known.cluster !== routing.cluster) known = { cluster: routing.cluster, term: 0n };
    const node = nodes[index % nodes.length] as Node;
    const began = monotonic();
    const request = { path: `/v1/leader?after_term=${known.term}`, headers: header("Coord-Cluster", known.cluster), signal };
    const result = await connections.exchange(node, { ...request, wait: POLL_WAIT, timeout: POLL_WAIT + MIN_TIMEOUT, connectTimeout: CONNECT_TIMEOUT });
    signal.throwIfAborted();
    if (known.cluster !== routing.cluster) continue;

    const answer = "status" in result && result.status === 200 ? parseObject(result.body) : undefined;
    const term = typeof answer?.term === "string" && /^\d+$/.test(answer.term) ? BigInt(answer.term) : undefined;
    const risen = term !== undefined && term > known.term;
    if (risen) {
      if (known.term > 0n) routing.moveTo(routing.trusted(answer?.leader_address) ?? node, node);
      known.term = term;
    }
    if (term === undefined || answer?.leading) {
      index++;
      const rounds = ++misses / nodes.length;
      if (tls && misses === 1) await sleep(jitter(HANDSHAKE_DELAY, 1), signal);
      if (Number.isInteger(rounds)) await sleep(jitter(Math.min(FIRST_PAUSE * 2 ** (rounds - 1), LONGEST_PAUSE)), signal);
    } else {
      misses = 0;
      if (!risen) await sleep(Math.max(began + FIRST_PAUSE - monotonic(), 0), signal);
    }
  }
}
