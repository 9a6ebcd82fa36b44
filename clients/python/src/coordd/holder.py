"""Who holds an object, and who waits in a deadlock."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Holder:
    """A program, in any language, that holds a lock, permits or a leadership."""

    name: str
    """The name of its client."""
    host: str
    """Its machine, or "" if it does not tell."""
    pid: int
    """Its process, or 0 if it does not tell."""
    session_id: int
    """The session that owns the hold. `coordctl session revoke` takes this number."""
    token: int
    """The fencing token, or 0 for a shared lock and for permits."""
    shared: bool
    """Whether it shares the lock with other readers."""
    note: str
    """The reason that it gave."""
    value: str
    """The value of a leader."""
    held_for: float
    """How long it has held the object, in seconds."""

    def __str__(self) -> str:
        """Return a text such as "worker.py on host-a pid 3470 for 2.0 s (release 7)"."""
        text = self.name or f"session {self.session_id}"
        text += f" on {self.host}" if self.host else ""
        text += f" pid {self.pid}" if self.pid else ""
        text += f" for {self.held_for:.1f} s"
        return f"{text} ({self.note})" if self.note else text


@dataclass(frozen=True)
class Waiter:
    """A program, in any language, that waits in a deadlock. Names that the client may not read are empty."""

    name: str
    """The name of its client."""
    host: str
    """Its machine, or "" if it does not tell."""
    pid: int
    """Its process, or 0 if it does not tell."""
    wants: str
    """The name of the object for which it waits."""
    site: str
    """The file and the line at which it waits, or ""."""
    holds: tuple[str, ...]
    """The names of up to eight objects that it keeps meanwhile."""
