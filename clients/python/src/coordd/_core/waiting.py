"""Deadlines, and ways to wait in the client's event loop."""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


class Deadline:
    """The end of a timeout in seconds. The timeout None never ends."""

    def __init__(self, timeout: float | None) -> None:
        """Start the timeout."""
        if timeout is not None and math.isnan(timeout):
            raise ValueError("timeout is NaN; give a number of seconds")
        self._end = math.inf if timeout is None else time.monotonic() + max(timeout, 0)

    def left(self) -> float:
        """Return the seconds until the end, which are negative afterwards."""
        return self._end - time.monotonic()


class Instant:
    """A moment on both clocks, because a suspended machine may show its pause in only one of them."""

    def __init__(self) -> None:
        """Read the clocks."""
        self.monotonic = time.monotonic()
        self._wall = time.time()

    def age(self) -> float:
        """Return the seconds since the moment."""
        return max(time.monotonic() - self.monotonic, time.time() - self._wall)


class Stopped(Exception):
    """`within` has cancelled its work."""


async def within(
    work: Coroutine[Any, Any, T],
    seconds: float,
    stop: asyncio.Future[None] | None = None,
    discard: Callable[[T], object] | None = None,
) -> T:
    """Return the result of work, or raise Stopped after that many seconds or when stop is done.

    If the result crosses a cancellation, it goes to discard. asyncio.wait_for would not do: before Python 3.12 it
    can swallow the cancellation.
    """
    def clean_up(ended: asyncio.Future[T]) -> None:
        if not ended.cancelled() and not ended.exception() and discard:  # asyncio logs errors that nobody asked for
            discard(ended.result())

    task = asyncio.ensure_future(work)
    try:
        awaited: list[asyncio.Future[Any]] = [task] if stop is None else [task, stop]
        await asyncio.wait(awaited, timeout=_finite(seconds), return_when=asyncio.FIRST_COMPLETED)
        if not task.done():
            raise Stopped
    except BaseException:
        task.cancel()
        task.add_done_callback(clean_up)
        raise
    return task.result()


def _finite(seconds: float) -> float | None:
    return None if seconds == math.inf else max(seconds, 0)


class Turns:
    """Lets a number of tasks proceed at a time, in the order of their arrival."""

    def __init__(self, places: int) -> None:
        """Begin with all places free."""
        self._free = places
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def enter(self, seconds: float) -> bool:
        """Wait for a place, and return False if there is none in time. After True, call leave."""
        if self._free:
            self._free -= 1
            return True
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        try:
            await asyncio.wait([turn], timeout=_finite(seconds))
        except asyncio.CancelledError:
            if turn.done():
                self.leave()
            raise
        finally:
            if not turn.done():
                self._waiting.remove(turn)
        return turn.done()

    def leave(self) -> None:
        """Pass the place on."""
        if self._waiting:
            self._waiting.popleft().set_result(None)
        else:
            self._free += 1

    def has_free_place(self) -> bool:
        """Report whether a task could enter at once."""
        return self._free > 0
