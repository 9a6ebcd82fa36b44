"""Chooses a new client's first node, and checks that its endpoints belong to one cluster (rule K28)."""

import math
from itertools import combinations

from . import native
from .keeper import Keeper
from .messages import Json
from .nodes import Node, Nodes, Survey, same_cluster
from .waiting import Flag, sleep

# Seconds to wait for the other endpoints after a response.
_GRACE, _LEADERLESS_GRACE, _LONGEST_GRACE = 0.1, 0.5, 1.0


async def discover(nodes: Nodes, keeper: Keeper) -> None:
    """Run surveys on demand. They run in the background, so that a caller's short timeout does not cancel them."""
    try:
        while True:
            await nodes.survey.wanted.wait()
            statuses = {} if nodes.discovered else await _collect(nodes, keeper)
            if nodes.discovered:
                return
            _choose(nodes, statuses)
            survey, nodes.survey = nodes.survey, Survey()
            survey.done.set()
    finally:
        nodes.survey.done.set()


async def _collect(nodes: Nodes, keeper: Keeper) -> dict[Node, Json]:
    """Return the statuses that arrive in time, in endpoint order. Each has its Coord-Cluster header in `cluster`."""
    began, pending, ended = native.monotonic(), set(nodes.all), Flag()
    statuses: dict[Node, Json] = {}

    async def probe(node: Node) -> None:
        try:
            cluster, status = await nodes.inquire(node, "status", "", timeout=nodes.survey.timeout)
            if cluster and status and same_cluster(cluster, nodes.cluster or cluster):
                statuses[node] = {**status, "cluster": cluster}
        finally:
            pending.remove(node)
            if not pending:
                ended.set()
        if node in statuses:
            grace = _GRACE if status.get("leader_id") else _LEADERLESS_GRACE
            await sleep(max(grace, min(native.monotonic() - began, _LONGEST_GRACE)))
            ended.set()

    for node in nodes.all:
        keeper.spawn(probe(node), ended)
    await ended.wait()
    return {node: statuses[node] for node in nodes.all if node in statuses}


def _choose(nodes: Nodes, responses: dict[Node, Json]) -> None:
    statuses = {node: status for node, status in responses.items()
                if not any(_supersedes(other, status) for other in responses.values())}
    nodes.conflict = _conflict(statuses)
    if nodes.conflict or not statuses:
        return
    for node in nodes.all:
        node.missed_at = -math.inf if node in statuses else native.monotonic()
    best = max(statuses, key=lambda node: (bool(statuses[node].get("leading")), bool(statuses[node].get("leader_id"))))
    if statuses[best].get("leader_id"):
        nodes.current, nodes.cluster, nodes.discovered = best, nodes.cluster or statuses[best]["cluster"], True
        for node in nodes.all:  # a failover would wait for each idle connection that has died meanwhile
            if node is not best:
                node.pool.clear()
    elif not best.fault:
        nodes.current = best


def _supersedes(new: Json, old: Json) -> bool:
    """Report whether `old` is a node that was left behind when its cluster was recovered as that of `new`."""
    ours, theirs = ({member["peer_address"] for member in status.get("members", [])} for status in (new, old))
    return not old.get("leader_id") and old.get("cluster_id") in new.get("restored_from", []) and bool(ours & theirs)


def _conflict(statuses: dict[Node, Json]) -> str:
    """Return why two of the nodes could grant the same lock, or ""."""
    for (first, a), (second, b) in combinations(statuses.items(), 2):
        if not same_cluster(a["cluster"], b["cluster"]):
            clusters = ", ".join(f"{status['cluster']} at {node.address}" for node, status in statuses.items())
            return (f"the endpoints belong to different clusters: {clusters}; "
                    "list only one cluster's endpoints, or set COORD_CLUSTER to its ID")
        if a.get("node_id") == b.get("node_id") and a.get("process_id") != b.get("process_id"):
            return (f"the nodes at {first.address} and {second.address} are copies of one data directory; "
                    "for instructions, run: coordctl status")
    return ""
