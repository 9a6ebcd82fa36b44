"""The methods whose signatures follow `threading` and `queue`, and so differ from those for asyncio."""

from __future__ import annotations

import abc
import threading

from .._core.barrier import Rounds
from .._core.runner import Runner
from .._core.waiting import Deadline
from ._style import run
from .hold import Delivery, Leadership


class Lock(abc.ABC):
    """Of a lock and a condition."""

    @abc.abstractmethod
    def _acquire(self, timeout: float | None) -> bool: ...

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock, and report whether that succeeded within `timeout` seconds; -1 waits for ever.

        `hold` then has the token. A loss does not interrupt the thread as it does in a `with` block.
        Raises ReentrantUse if this thread would wait for itself, Unavailable, or Refused.
        """
        if timeout != -1 and (not blocking or timeout < 0):
            raise ValueError("timeout must be -1, or 0 or more seconds in a blocking call")
        if timeout > threading.TIMEOUT_MAX:
            raise OverflowError("timeout is greater than threading.TIMEOUT_MAX; use -1 to wait for ever")
        return self._acquire(0 if not blocking else None if timeout == -1 else timeout)


class Semaphore(abc.ABC):
    """Of a semaphore."""

    @abc.abstractmethod
    def _acquire(self, timeout: float | None) -> bool: ...

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquire a permit, and report whether that succeeded within `timeout` seconds; None waits for ever.

        Raises Unavailable, or Refused, for example if the semaphore has another value.
        """
        if not blocking and timeout is not None:
            raise ValueError("a call that does not block cannot have a timeout")
        return self._acquire(timeout if blocking else 0)


class Barrier:
    """Of a barrier."""

    _runner: Runner
    _rounds: Rounds

    @property
    def n_waiting(self) -> int:
        """How many parties wait now. This asks the cluster."""
        return run(self._runner, self._rounds.waiting)

    @property
    def broken(self) -> bool:
        """Whether the barrier is broken. This asks the cluster."""
        return run(self._runner, self._rounds.is_broken)


class Limiter(abc.ABC):
    """Of a limiter."""

    @abc.abstractmethod
    def _take(self, tokens: int, deadline: Deadline) -> bool: ...

    def acquire(self, blocking: bool = True, timeout: float | None = None, *, tokens: int = 1) -> bool:
        """Take tokens, at most the burst, and report whether that succeeded within `timeout` seconds.

        Raises Unavailable, OutcomeUnknown, or Refused, for example if the limiter has another rate.
        """
        return self._take(tokens, Deadline(_timeout(blocking, timeout)))


class Queue(abc.ABC):
    """Of a queue."""

    @abc.abstractmethod
    def _put(self, item: object, delay: float, deadline: Deadline) -> None: ...

    @abc.abstractmethod
    def _get(self, timeout: float | None) -> Delivery: ...

    def put(self, item: object, block: bool = True, timeout: float | None = None, *, delay: float = 0) -> None:
        """Add an item of at most 64 KiB as JSON, exactly once. It can be received after `delay` seconds.

        Raises queue.Full if there is no room within `timeout` seconds, QueueClosed, Unavailable or OutcomeUnknown.
        """
        self._put(item, delay, Deadline(_timeout(block, timeout)))

    def get(self, block: bool = True, timeout: float | None = None) -> Delivery:
        """Return the next element as a Delivery, which you must acknowledge or reject.

        Raises queue.Empty if there is none within `timeout` seconds, QueueClosed or Unavailable.
        """
        return self._get(_timeout(block, timeout))

    def get_nowait(self) -> Delivery:
        """Return the next element, or raise queue.Empty."""
        return self._get(0)


class Election(abc.ABC):
    """Of an election."""

    @abc.abstractmethod
    def _campaign(self, value: str, timeout: float | None) -> Leadership: ...

    def campaign(self, value: str = "", timeout: float | None = None) -> Leadership:
        """Wait until this candidate leads. Others see `value`, such as an address, with at most 4 KiB.

        Raises NotAcquired after `timeout` seconds, or Unavailable.
        """
        return self._campaign(value, timeout)


def _timeout(block: bool, timeout: float | None) -> float | None:
    if block and timeout is not None and timeout < 0:
        raise ValueError(f"timeout is {timeout}; choose 0 or more seconds")
    return timeout if block else 0
