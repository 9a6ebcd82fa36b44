"""Exceptions raised by coordd. Invalid arguments raise the standard ValueError or TypeError instead."""

from collections.abc import Mapping, Sequence

from .holder import Holder, Waiter


class Error(Exception):
    """Base class for all coordd exceptions."""


class Unavailable(Error):
    """No node served the call in time. The call had no effect and is safe to retry."""


class OutcomeUnknown(Error):
    """The call may or may not have taken effect. Retry it only if the operation is idempotent."""


class HoldLost(Error):
    """A lock, permit, leadership or job was lost. Another client may hold it now."""


class Refused(Error):
    """The cluster rejected the call. The call had no effect.

    `reason` is a code such as "MISMATCH" or "FORBIDDEN", and `metadata` contains details. See docs/api.md.
    """

    def __init__(self, message: str, *, reason: str = "", metadata: Mapping[str, str] | None = None) -> None:
        """Initialize the exception."""
        super().__init__(message)
        self.reason = reason
        self.metadata = dict(metadata or {})


class Deadlock(Refused):
    """Waiting would cause a deadlock.

    `cycle` lists the waiters involved, starting with this call. Each waits for the next, and the last waits for the
    first.
    """

    def __init__(
        self, message: str, *, metadata: Mapping[str, str] | None = None, cycle: Sequence[Waiter] = ()
    ) -> None:
        """Initialize the exception."""
        super().__init__(message, reason="DEADLOCK", metadata=metadata)
        self.cycle = list(cycle)


class NotAcquired(Error, TimeoutError):
    """The call timed out.

    `holders` lists the object's holders just after the timeout. It is empty if the client lacks permission to read the
    object.
    """

    def __init__(self, message: str, *, holders: Sequence[Holder] = ()) -> None:
        """Initialize the exception."""
        super().__init__(message)
        self.holders = list(holders)


class ReentrantUse(Error, RuntimeError):
    """A thread or task requested a lock or flight key that it already holds. The call would block forever."""


class FlightError(Error):
    """A flight's function failed on another client. `text` contains up to 1,024 bytes of the error message."""

    def __init__(self, message: str, *, text: str = "") -> None:
        """Initialize the exception."""
        super().__init__(message)
        self.text = text


class QueueClosed(Error):
    """The queue is closed. `get` raises this only once the queue is empty and no item can be redelivered."""


class ClientClosed(Error):
    """The client is closed."""


class StaleToken(Error):
    """The database has seen a higher fencing token, so the writer has lost its lock and must roll back.

    `token` is the rejected token, and `seen` is the highest token recorded for `resource`. Attributes that are
    unknown are empty or 0.
    """

    def __init__(self, message: str, *, resource: str = "", token: int = 0, seen: int = 0) -> None:
        """Initialize the exception."""
        super().__init__(message)
        self.resource = resource
        self.token = token
        self.seen = seen
