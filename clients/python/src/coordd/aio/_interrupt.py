"""Cancels the task that works under a lost hold, as `asyncio.timeout` does when its time is over."""

from __future__ import annotations

import asyncio
import sys
from typing import Any, Protocol, cast
from weakref import WeakKeyDictionary

from .._core.runner import call_in_loop
from .._core.waiting import Flag
from ._scope import Scope

# How many guards have cancelled each task. Task.cancelling would tell, but only from Python 3.11 on.
_cancellations: WeakKeyDictionary[asyncio.Task[Any], int] = WeakKeyDictionary()


class Guarded(Protocol):
    """A grant, or the input of a bulk send."""

    lost: Flag


class Guard:
    """Cancels the task that made it when a grant is lost."""

    def __init__(self, scope: Scope) -> None:
        """Prepare to guard the block that begins. Only the guard of a thread needs its scope."""
        self._task = cast("asyncio.Task[Any]", asyncio.current_task())
        self._grant: Guarded | None = None
        self._fired = False
        self._earlier_cancellations = 0
        if sys.version_info >= (3, 11):
            self._earlier_cancellations = self._task.cancelling()

    def arm(self, grant: Guarded) -> None:
        """Allow the cancellation."""
        self._grant = grant
        grant.lost.listen(self._fire_soon)

    def guards_caller(self) -> bool:
        """Report whether the guard would cancel the current task."""
        try:
            return self._task is asyncio.current_task()
        except RuntimeError:  # a thread without an event loop
            return False

    def disarm(self) -> None:
        """Prevent the cancellation."""
        grant, self._grant = self._grant, None
        if grant:
            grant.lost.forget(self._fire_soon)

    def leave(self, error: BaseException | None) -> bool:
        """End the block. Report whether its error is the cancellation by this guard, and by nobody else."""
        self.disarm()
        if not self._fired:
            return False
        self._fired = False
        _cancellations[self._task] -= 1
        if sys.version_info >= (3, 11):
            alone = self._task.uncancel() <= self._earlier_cancellations
        else:
            alone = _cancellations[self._task] == 0
        return alone and isinstance(error, asyncio.CancelledError)

    def _fire_soon(self) -> None:
        call_in_loop(self._task.get_loop(), self._fire)

    def _fire(self) -> None:
        if self._grant and self._grant.lost.is_set and not self._fired and self._task.cancel():
            self._fired = True
            _cancellations[self._task] = _cancellations.get(self._task, 0) + 1
