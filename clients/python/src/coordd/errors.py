"""The errors of coordd. Wrong arguments raise ValueError or TypeError, as in the standard library."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from .holder import Holder, Waiter


class Error(Exception):
    """The base of all errors of this package."""


class Unavailable(Error):
    """No node has served the call in time. The call had no effect, so you can make it again."""


class OutcomeUnknown(Error):
    """The call may or may not have taken effect, and the cluster cannot tell any more."""


class HoldLost(Error):
    """A lock, a permit, a leadership or a delivery was lost. Somebody else may have it now."""


class Refused(Error):
    """The cluster has refused the call, which had no effect.

    `reason` is a word such as "MISMATCH" or "FORBIDDEN", and `metadata` has details. docs/api.md lists both.
    """

    def __init__(self, message: str, *, reason: str = "", metadata: Mapping[str, str] | None = None) -> None:
        """Make the error."""
        super().__init__(message)
        self.reason = reason
        self.metadata = dict(metadata or {})


class Deadlock(Refused):
    """The wait could never end. Each waiter in `cycle` waits for the next, and the last for the first, this call."""

    def __init__(
        self, message: str, *, metadata: Mapping[str, str] | None = None, cycle: Sequence[Waiter] = ()
    ) -> None:
        """Make the error."""
        super().__init__(message, reason="DEADLOCK", metadata=metadata)
        self.cycle = list(cycle)


class NotAcquired(Error, TimeoutError):
    """The timeout has passed. `holders` lists who had the object shortly afterwards, if the client may read that."""

    def __init__(self, message: str, *, holders: Sequence[Holder] = ()) -> None:
        """Make the error."""
        super().__init__(message)
        self.holders = list(holders)


class ReentrantUse(Error, RuntimeError):
    """A thread or a task has asked for a lock or a flight's key that it holds already, and would wait for itself."""


class FlightError(Error):
    """The function of a flight has failed for another client. `text` has up to 1,024 bytes of its error."""

    def __init__(self, message: str, *, text: str = "") -> None:
        """Make the error."""
        super().__init__(message)
        self.text = text


class QueueClosed(Error):
    """The queue is closed. For a get it is empty too, and no element can return to it."""


class ClientClosed(Error):
    """The client is closed."""


class StaleToken(Error):
    """A store has seen a greater fencing token, so the writer has lost its hold and must roll back.

    `token` was refused for `resource`, and `seen` is the greatest token so far. They are empty or 0 if unknown.
    """

    def __init__(self, message: str, *, resource: str = "", token: int = 0, seen: int = 0) -> None:
        """Make the error."""
        super().__init__(message)
        self.resource = resource
        self.token = token
        self.seen = seen
