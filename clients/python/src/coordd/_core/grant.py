"""What a call holds in the cluster."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..errors import HoldLost
from .events import Log
from .messages import Json
from .sessions import LOST_BY_CLOSE, Session
from .waiting import Flag


class Grant:
    """A hold and the session that serves it. Any thread may use it."""

    def __init__(
        self, what: str, session: Session, request_id: str, answer: Json, faults: Callable[[], str], log: Log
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
        self.cancelled = False  # by the end of a grace period; the program sees a loss, but the lease goes on
        self._faults = faults
        self._log = log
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
                self.lost.set()
                if why != LOST_BY_CLOSE:
                    self._log.report("lost", object=self.what, reason=self._loss)
        return self._loss or ("the program stops, and its grace period is over" if self.cancelled else "")

    def error(self) -> HoldLost:
        """Return the error that says why the hold is lost, or that it has ended."""
        if why := self.loss():
            return HoldLost(f"{self.what}: lost, because {why}; somebody else may have it now")
        return HoldLost(f"{self.what}: it is not held any more; acquire it again")

    def check(self) -> None:
        """Raise HoldLost unless the hold is valid."""
        if self.loss() or self.ended:
            raise self.error()

    def begin_work(self, worker: object) -> None:
        """Note that a thread or a task runs a block under the hold, so that closing the client does not free it.

        Look for a loss afterwards, because the client may have been closed just before.
        """
        if not self.ended:
            self.session.worker = worker

    def cancel(self) -> None:
        """End the work under the hold as a loss does."""
        if not self.ended:
            self.cancelled = True
            self.lost.set()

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
        return True

    def mark_lost(self, why: str) -> None:
        """Count the hold as lost, although it may have ended in time."""
        self._loss = self._loss or why
