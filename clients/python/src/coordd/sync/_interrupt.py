"""Interrupts the thread that works under a lost hold, in two stages that each happen at most once.

An exception at an arbitrary instruction can leave a library's lock held. So the first stage waits for a safe point:
a line of the program's own code inside the block, outside all handlers. If the block still runs when the grant is
overdue, the second stage forces the interrupt in any code. A call of the client from such a place ends with it.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from types import FrameType
from typing import TypeVar

from .._core import native
from .._core.grant import Grant
from .._core.runner import open_blocks
from .._core.waiting import Deadline, Flag, Stopped
from ..errors import ClientClosed
from ._bytecode import analyse
from ._scope import Scope, cleans_up, is_fragile
from ._tracer import Tracer

T = TypeVar("T")

_CLEANUP_TIME = 0.02  # seconds for which the second stage spares an ordinary `finally` clause


class Interrupted(BaseException):
    """A hold is lost. `except Exception` does not catch this, and the hold's `with` block turns it into HoldLost."""

    guard: Guard


class _LoopInterrupted(Interrupted, SystemExit):
    """An event loop would survive any other exception in a callback or a background task."""


class Guard:
    """Interrupts the thread that made it when a grant is lost."""

    def __init__(self, scope: Scope) -> None:
        """Prepare to guard the block that begins."""
        self._scope, self._tracer, self._stack = scope, Tracer.current(), native.Stack()
        self._grant: Grant | None = None  # while it is armed
        self._raised: BaseException | None = None
        self._forced = False  # `_raised` is that of the second stage
        self._patience: Deadline | None = None  # set when the second stage begins
        self._traced = False

    def guards_caller(self) -> bool:
        """Report whether the caller runs inside the block."""
        return self._scope.is_running()

    def arm(self, grant: Grant) -> None:
        """Allow the interrupt."""
        self._grant, self._patience, self._forced = grant, None, False
        grant.lost.listen(self._trace)
        grant.overdue.listen(self._begin_second_stage)

    def disarm(self) -> None:
        """Prevent the interrupt."""
        grant, self._grant, self._raised = self._grant, None, None
        if grant:
            grant.lost.forget(self._trace)
            grant.overdue.forget(self._begin_second_stage)
        if self._traced:
            self._tracer.checks.pop(self._check, None)

    def leave(self, error: BaseException | None) -> bool:
        """End the block. Report whether its error is an interrupt that ends here, and concerns no outer block."""
        self.disarm()
        if self._traced:
            self._tracer.update()
        if not isinstance(error, Interrupted) or error.guard is not self:
            return False
        for outer, grant in _armed_guards():
            anchor = outer._scope.safe_exit(outer._scope.caller()) if grant.lost.is_set else None
            if anchor and anchor.is_block and not outer._raised:
                error.guard, outer._raised = outer, error
                return False
        return True

    def _trace(self) -> None:
        if grant := self._grant:
            self._traced, self._tracer.checks[self._check] = True, None
            try:
                self._tracer.start(self._stack.frames)
            except ReferenceError:
                pass  # the thread has exited
            except Exception as error:
                self._tracer.checks.pop(self._check, None)
                self._traced = False
                grant.watchdog.log.report("error", error, reason=f"the block of {grant.what} cannot be interrupted")

    def _begin_second_stage(self) -> None:
        self._patience = self._patience or Deadline(_CLEANUP_TIME)
        self._trace()

    def _check(self, frame: FrameType) -> None:
        grant, scope = self._grant, self._scope
        if not grant or not grant.lost.is_set or self._raised and self._raised in scope.errors():
            self._pause()
        elif self._raised and self._was_discarded(self._raised):
            self._raised, self._forced = None, False
        elif self._forced:
            self.disarm()
        elif self._patience and (forced := self._force_at(frame, grant, self._patience.left() > 0)):
            raise forced
        elif not self._raised and (anchor := scope.interrupt_at_line(frame)):
            raise self._interrupt(grant, public=not anchor.is_block)

    def _was_discarded(self, error: BaseException) -> bool:
        """Report whether no handler has caught the error, because Python ignores those of finalizers."""
        last = error.__traceback__
        return bool(last and last.tb_frame.f_lasti == last.tb_lasti and last.tb_frame not in self._stack.frames())

    def _pause(self) -> None:
        """Let a cleanup run at full speed. The second stage keeps checking whether it has ended."""
        self._tracer.checks.pop(self._check, None)
        if (grant := self._grant) and self._patience:
            grant.watchdog.schedule(self._trace, 0)

    def _force_at(self, frame: FrameType, grant: Grant, patient: bool) -> BaseException | None:
        points = analyse(frame.f_code)
        if frame.f_lasti not in points.starts and frame.f_lasti not in points.calls:
            return None
        anchor, frames = self._scope.path(frame)
        if is_fragile(frames) or self._is_unwinding(frame) or patient and cleans_up(anchor, frames):
            return None
        if anchor:
            return self._interrupt(grant, forced=True)
        # The block is in a suspended generator, or a hook has entered it. A pool's thread may have other work by now.
        main = threading.main_thread()
        owns = self._scope.is_running() or main.ident == threading.get_ident() and main.is_alive()
        if owns and not self._raised and (self, grant) in _armed_guards():
            return self._interrupt(grant, public=True) if self._scope.is_own(frame) else None
        if not self._scope.can_resume(self._stack.frames()):
            self.disarm()  # tracing would only slow down unrelated work
        return None

    def _is_unwinding(self, frame: FrameType | None) -> bool:
        errors = self._scope.errors()
        ending = any(error is self._raised or not isinstance(error, Exception) for error in errors)
        return ending or bool(errors) and cleans_up(*self._scope.path(frame))

    def _stop_for_call(self, grant: Grant) -> tuple[Flag, bool] | None:
        """Return the flag that ends the current call of the client, and whether its error is HoldLost."""
        scope, caller = self._scope, self._scope.caller()
        if not (self._raised or scope.errors()) and (anchor := scope.safe_exit(caller, grant.lost.is_set)):
            return grant.lost, not anchor.is_block
        can_force = not self._forced and scope.path(caller)[0] and not self._is_unwinding(caller)
        return (grant.overdue, False) if can_force else None

    def _interrupt(self, grant: Grant, *, forced: bool = False, public: bool = False) -> BaseException:
        """Return the exception to raise. It must be `public` unless a `with` statement will turn it into HoldLost."""
        grant.lost.forget(self._trace)
        grant.lost.set()  # starts the `on_lost` callbacks, if the thread that found the loss has not got to them yet
        interrupt = (_LoopInterrupted if forced and asyncio._get_running_loop() else Interrupted)(grant.error())
        interrupt.guard = self
        self._raised = error = grant.error() if public else interrupt
        self._forced = forced
        self._pause()
        return error


def interruptible(call: Callable[[list[Flag]], T]) -> T:
    """Make a call of the client that ends when one of the flags is set, which are those of the blocks around it."""
    stops = [(guard, grant, *stop) for guard, grant in _armed_guards() if (stop := guard._stop_for_call(grant))]
    try:
        return call([flag for _, _, flag, _ in stops])
    except (Stopped, ClientClosed):
        for guard, grant, flag, public in stops:
            if flag.is_set:
                raise guard._interrupt(grant, forced=flag is grant.overdue, public=public) from None
        raise


def _armed_guards() -> list[tuple[Guard, Grant]]:
    guards = [block._guard for block in open_blocks.get()]
    return [(guard, grant) for guard in guards if isinstance(guard, Guard) and (grant := guard._grant)]
