"""Decides how long to wait for a node (rule K3).

Timeouts start short, so that the client soon leaves a dead node. They grow with the duration of an outage, so that a
slow network only delays calls.
"""

import math

from . import native

# Seconds.
_SHORTEST, _LONGEST = 3.0, 12.0
_OUTAGE_GAP = 15.0  # two failures that are further apart belong to different outages


def clamp(seconds: float) -> float:
    """Return the allowed timeout that is closest to `seconds`."""
    return max(_SHORTEST, min(seconds, _LONGEST))


class Timeouts:
    """What all requests of a client know about outages and slow connections."""

    def __init__(self) -> None:
        """Start without an outage."""
        self.new_connection = 0.0  # the timeout that a new connection needs, or 0 if the shortest one is enough
        self._outage_began = math.inf
        self._failed_at = -math.inf

    def outage(self) -> float:
        """Return the seconds for which all requests have been failing."""
        now = native.monotonic()
        return 0 if now - self._failed_at > _OUTAGE_GAP else max(now - self._outage_began, 0)

    def failed(self) -> None:
        """Record that a node has failed a request."""
        now = native.monotonic()
        self._outage_began, self._failed_at = now - self.outage(), now

    def served(self) -> None:
        """Record that a node has served a request."""
        self._outage_began = math.inf

    def connected(self, seconds: float) -> None:
        """Record how long it took to open a connection and receive its first response."""
        self.new_connection = 2 * seconds if seconds > _SHORTEST else 0
