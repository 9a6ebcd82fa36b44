// Asks all endpoints of a new client for their status, and checks that they belong to one cluster (rule K28).

import { parseObject } from "./answers.js";
import { type Cancellation, onAbort } from "./cancellation.js";
import { monotonic } from "./clock.js";
import { WrongCluster } from "./errors.js";
import type { Connections } from "./http.js";
import type { Node } from "./node.js";
import type { Status } from "./protocol.js";
import { afterSilence } from "./waiting.js";

/** How long to wait for the other endpoints after a response. */
const GRACE = 100;
const LEADERLESS_GRACE = 500;
const LONGEST_GRACE = 1000;

export type NodeStatus = Status & { node: Node; cluster: string };

/** Returns the status of a node, unless the node fails. The cluster of an empty node is "". */
export async function statusOf(node: Node, connections: Connections, timeout: number, signal?: Cancellation): Promise<NodeStatus | undefined> {
  const result = await connections.exchange(node, { path: "/v1/status", headers: "", timeout, signal });
  if ("fault" in result || result.status !== 200) return undefined;
  const status: Status = parseObject(result.body) ?? {};
  const { cluster_id: id = "", engine_cluster_id: engine } = status;
  return { ...status, node, cluster: id && engine ? `${id}/${engine}` : id };
}

/**
 * Returns the usable nodes that respond in time, or throws if two of them could grant the same lock. It cancels the
 * remaining requests by aborting `ended`, because a socket that is still connecting would keep the process alive.
 */
export async function survey(nodes: Node[], connections: Connections, cluster: string | undefined, timeout: number, ended: Cancellation): Promise<NodeStatus[]> {
  const began = monotonic();
  const probe = async (node: Node): Promise<NodeStatus[]> => {
    const status = await statusOf(node, connections, timeout, ended);
    if (!status?.cluster || !sameCluster(status.cluster, cluster ?? status.cluster)) return [];
    const grace = Math.max(status.leader_id ? GRACE : LEADERLESS_GRACE, Math.min(monotonic() - began, LONGEST_GRACE));
    onAbort(ended, afterSilence(grace, () => ended.abort()));
    return [status];
  };
  const responses = (await Promise.all(nodes.map(probe)).finally(() => ended.abort())).flat();
  const statuses = responses.filter((status) => !responses.some((other) => supersedes(other, status)));
  checkOneCluster(statuses);
  return statuses;
}

/** Compares ids of clusters. A program may leave out the engine's id, which follows a slash. */
export function sameCluster(a: string, b: string): boolean {
  return a === b || a.startsWith(`${b}/`) || b.startsWith(`${a}/`);
}

/** Reports whether `old` is a node that was left behind when its cluster was recovered as that of the first node. */
function supersedes({ restored_from: origins = [], members = [] }: Status, old: Status): boolean {
  const reusesAddress = members.some((member) => old.members?.some((other) => other.peer_address === member.peer_address));
  return !old.leader_id && origins.includes(old.cluster_id ?? "") && reusesAddress;
}

function checkOneCluster(statuses: NodeStatus[]): void {
  for (const a of statuses) {
    if (statuses.some((b) => !sameCluster(a.cluster, b.cluster))) {
      const clusters = statuses.map(({ cluster, node }) => `${cluster} at ${node.endpoint.address}`).join(", ");
      throw new WrongCluster(`the endpoints belong to different clusters: ${clusters}; list only one cluster's endpoints, or set COORD_CLUSTER to its ID`);
    }
    const copy = statuses.find((b) => a.node_id === b.node_id && a.process_id !== b.process_id);
    if (copy) {
      const addresses = `${a.node.endpoint.address} and ${copy.node.endpoint.address}`;
      throw new WrongCluster(`the nodes at ${addresses} are copies of one data directory; for instructions, run: coordctl status`);
    }
  }
}
