"""What a call holds in the cluster."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Callable
from typing import Any

from ..errors import HoldLost
from . import native
from .messages import Json
from .sessions import ABANDONED, LOST_BY_CLOSE, Session
from .waiting import Flag
from .watchdog import Watchdog

# Seconds after a loss.
_MAX_FORCE_DELAY = 1.0  # less than `close` waits for a block
_MIN_OVERRUN_DELAY = 0.1  # lets a block unwind even if its lease has already expired


class Grant:
    """A hold and the session that serves it. Any thread may use it."""

    def __init__(
        self, what: str, session: Session, request_id: str, answer: Json, faults: Callable[[], str], watchdog: Watchdog
    ) -> None:
        """Take over the session. `what` names the object, and `faults` tells what is wrong with the nodes."""
        self.what = what
        self.session = session
        self.request_id = request_id
        self.answer = answer
        self.token = int(answer.get("token") or answer.get("term") or 0)
        self.site = ""  # file:line of the call, if the client refuses deadlocks
        self.span: Any = None  # coord.hold, if the program records spans
        self.ended = False
        self.lost = Flag()  # the work under the hold must end
        self.overdue = Flag()  # the work has had its time to end at a safe point
        self.watchdog = watchdog
        self.cancelled = False  # the grace period expired; the hold is reported as lost but is still renewed
        self._faults = faults
        self._stack: native.Stack | None = None  # of the block
        self._loss = ""
        self._unreported = {"loss": True}  # only one thread can pop it, and none needs a mutex
        self._unended = [True]
        self.unused = session.unused  # applies again if the program never gets the grant
        session.holds, session.unused = True, ""
        session.lost.listen(self.loss)

    def loss(self) -> str:
        """Return why the hold is lost, or "". A hold that ended in time is not lost."""
        # Another thread may end the hold and drop its session at any time, so `ended` is read again.
        if not self._loss and not self.ended and (why := self.session.loss()) and not self.ended:
            self._loss = why + self._faults()
            if self.session.is_of_this_process() and self._unreported.pop("loss", False):
                self._stop_work()
                if why not in (LOST_BY_CLOSE, ABANDONED):  # the program closed the client or interrupted the call
                    self.watchdog.log.report("lost", object=self.what, reason=self._loss)
        return self._loss or ("the shutdown grace period expired" if self.cancelled else "")

    def error(self) -> HoldLost:
        """Return the error that says why the hold is lost, or that it has ended."""
        if why := self.loss():
            return HoldLost(f"{self.what}: lost because {why}; another client may hold it now")
        return HoldLost(f"{self.what}: no longer held; acquire it again")

    def check(self) -> None:
        """Raise HoldLost unless the hold is valid."""
        if self.loss() or self.ended:
            raise self.error()

    def begin_work(self, worker: object) -> None:
        """Note that a thread or a task runs a block under the hold, so that closing the client does not free it.

        Look for a loss afterwards, because the client may have been closed just before.
        """
        if not self.ended:
            self.session.worker, self._stack = worker, native.Stack()

    def cancel(self) -> None:
        """End the work under the hold as a loss does."""
        if not self.ended:
            self.cancelled = True
            self._stop_work()

    def end(self) -> bool:
        """End the hold for the program. The caller that gets True must return or drop the session.

        The renewals stop, so the lease ends the hold if an exception of a signal handler prevents that.
        """
        self.loss()  # the last look at the clocks
        self.ended = True
        try:
            del self._unended[0]  # no call, after which a signal handler could raise before the renewals have stopped
        except IndexError:
            return False
        session = self.session
        session.renewing, session.holds, session.worker = False, False, None
        session.lost.forget(self.loss)
        if self.lost.is_set:
            self.watchdog.cancel(self.overdue.set)
            self.watchdog.cancel(self._report_overrun)
        return True

    def mark_lost(self, why: str) -> None:
        """Count the hold as lost, although it may have ended in time."""
        self._loss = self._loss or why

    def _stop_work(self) -> None:
        """Tell the work to end. Most of the remaining lease is left for the cleanup after a forced interrupt."""
        self.lost.set()
        if self.session.worker is None:
            return
        left = self.session.lease_left()
        if left <= 0 or not self.watchdog.schedule(self.overdue.set, min(left / 4, _MAX_FORCE_DELAY)):
            self.overdue.set()
        if self._loss:
            self.watchdog.schedule(self._report_overrun, max(0.8 * left, left - 0.2, _MIN_OVERRUN_DELAY))
        if self.ended:  # in another thread, meanwhile
            self.watchdog.cancel(self._report_overrun)

    def _report_overrun(self) -> None:
        if (worker := self.session.worker) is None or not self._stack:
            return
        frames = self._stack.frames()[::-1]
        awaited: Any = worker.get_coro() if isinstance(worker, asyncio.Task) else None
        if not getattr(awaited, "cr_running", True):  # a suspended task is on no thread's stack
            frames = []
            while frame := getattr(awaited, "cr_frame", None):
                frames.append(frame)
                awaited = awaited.cr_await
        lines = traceback.StackSummary.extract((frame, frame.f_lineno) for frame in frames).format()
        self.watchdog.overrun(self.what, "".join(lines).rstrip())
