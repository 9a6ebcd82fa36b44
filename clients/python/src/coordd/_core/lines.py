"""The local queue of calls that wait for the same thing (rule K9)."""

import contextlib
import math
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ..errors import Refused
from . import native
from .nodes import FIRST_PAUSE, LONGEST_PAUSE
from .waiting import Deadline, Flag, Stopped, Turns, sleep, within

_MAX_READERS = 32  # each needs a session and a connection while it waits in the cluster

# Seconds after a LIMIT error.
_RETRY_WINDOW = 3.0  # in which the extra readers' sessions should close
_SUSPENSION = 60.0


class ExtraReaders:
    """The readers of one client that have joined another one in the cluster. They give way if a quota runs out."""

    def __init__(self) -> None:
        """Start without readers."""
        self._admitted = False
        self._recalled = Flag()
        self._recalled_at = -math.inf

    def admit(self) -> Flag | None:
        """Return the flag that recalls an extra reader, or None if the reader must wait locally."""
        recalled = self._recalled
        if native.monotonic() - self._recalled_at < _SUSPENSION:
            return None
        self._admitted = True
        return recalled

    async def make_room(self, refusal: Refused) -> bool:
        """Recall the readers and back off if they might have caused the error. Report whether to retry the call."""
        if refusal.reason != "LIMIT":
            return False
        if self._admitted:
            self._recalled_at, self._admitted = native.monotonic(), False
            recalled, self._recalled = self._recalled, Flag()
            recalled.set()
        elapsed = native.monotonic() - self._recalled_at
        if elapsed >= _RETRY_WINDOW or refusal.metadata.get("resource") == "holds":  # a recall frees no holds
            return False
        await sleep(min(FIRST_PAUSE + elapsed, LONGEST_PAUSE))
        return True


class Line(Turns):
    """Sends one call to the cluster at a time, except that consecutive readers of a lock wait there together."""

    def __init__(self) -> None:
        """Start empty."""
        super().__init__(1)
        self.parked = Flag()  # the cluster has parked one of the calls
        self._readers: set[Flag] = set()  # that have passed on their turn; each flag is set when its call ends

    async def alone[T](self, work: Callable[[], Awaitable[T]], deadline: Deadline) -> T:
        """Do the work after the earlier readers' calls have ended, or at the deadline. Call it within `run`."""
        for reader in list(self._readers):
            await reader.wait(deadline.left())
        return await work()

    async def read[T](
        self, work: Callable[[Callable[[], None]], Coroutine[Any, Any, T]], deadline: Deadline, extras: ExtraReaders
    ) -> T:
        """Do a reader's work, which gets a function that passes on its turn. Call it within `run`."""
        ahead, ended = list(self._readers), Flag()

        def pass_turn() -> None:
            # After its deadline, a call can run without having the turn.
            if deadline.left() > 0 and ended not in self._readers and len(self._readers) + 1 < _MAX_READERS:
                self._readers.add(ended)
                self._leave(self._tickets[0])

        try:
            if ahead and (recalled := extras.admit()):
                with contextlib.suppress(Stopped):
                    return await within(work(pass_turn), math.inf, recalled)
            for reader in ahead:
                await reader.wait(deadline.left())
            return await work(pass_turn)
        finally:
            try:
                ended.set()
            except BaseException:  # from a signal handler; later writers must not wait forever
                ended.set()
                raise
            finally:
                self._readers.discard(ended)
