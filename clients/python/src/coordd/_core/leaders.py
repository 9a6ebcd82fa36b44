"""Learns of a new leader from a follower, because a leader that vanishes closes no connection (rule K19)."""

import secrets

from .nodes import Nodes
from .waiting import Deadline, jitter, sleep

# Seconds.
_START_DELAY = 1.0  # so that a short program sends nothing
_POLL = 30.0  # after which a node answers without a new leader
_HANDSHAKE_DELAY = 15.0  # on average; all clients of a node have to move at the same moment
_FIRST_PAUSE, _LONGEST_PAUSE = 1.0, 30.0


async def follow_leaders(nodes: Nodes, tls: bool) -> None:
    """Keep one request open at a follower, and move to each new leader. There must be several nodes."""
    await nodes.answered.wait()
    await sleep(_START_DELAY)
    current = nodes.current  # another thread may change it
    node = secrets.choice([node for node in nodes.all if node is not current])
    cluster, known, misses, pause = nodes.cluster, 0, 0, _FIRST_PAUSE
    while True:
        earliest_repeat = Deadline(_FIRST_PAUSE)
        its_cluster, answer = await nodes.inquire(node, f"leader?after_term={known}", cluster, _POLL)
        if nodes.cluster and not cluster:  # the client has learnt it meanwhile
            cluster = its_cluster
        if cluster != nodes.cluster:  # a restored cluster has terms of its own
            cluster, known = nodes.cluster, 0
            continue
        term = str(answer.get("term"))
        if term.isdecimal() and int(term) > known:
            if known:
                nodes.move_to(nodes.trusted(answer.get("leader_address")) or node)
            known, earliest_repeat = int(term), Deadline(0)
        if term.isdecimal() and not answer.get("leading"):
            misses, pause = 0, _FIRST_PAUSE
            await sleep(earliest_repeat.left())
            continue
        node, misses = nodes.after(node), misses + 1
        if tls and misses == 1:
            await sleep(jitter(_HANDSHAKE_DELAY, 1))
        if misses % len(nodes.all) == 0:
            await sleep(jitter(pause))
            pause = min(2 * pause, _LONGEST_PAUSE)
