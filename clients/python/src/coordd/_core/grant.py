"""What a call holds in the cluster."""

from __future__ import annotations

import threading
from collections.abc import Callable

from ..errors import HoldLost
from .nodes import Json
from .sessions import Session


class Grant:
    """A hold and the session that serves it. Any thread may use it."""

    def __init__(self, what: str, session: Session, request_id: str, answer: Json, faults: Callable[[], str]) -> None:
        """Take over the session. `what` names the object, and `faults` tells what is wrong with the nodes."""
        self.what = what
        self.session = session
        self.request_id = request_id
        self.answer = answer
        self.token = int(answer.get("token") or answer.get("term") or 0)
        self.ended = False
        self.unused = False  # the release of a delivery must not count as an attempt
        self._faults = faults
        self._loss = ""
        self._listeners: list[Callable[[], object]] = []
        self._mutex = threading.RLock()
        session.on_lost = self._tell_listeners

    def loss(self) -> str:
        """Return why the hold is lost, or "". A hold that ended in time is not lost."""
        with self._mutex:
            if not self._loss and not self.ended and (why := self.session.loss()):
                self._loss = why + self._faults()
            return self._loss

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
        with self._mutex:
            if not self.ended:
                self.session.worker = worker

    def end(self) -> bool:
        """End the hold for the program. The caller that gets True must return or drop the session."""
        with self._mutex:
            if self.ended:
                return False
            self.loss()  # the last look at the clocks
            self.ended = True
            self.session.worker = None
        self._tell_listeners()
        return True

    def mark_lost(self, why: str) -> None:
        """Count the hold as lost, although it may have ended in time."""
        with self._mutex:
            self._loss = self._loss or why

    def listen(self, listener: Callable[[], object]) -> None:
        """Call the listener once if the hold is lost, in any thread. It must neither block nor raise."""
        with self._mutex:
            self._listeners.append(listener)
        self._tell_listeners()

    def forget(self, listener: Callable[[], object]) -> None:
        """Undo `listen`."""
        with self._mutex:
            if listener in self._listeners:
                self._listeners.remove(listener)

    def _tell_listeners(self) -> None:
        with self._mutex:
            if not self.loss():
                return
            listeners, self._listeners = self._listeners, []
        for listener in listeners:
            listener()
