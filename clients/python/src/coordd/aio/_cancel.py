"""Cancels the task that works under a lost hold, as `asyncio.timeout` does when its time is over."""

from __future__ import annotations

import asyncio
import sys
from typing import Any
from weakref import WeakKeyDictionary

from .._core.grant import Grant
from .._core.runner import call_in_loop

# How many guards have cancelled each task. Task.cancelling would tell, but only from Python 3.11 on.
_cancellations: WeakKeyDictionary[asyncio.Task[Any], int] = WeakKeyDictionary()


class Guard:
    """Cancels a task when a grant is lost."""

    def __init__(self, grant: Grant, task: asyncio.Task[Any]) -> None:
        """Begin to guard the task."""
        self._task = task
        self._armed = True
        self._fired = False
        self._earlier_cancellations = 0
        if sys.version_info >= (3, 11):
            self._earlier_cancellations = task.cancelling()
        grant.listen(lambda: call_in_loop(task.get_loop(), self._fire))

    def guards_caller(self) -> bool:
        """Report whether the present task is the one that the guard would cancel."""
        try:
            return self._task is asyncio.current_task()
        except RuntimeError:  # a thread without an event loop
            return False

    def disarm(self) -> None:
        """Prevent the cancellation."""
        self._armed = False

    def leave(self) -> bool:
        """End the guarded block. Report whether this guard has cancelled the task, and nobody else has."""
        self.disarm()
        if not self._fired:
            return False
        self._fired = False
        _cancellations[self._task] -= 1
        if sys.version_info >= (3, 11):
            return self._task.uncancel() <= self._earlier_cancellations
        return _cancellations[self._task] == 0

    def _fire(self) -> None:
        if self._armed and self._task.cancel():
            self._fired = True
            _cancellations[self._task] = _cancellations.get(self._task, 0) + 1
