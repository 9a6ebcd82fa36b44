"""Tells what a suspended task is waiting for, and whether it can be cancelled there."""

from __future__ import annotations

import asyncio
import itertools
import sys
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any

from .._core.blocks import RESUMABLE
from .._tracing.coroutines import chain, errors_in
from .._tracing.frames import CONTEXT_METHODS, in_finally, is_database, is_standard, line_of, package, rolls_back

_TRANSACTION_METHODS = ("begin", "commit", "rollback")


class Scope:
    """The work of a hold. Make it within the call that acquires or enters the hold."""

    def __init__(self, function: object = None) -> None:
        """Note where the task's coroutines are."""
        self._lines: dict[int, tuple[CodeType, int]] = {}  # by the id of the frame, which it must not keep alive
        frame: FrameType | None = sys._getframe(1)
        while frame and frame.f_code.co_flags & RESUMABLE:
            self._lines[id(frame)], frame = (frame.f_code, line_of(frame)), frame.f_back

    def is_running(self) -> bool:
        """Report whether the task that has the hold still does this work. Tasks are not reused, so it does."""
        return True

    def line(self, frame: FrameType) -> int:
        """Return the line on which the frame was when the block began, or 0."""
        code, line = self._lines.get(id(frame), (None, 0))
        return line if code is frame.f_code else 0

    def cleans_up(self, frame: FrameType) -> bool:
        """Report whether the frame is in a `finally` clause or a rollback inside the block."""
        return not is_standard(frame) and (in_finally(frame, self.line(frame)) or rolls_back(frame, self.line(frame)))


class Suspension:
    """The state of a task that is not running."""

    def __init__(self, task: asyncio.Task[Any], scope: Scope) -> None:
        """Look at the coroutines that the task has entered or advanced since the block began."""
        self._task: Any = task
        self._scope = scope
        inside = itertools.dropwhile(lambda each: scope.line(each[0]) == line_of(each[0]), chain(task.get_coro()))
        self._coroutines = dict(inside)  # by their frames, the outermost first

    def errors(self) -> list[BaseException]:
        """Return the exceptions that the coroutines are handling or keep in variables."""
        return errors_in(self._coroutines)

    def is_shielded(self) -> bool:
        """Report whether a transaction is beginning or ending, so that a cancellation could leave it open."""
        return any(_manages_transaction(each) or rolls_back(each, self._scope.line(each)) for each in self._coroutines)

    def cleans_up(self) -> bool:
        """Report whether the task is running a `finally` clause or exiting a context manager."""
        return any(self._scope.cleans_up(frame) or frame.f_code.co_name == "__aexit__" and package(frame) != "asyncio"
                   for frame in self._coroutines)

    def stoppable(self) -> Iterator[FrameType]:
        """Yield the frames in which an exception cuts short no cleanup of their callers."""
        for frame, _ in chain(self._task.get_coro()):
            inside = frame in self._coroutines
            if inside and (frame.f_code.co_name in CONTEXT_METHODS or is_database(frame)):
                return
            if not is_standard(frame) and package(frame) != "coordd":
                yield frame
            if inside and self._scope.cleans_up(frame):
                return

    def children(self) -> list[asyncio.Task[Any]]:
        """Return the tasks that it awaits directly or through `gather`, `wait_for` or a TaskGroup.

        asyncio has no public API for this, so it raises AttributeError if the private attributes have changed.
        """
        futures = [self._task._fut_waiter]
        for frame in self._coroutines:
            where = frame.f_globals.get("__name__"), frame.f_code.co_name
            if where == ("asyncio.tasks", "wait_for") and sys.version_info < (3, 12):
                futures.append(frame.f_locals.get("fut"))
            elif where == ("asyncio.taskgroups", "__aexit__"):
                futures += frame.f_locals["self"]._tasks
        for future in futures:
            if isinstance(future, getattr(asyncio.tasks, "_GatheringFuture")):
                futures += future._children
        return [future for future in futures if isinstance(future, asyncio.Task) and not future.done()]

    def awaits_cancelled_child(self) -> bool:
        """Report whether `wait_for` has cancelled its task. Before Python 3.11, the task itself does not show that."""
        return any(frame.f_code.co_name == "_cancel_and_wait" for frame in self._coroutines)

    def is_being_cancelled(self) -> bool:
        """Report whether a cancellation is on its way to the task, or is being handled."""
        waiter = self._task._fut_waiter
        if self._task._must_cancel or waiter and (waiter.cancelled() or getattr(waiter, "_cancel_requested", False)):
            return True
        return any(isinstance(error, asyncio.CancelledError) for error in self.errors()) or (
            isinstance(waiter, asyncio.Task) and Suspension(waiter, self._scope).is_being_cancelled())


def _manages_transaction(frame: FrameType) -> bool:
    """Exclude SQLAlchemy, which recovers from any cancellation, and whose commit can begin with a long flush."""
    return is_database(frame) and package(frame) != "sqlalchemy" and (
        frame.f_code.co_name in _TRANSACTION_METHODS or frame.f_globals["__name__"].endswith(".transaction"))
