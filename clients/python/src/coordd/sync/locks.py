"""Locks, semaphores and conditions for threads."""

from __future__ import annotations

import contextlib
import operator
import threading
from collections.abc import Callable
from types import TracebackType
from typing import TypeVar

from .._core import blocks, operations, shared
from .._core.blocks import Block
from .._core.grant import Grant
from .._core.operations import Holdable
from .._core.runner import Runner
from .._core.waiting import Deadline
from ..errors import Error
from ..holder import Holder
from .hold import Hold

T = TypeVar("T")


class _Acquirable:
    """What locks and semaphores have in common."""

    _NOT_HELD: type[Exception] = RuntimeError

    def __init__(
        self, runner: Runner, holdings: shared.Holdings[Hold], target: Holdable, timeout: float | None, interrupt: bool
    ) -> None:
        self._runner = runner
        self._holdings = holdings
        self._target = target
        self._timeout = timeout
        self._interrupt = interrupt

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r}>"

    def __enter__(self) -> Hold:
        """Acquire, and return the hold. Raises NotAcquired after the timeout that the object was made with."""
        block = blocks.begin()
        self._holdings.refuse_reentry(self._target, threading.current_thread(), "thread")
        grant = self._runner.run(lambda calls: self._target.require(calls, self._timeout))
        return self._keep(grant, block).__enter__()

    @blocks.ends_block
    def __exit__(
        self, block: Block, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None
    ) -> None:
        """Release the block's hold. Raises HoldLost if it was lost, unless the block has raised something else."""
        self._claim(block).__exit__(kind, error, at)

    @property
    def name(self) -> str:
        """The name in the cluster."""
        return self._target.name

    @property
    def hold(self) -> Hold:
        """A hold of this client, if possible of this object and this thread. Without one, it raises like `release`."""
        return self._find(1)[0]

    def holders(self) -> list[Holder]:
        """Ask the cluster who holds the object. It names up to 100 holders."""
        return self._runner.run(self._target.holders)

    def _acquire(self, timeout: float | None) -> bool:
        deadline = Deadline(timeout)
        grant = self._runner.run(lambda calls: self._target.acquire(calls, deadline))
        return bool(grant and self._keep(grant))

    def _keep(self, grant: Grant, block: Block | None = None) -> Hold:
        hold = Hold(self._runner, grant, self._interrupt, self._holdings)
        self._holdings.add(hold, shared.Origin(self, threading.current_thread(), block))
        return hold

    def _find(self, count: int) -> list[Hold]:
        holds = self._holdings.find(self._target, self, threading.current_thread())
        if len(holds) < count:
            raise self._NOT_HELD(f"{self._target.what}: this client holds it {len(holds)} times, not {count}; "
                                 "a client can release only what it has acquired")
        return holds[:count]

    def _claim(self, block: Block) -> Hold:
        if hold := self._holdings.claim(self._target, self, threading.current_thread(), block):
            return hold
        raise self._NOT_HELD(f"{self._target.what}: the block has no hold to release; "
                             "after a `release` inside the block, acquire again before its end")


class Lock(_Acquirable):
    """A `threading.Lock` for many processes. `Client.lock` makes one, and all locks with one name are the same."""

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock, and report whether that succeeded within `timeout` seconds; -1 waits for ever.

        `hold` then has the token. A loss does not interrupt the thread as it does in a `with` block.
        Raises ReentrantUse if this thread would wait for itself, Unavailable, or Refused.
        """
        if timeout != -1 and (not blocking or timeout < 0):
            raise ValueError("timeout must be -1, or 0 or more seconds in a blocking call")
        if timeout > threading.TIMEOUT_MAX:
            raise OverflowError("timeout is greater than threading.TIMEOUT_MAX; use -1 to wait for ever")
        if blocking and timeout != 0:
            self._holdings.refuse_reentry(self._target, threading.current_thread(), "thread")
        return self._acquire(0 if not blocking else None if timeout == -1 else timeout)

    def release(self) -> None:
        """Release the lock, from any thread. Raises RuntimeError if this client does not hold it, or HoldLost."""
        hold = self.hold
        self._holdings.remove(hold)
        hold.release()

    def locked(self) -> bool:
        """Ask the cluster whether anybody holds the lock."""
        return self._runner.run(self._target.is_taken)


class Semaphore(_Acquirable):
    """A `threading.BoundedSemaphore` for many processes. `Client.semaphore` makes one.

    A permit belongs to the client that acquired it, and returns to the semaphore if its process dies.
    """

    _NOT_HELD = ValueError

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquire a permit, and report whether that succeeded within `timeout` seconds; None waits for ever.

        Raises Unavailable, or Refused, for example if the semaphore has another value.
        """
        if not blocking and timeout is not None:
            raise ValueError("a call that does not block cannot have a timeout")
        return self._acquire(timeout if blocking else 0)

    def release(self, n: int = 1) -> None:
        """Release n permits, from any thread. Raises ValueError if this client holds fewer, or HoldLost."""
        with contextlib.ExitStack() as releases:
            for hold in self._find(shared.check_count("n", n)):
                self._holdings.remove(hold)
                releases.callback(hold.release)


class Condition:
    """A `threading.Condition` for many processes. `Client.condition` makes one."""

    def __init__(self, runner: Runner, name: str, lock: Lock) -> None:
        """Wrap a lock. Use `Client.condition` instead."""
        if not isinstance(lock, Lock) or lock._runner is not runner or lock._target.fields["shared"]:
            raise ValueError(f"condition {name}: its lock must be an exclusive lock of the same client")
        self.name = shared.check_name(name)
        self._runner = runner
        self._lock = lock

    def __enter__(self) -> Hold:
        """Acquire the lock, and return the hold."""
        return self._lock.__enter__()

    @blocks.ends_block
    def __exit__(
        self, block: Block, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None
    ) -> None:
        """Release the lock."""
        self._lock._claim(block).__exit__(kind, error, at)

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock; see `Lock.acquire`."""
        return self._lock.acquire(blocking, timeout)

    def release(self) -> None:
        """Release the lock; see `Lock.release`."""
        self._lock.release()

    def locked(self) -> bool:
        """Ask the cluster whether anybody holds the lock."""
        return self._lock.locked()

    def wait(self, timeout: float | None = None) -> bool:
        """Release the lock, wait for a notification, and acquire the lock again. The hold then has a new token.

        Returns False if `timeout` seconds pass before the thread is notified and has the lock. After a fault it may
        return True without a notification, so wait in a loop or use `wait_for`. Raises RuntimeError if this thread
        does not hold the lock. After any other error the hold is lost, unless the lock could be acquired again.
        """
        deadline, hold, target = Deadline(timeout), self._own_hold(), self._lock._target
        held = hold._grant
        if hold._guard:
            hold._guard.disarm()
        try:
            grant, notified = self._runner.run(
                lambda calls: operations.await_signal(calls, self.name, target, held, deadline))
        except BaseException as error:
            held.mark_lost("a wait for its condition has failed")
            if not isinstance(error, Error):  # an interrupt, after which the caller expects to hold the lock
                with contextlib.suppress(Error):
                    hold._replace(self._runner.run(lambda calls: operations.lock_again(calls, target, held)))
            raise
        hold._replace(grant)
        hold.check()
        return notified

    def wait_for(self, predicate: Callable[[], T], timeout: float | None = None) -> T:
        """Wait until the predicate is true or `timeout` seconds have passed, and return its last result."""
        deadline = Deadline(timeout)
        while not (result := predicate()) and deadline.left() > 0:
            self.wait(deadline.left())
        return result

    def notify(self, n: int = 1) -> None:
        """Wake the n waiters that have waited longest, in any process. Raises RuntimeError without the lock."""
        self._signal(operator.index(n))

    def notify_all(self) -> None:
        """Wake all waiters, in all processes. Raises RuntimeError without the lock."""
        self._signal(None)

    def _signal(self, count: int | None) -> None:
        self._own_hold()
        self._runner.run(lambda calls: operations.signal(calls, self.name, count))

    def _own_hold(self) -> Hold:
        hold = self._lock._holdings.own(self._lock._target, threading.current_thread())
        if hold is None:
            raise RuntimeError(f"condition {self.name}: this thread does not hold its lock; use `with condition:`")
        hold.check()
        return hold
