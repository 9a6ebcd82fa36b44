"""Descriptions of the clients that hold or wait for an object."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Holder:
    """A client that holds a lock, semaphore permits or the leadership of an election."""

    name: str
    """The client's name."""
    host: str
    """The client's host name, or "" if unknown."""
    pid: int
    """The client's process ID, or 0 if unknown."""
    session_id: int
    """The ID of the session that owns the hold, as accepted by `coordctl session revoke`."""
    token: int
    """The fencing token, or 0 for shared locks and semaphore permits."""
    shared: bool
    """Whether the lock is held in shared mode."""
    note: str
    """The note that the holder supplied when acquiring the object."""
    value: str
    """The value that the holder published, if it is an election leader."""
    held_for: float
    """How long the object has been held, in seconds."""

    def __str__(self) -> str:
        """Return a description such as "worker.py on host-a pid 3470 for 2.0 s (release 7)"."""
        text = self.name or f"session {self.session_id}"
        text += f" on {self.host}" if self.host else ""
        text += f" pid {self.pid}" if self.pid else ""
        text += f" for {self.held_for:.1f} s"
        return f"{text} ({self.note})" if self.note else text


@dataclass(frozen=True)
class Waiter:
    """A client involved in a deadlock. Names are empty if you lack permission to read them."""

    name: str
    """The client's name."""
    host: str
    """The client's host name, or "" if unknown."""
    pid: int
    """The client's process ID, or 0 if unknown."""
    wants: str
    """The name of the object that the client is waiting for."""
    site: str
    """The file and line of the blocked call, or "" if unknown."""
    holds: tuple[str, ...]
    """The names of up to eight objects that the client holds while it waits."""
