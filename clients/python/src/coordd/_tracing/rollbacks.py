"""Lets `except Exception` clauses roll back, although an interrupt is not an Exception.

An ordinary exception would also run clauses such as `except Exception: mark_failed()` without the hold. So an interrupt
is an Exception only while Python tests it against a clause that rolls back. It is raised again right after the
rollback, so that the clause can neither swallow it nor go on to write.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import FrameType

from .bytecode import Rollback, analyse, rollbacks
from .frames import ends_transaction, in_finally, is_database
from .tracer import Watcher


class Rollbacks(Watcher):
    """Runs the rollbacks on the path of a block's interrupts."""

    def __init__(self, is_interrupt: Callable[[BaseException], bool]) -> None:
        """Watch the exceptions for which the function returns True."""
        self._is_interrupt = is_interrupt
        self._running: dict[FrameType, tuple[Rollback, BaseException]] = {}

    def wants(self, frame: FrameType, called: bool) -> bool:
        """Trace only functions that roll back. Database libraries handle BaseException themselves."""
        return not is_database(frame) and bool(rollbacks(frame.f_code))

    def unwinds(self, frame: FrameType, error: BaseException) -> None:
        """Set the private class early, because Python 3.9 and 3.10 read the class before they enter a handler."""
        if sys.version_info < (3, 11) and self.wants(frame, False) and self._is_interrupt(error):
            _private_class(error)

    def check(self, frame: FrameType) -> None:
        """Let an interrupt enter a clause that rolls back, or raise it again after the rollback."""
        if frame in self._running:
            self._finish(frame, *self._running[frame])
        elif (error := sys.exc_info()[1]) and self.wants(frame, False) and self._is_interrupt(error):
            for clause in rollbacks(frame.f_code):
                if frame.f_lasti in clause.test and ends_transaction(frame, clause):
                    kind = _private_class(error)
                    kind.__bases__ = (kind.__bases__[0], Exception)
                    self._running[frame] = clause, error

    def _finish(self, frame: FrameType, clause: Rollback, error: BaseException) -> None:
        offset = frame.f_lasti
        if offset in clause.test:
            return
        if issubclass(kind := type(error), Exception):
            kind.__bases__ = kind.__bases__[:1]
            if sys.version_info >= (3, 11):  # asyncio compares the class of a cancellation by identity
                error.__class__ = kind.__bases__[0]
        if offset not in clause.pending and (offset in clause.ends or offset in analyse(frame.f_code).starts):
            if not in_finally(frame, min(clause.lines)):
                del self._running[frame]
                raise error


def _private_class(error: BaseException) -> type[BaseException]:
    """Give the error a class that no other exception has, so that changing its bases affects nothing else."""
    if type(error).__module__ != __name__:
        error.__class__ = type(type(error).__name__, (type(error),), {"__module__": __name__})
    return type(error)
