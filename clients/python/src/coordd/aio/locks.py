"""Locks, semaphores and conditions for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import operator
from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import TypeVar, cast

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

    async def __aenter__(self) -> Hold:
        """Acquire, and return the hold. Raises NotAcquired after the timeout that the object was made with."""
        block = blocks.begin()
        self._holdings.refuse_reentry(self._target, asyncio.current_task(), "task")
        grant = await self._runner.run_async(lambda calls: self._target.require(calls, self._timeout))
        return await self._keep(grant, block).__aenter__()

    @blocks.ends_block
    async def __aexit__(
        self, block: Block, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None
    ) -> None:
        """Release the block's hold. Raises HoldLost if it was lost, unless the block has raised something else."""
        await self._claim(block).__aexit__(kind, error, at)

    @property
    def name(self) -> str:
        """The name in the cluster."""
        return self._target.name

    @property
    def hold(self) -> Hold:
        """A hold of this client, if possible of this object and this task. Without one, it raises like `release`."""
        return self._find(1)[0]

    async def holders(self) -> list[Holder]:
        """Ask the cluster who holds the object. It names up to 100 holders."""
        return await self._runner.run_async(self._target.holders)

    async def acquire(self, *, timeout: float | None = None) -> bool:
        """Acquire, and report whether that succeeded within `timeout` seconds; 0 only tries, and None waits for ever.

        `hold` then has the token. A loss does not cancel the task as it does in an `async with` block.
        Raises ReentrantUse if this task would wait for its own lock, Unavailable, or Refused.
        """
        if timeout is None or timeout > 0:
            self._holdings.refuse_reentry(self._target, asyncio.current_task(), "task")
        deadline = Deadline(timeout)
        grant = await self._runner.run_async(lambda calls: self._target.acquire(calls, deadline))
        return bool(grant and self._keep(grant))

    def _keep(self, grant: Grant, block: Block | None = None) -> Hold:
        hold = Hold(self._runner, grant, self._interrupt, self._holdings)
        self._holdings.add(hold, shared.Origin(self, asyncio.current_task(), block))
        return hold

    def _find(self, count: int) -> list[Hold]:
        holds = self._holdings.find(self._target, self, asyncio.current_task())
        if len(holds) < count:
            raise self._NOT_HELD(f"{self._target.what}: this client holds it {len(holds)} times, not {count}; "
                                 "a client can release only what it has acquired")
        return holds[:count]

    def _claim(self, block: Block) -> Hold:
        if hold := self._holdings.claim(self._target, self, asyncio.current_task(), block):
            return hold
        raise self._NOT_HELD(f"{self._target.what}: the block has no hold to release; "
                             "after a `release` inside the block, acquire again before its end")


class Lock(_Acquirable):
    """An `asyncio.Lock` for many processes. `AsyncClient.lock` makes one, and all locks with one name are the same."""

    async def release(self) -> None:
        """Release the lock, from any task. Raises RuntimeError if this client does not hold it, or HoldLost."""
        hold = self.hold
        self._holdings.remove(hold)
        await hold.release()

    async def locked(self) -> bool:
        """Ask the cluster whether anybody holds the lock."""
        return await self._runner.run_async(self._target.is_taken)


class Semaphore(_Acquirable):
    """An `asyncio.BoundedSemaphore` for many processes. `AsyncClient.semaphore` makes one.

    A permit belongs to the client that acquired it, and returns to the semaphore if its process dies.
    """

    _NOT_HELD = ValueError

    async def locked(self) -> bool:
        """Ask the cluster whether all permits are taken."""
        return await self._runner.run_async(self._target.is_taken)

    async def release(self, n: int = 1) -> None:
        """Release n permits, from any task. Raises ValueError if this client holds fewer, or HoldLost."""
        async with contextlib.AsyncExitStack() as releases:
            for hold in self._find(shared.check_count("n", n)):
                self._holdings.remove(hold)
                releases.push_async_callback(hold.release)


class Condition:
    """An `asyncio.Condition` for many processes. `AsyncClient.condition` makes one."""

    def __init__(self, runner: Runner, name: str, lock: Lock) -> None:
        """Wrap a lock. Use `AsyncClient.condition` instead."""
        if not isinstance(lock, Lock) or lock._runner is not runner or lock._target.fields["shared"]:
            raise ValueError(f"condition {name}: its lock must be an exclusive lock of the same client")
        self.name = shared.check_name(name)
        self._runner = runner
        self._lock = lock

    async def __aenter__(self) -> Hold:
        """Acquire the lock, and return the hold."""
        return await self._lock.__aenter__()

    @blocks.ends_block
    async def __aexit__(
        self, block: Block, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None
    ) -> None:
        """Release the lock."""
        await self._lock._claim(block).__aexit__(kind, error, at)

    async def acquire(self, *, timeout: float | None = None) -> bool:
        """Acquire the lock; see `Lock.acquire`."""
        return await self._lock.acquire(timeout=timeout)

    async def release(self) -> None:
        """Release the lock; see `Lock.release`."""
        await self._lock.release()

    async def locked(self) -> bool:
        """Ask the cluster whether anybody holds the lock."""
        return await self._lock.locked()

    async def wait(self, timeout: float | None = None) -> bool:
        """Release the lock, wait for a notification, and acquire the lock again. The hold then has a new token.

        Returns False if `timeout` seconds pass before the task is notified and has the lock. After a fault it may
        return True without a notification, so wait in a loop or use `wait_for`. Raises RuntimeError if this client
        does not hold the lock. After any other error the hold is lost, unless the lock could be acquired again.
        """
        deadline, hold, target = Deadline(timeout), self._own_hold(), self._lock._target
        held = hold._grant
        if hold._guard:
            hold._guard.disarm()
        try:
            grant, notified = await self._runner.run_async(
                lambda calls: operations.await_signal(calls, self.name, target, held, deadline))
        except BaseException as error:
            held.mark_lost("a wait for its condition has failed")
            if isinstance(error, asyncio.CancelledError):  # the caller expects to hold the lock afterwards
                with contextlib.suppress(Error):
                    grant = await self._runner.run_async(lambda calls: operations.lock_again(calls, target, held))
                    hold._replace(grant)
            raise
        hold._replace(grant)
        hold.check()
        return notified

    async def wait_for(self, predicate: Callable[[], T | Awaitable[T]], timeout: float | None = None) -> T:
        """Wait until the predicate is true or `timeout` seconds have passed, and return its last result.

        The predicate may be a coroutine function, because shared state is usually in another process.
        """
        deadline = Deadline(timeout)
        while True:
            result = predicate()
            if inspect.isawaitable(result):
                result = await result
            if result or deadline.left() <= 0:
                return cast(T, result)
            await self.wait(deadline.left())

    async def notify(self, n: int = 1) -> None:
        """Wake the n waiters that have waited longest, in any process. Raises RuntimeError without the lock."""
        await self._signal(operator.index(n))

    async def notify_all(self) -> None:
        """Wake all waiters, in all processes. Raises RuntimeError without the lock."""
        await self._signal(None)

    async def _signal(self, count: int | None) -> None:
        self._own_hold()
        await self._runner.run_async(lambda calls: operations.signal(calls, self.name, count))

    def _own_hold(self) -> Hold:
        # As in asyncio, any task may use the lock: asyncio.wait_for runs a wait in a task of its own.
        holds = self._lock._holdings.find(self._lock._target, self._lock, asyncio.current_task())
        if not holds:
            raise RuntimeError(f"condition {self.name}: its lock is not held; use `async with condition:`")
        hold = holds[0]
        hold.check()
        return hold
