"""Interrupts the thread that works under a lost hold.

An exception at an arbitrary instruction, as that of Ctrl-C, can leave a lock of any library locked. So the thread is
traced from the loss on, and the interrupt waits for a line of the program's own code inside the block, outside all
handlers. A call of the client from such a place ends at once, and raises the interrupt as its error.
"""

from __future__ import annotations

from collections.abc import Callable
from types import FrameType
from typing import TypeVar

from .._core import native
from .._core.grant import Grant
from .._core.runner import open_blocks
from .._core.waiting import Flag, Stopped
from ..errors import ClientClosed
from ._scope import Anchor, Scope
from ._tracer import Tracer

T = TypeVar("T")


class Interrupted(BaseException):
    """A hold is lost. `except Exception` does not catch this, and the hold's `with` block turns it into HoldLost."""

    guard: Guard


class Guard:
    """Interrupts the thread that made it, once, when a grant is lost."""

    def __init__(self, scope: Scope) -> None:
        """Prepare to guard the block that begins."""
        self._scope = scope
        self._tracer = Tracer.current()
        self._greenlet = (gevent := native.gevent()) and gevent.getcurrent()
        self._grant: Grant | None = None  # while it is armed
        self._traced = False

    def guards_caller(self) -> bool:
        """Report whether the caller runs inside the block."""
        return self._scope.is_running()

    def arm(self, grant: Grant) -> None:
        """Allow the interrupt."""
        self._grant = grant
        grant.lost.listen(self._fire)

    def disarm(self) -> None:
        """Prevent the interrupt."""
        grant, self._grant = self._grant, None
        if grant:
            grant.lost.forget(self._fire)
        if self._traced:
            self._tracer.checks.pop(self._check, None)

    def leave(self, error: BaseException | None) -> bool:
        """End the block. Report whether its error is an interrupt that ends here, and concerns no outer block."""
        self.disarm()
        if self._traced:
            self._tracer.settle()
        if not isinstance(error, Interrupted) or error.guard is not self:
            return False
        for outer, grant in _armed_guards():
            anchor = outer._scope.interrupt_of_call(lost=True, unwinding=True) if grant.lost.is_set else None
            if anchor and anchor.is_block:
                outer.disarm()
                error.guard = outer
                return False
        return True

    def _fire(self) -> None:
        self._traced = True
        self._tracer.checks[self._check] = None
        self._tracer.start(self._greenlet)

    def _check(self, frame: FrameType) -> None:
        grant = self._grant
        if not grant or not grant.lost.is_set:  # it was disarmed while it fired
            self._tracer.checks.pop(self._check, None)
        elif anchor := self._scope.interrupt_at_line(frame):
            raise self._interrupt(grant, anchor)

    def _interrupt(self, grant: Grant, anchor: Anchor) -> BaseException:
        self.disarm()
        if not anchor.is_block:  # nothing is known to turn an interrupt into HoldLost
            return grant.error()
        interrupt = Interrupted(f"{grant.what} is lost")
        interrupt.guard = self
        return interrupt


def interruptible(call: Callable[[list[Flag]], T]) -> T:
    """Make a call of the client that ends when one of the flags is set, which are those of the blocks around it."""
    guards = [(guard, grant, anchor) for guard, grant in _armed_guards()
              if (anchor := guard._scope.interrupt_of_call(lost=grant.lost.is_set))]
    try:
        return call([grant.lost for _, grant, _ in guards])
    except (Stopped, ClientClosed):
        for guard, grant, anchor in guards:
            if grant.lost.is_set:
                raise guard._interrupt(grant, anchor) from None
        raise


def _armed_guards() -> list[tuple[Guard, Grant]]:
    guards = [block._guard for block in open_blocks.get()]
    return [(guard, grant) for guard in guards if isinstance(guard, Guard) and (grant := guard._grant)]
