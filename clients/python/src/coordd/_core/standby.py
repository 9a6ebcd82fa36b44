"""Keeps a second node connected, so that a renewal needs no TLS handshake after a failure (rule K29)."""

from .nodes import Node, Nodes
from .settings import Settings
from .waiting import Deadline, Flag, jitter, sleep

# Seconds.
_LONGEST_TTL = 30.0  # a longer lease leaves enough time for handshakes
_LONGEST_INTERVAL = 10.0
_REDIAL_DELAY = 20.0  # on average, after a failure; the cluster first has to recover


class Standby:
    """Chooses the node for each renewal. Only the client's thread uses it."""

    def __init__(self, nodes: Nodes, settings: Settings) -> None:
        """Begin without a standby connection."""
        self._nodes = nodes
        self._enabled = bool(settings.tls) and len(nodes.all) > 1 and settings.ttl <= _LONGEST_TTL
        self._interval = min(settings.ttl, _LONGEST_INTERVAL)
        self._patience = settings.ttl / 4
        self._tried: set[Node] = set()  # in this round of attempts; empty while renewals succeed
        self._pending: dict[Node, Deadline] = {}  # those that have not responded yet, and how long they are skipped
        self._renewed_at: Node | None = None
        self._redial = Deadline(0)
        self._renewed = Flag()  # wakes `maintain`, which replaces it

    def choose(self, preferred: Node) -> Node:
        """Return the node for the next attempt. Each node gets one per round, and connected nodes go first."""
        if not self._enabled:
            return preferred
        self._note_failure()
        # A second request to a slow node would cost it a handshake, but its connection might be dead.
        skipped = {node for node, patience in self._pending.items() if patience.left() > 0}
        eligible = [node for node in self._nodes.all if node not in skipped] or self._nodes.all
        if self._tried.issuperset(eligible):
            self._tried.clear()
        node = max((node for node in eligible if node not in self._tried),
                   key=lambda node: (node.pool.is_connected(), node is preferred, not node.fault))
        self._tried.add(node)
        self._pending[node] = Deadline(self._patience)
        return node

    def ended(self, node: Node) -> None:
        """Record that an attempt has ended, with any result."""
        self._pending.pop(node, None)

    def renewed(self, node: Node) -> None:
        """Record that a node has answered a renewal."""
        self._tried.clear()
        self._pending.clear()
        self._renewed_at = node
        self._renewed.set()

    async def maintain(self) -> None:
        """Open the standby connection and keep it from expiring, but only while renewals succeed."""
        while self._enabled:
            await self._renewed.wait()
            self._renewed = Flag()
            await sleep(jitter(self._interval))
            if self._renewed.is_set and not self._tried:
                await self._probe()

    def _note_failure(self) -> None:
        if self._renewed_at and not self._renewed_at.pool.is_connected():
            self._redial = Deadline(jitter(_REDIAL_DELAY, 0.75))

    async def _probe(self) -> None:
        nodes = self._nodes
        self._note_failure()
        others = [node for node in nodes.all if node is not self._renewed_at]
        for node in sorted(others, key=lambda node: (node is not nodes.current, not node.pool.is_connected())):
            if self._redial.left() > 0 and not node.pool.is_connected():
                continue
            _, answer = await nodes.inquire(node, "leader", nodes.cluster, timeout=self._interval, renewal=True)
            if "term" in answer:
                return
