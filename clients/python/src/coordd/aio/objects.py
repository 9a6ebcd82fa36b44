"""Events, barriers, queues, elections and limiters for asyncio."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import AsyncIterator, Callable

from .._core import barrier, operations, shared
from .._core.grant import Grant
from .._core.runner import Runner
from .._core.waiting import Deadline
from ..errors import QueueClosed
from ..holder import Holder
from .hold import Delivery, Leadership, PendingHold

BrokenBarrierError: type[RuntimeError] = getattr(asyncio, "BrokenBarrierError", threading.BrokenBarrierError)
"""The error of asyncio, or that of threading before Python 3.11."""


class Event:
    """An `asyncio.Event` for many processes. `AsyncClient.event` makes one. It stays set until it is cleared."""

    def __init__(self, runner: Runner, name: str) -> None:
        """Name the event. Use `AsyncClient.event` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._once = operations.Once(f"event {name}", name)

    async def is_set(self) -> bool:
        """Ask the cluster whether the event is set."""
        return await self._runner.run_async(self._once.is_done)

    async def set(self) -> None:
        """Set the event, and wake all its waiters."""
        await self._runner.run_async(lambda calls: self._once.store(calls, b""))

    async def clear(self) -> None:
        """Clear the event. If the cluster checks rights, this needs `admin` on the once with the event's name."""
        await self._runner.run_async(self._once.delete)

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the event is set. Returns False if `timeout` seconds pass first."""
        deadline = Deadline(timeout)
        return await self._runner.run_async(lambda calls: self._once.wait(calls, deadline)) is not None


class Barrier:
    """An `asyncio.Barrier` for many processes. `AsyncClient.barrier` makes one.

    A party whose process dies stops counting at the end of its lease, so that another one can take its place.
    """

    def __init__(
        self, runner: Runner, name: str, parties: int, action: Callable[[], object] | None, timeout: float | None
    ) -> None:
        """Name the barrier. Use `AsyncClient.barrier` instead."""
        self.name = shared.check_name(name, barrier.NAME_RESERVE)
        self._runner = runner
        self._parties = shared.check_count("parties", parties)
        self._rounds = barrier.Rounds(name, parties)
        self._action = action
        self._timeout = timeout

    async def __aenter__(self) -> int:
        """Wait for all parties; see `wait`."""
        return await self.wait()

    async def __aexit__(self, *_: object) -> None:
        """Do nothing."""

    @property
    def parties(self) -> int:
        """How many parties must arrive."""
        return self._parties

    async def n_waiting(self) -> int:
        """Ask the cluster how many parties wait now."""
        return await self._runner.run_async(self._rounds.waiting)

    async def broken(self) -> bool:
        """Ask the cluster whether the barrier is broken."""
        return await self._runner.run_async(self._rounds.is_broken)

    async def wait(self, timeout: float | None = None) -> int:
        """Wait for all parties, and return a number below `parties` that no other party of this round gets.

        Raises BrokenBarrierError if the barrier is broken or reset. It breaks if `timeout` seconds pass,
        if the action raises an exception, or if this party loses its lease. A cancelled party just leaves.
        """
        deadline, task = Deadline(self._timeout if timeout is None else timeout), asyncio.current_task()
        arrival = await self._runner.run_async(lambda calls: self._rounds.arrive(calls, deadline, task))
        succeeded = False
        try:
            if self._action and isinstance(arrival.result, Grant):
                if inspect.isawaitable(running := self._action()):
                    await running
            succeeded = True
        finally:
            passed = await self._runner.run_async(
                lambda calls: self._rounds.leave(calls, arrival, succeeded), to_the_end=True)
        if not passed:
            raise BrokenBarrierError(f"barrier {self.name}: it is broken, or was reset; reset() repairs it")
        return arrival.index

    async def reset(self) -> None:
        """Empty the barrier and repair it. Its waiters get BrokenBarrierError."""
        await self._runner.run_async(self._rounds.reset)

    async def abort(self) -> None:
        """Break the barrier until somebody resets it, also for later runs of the program."""
        await self._runner.run_async(self._rounds.abort)


class Queue:
    """An `asyncio.Queue` for many processes, whose JSON elements are acknowledged. `AsyncClient.queue` makes one."""

    def __init__(self, runner: Runner, name: str, maxsize: int, interrupt: bool) -> None:
        """Name the queue. Use `AsyncClient.queue` instead."""
        self._channel = shared.channel(name, maxsize)
        self._runner = runner
        self._interrupt = interrupt
        self.name = name
        self.maxsize = self._channel.capacity

    async def __aiter__(self) -> AsyncIterator[Delivery]:
        """Yield deliveries until the queue is closed and empty. Put each of them into an `async with` block."""
        while True:
            try:
                delivery = await self.get()
            except QueueClosed:
                return
            yield delivery

    async def put(self, item: object, *, timeout: float | None = None, delay: float = 0) -> None:
        """Add an item of at most 64 KiB as JSON, exactly once. It can be received after `delay` seconds.

        Raises asyncio.QueueFull if there is no room within `timeout` seconds, QueueClosed, Unavailable or
        OutcomeUnknown. If the task is cancelled, the item may or may not have been added.
        """
        element, deadline = shared.element(item), Deadline(timeout)
        shared.check_seconds("delay", delay)
        if not await self._runner.run_async(lambda calls: self._channel.put(calls, element, delay, deadline)):
            raise asyncio.QueueFull(f"queue {self.name}: it is full")

    async def put_nowait(self, item: object) -> None:
        """Add an item, or raise asyncio.QueueFull."""
        await self.put(item, timeout=0)

    def get(self, *, timeout: float | None = None) -> PendingHold[Delivery]:
        """Return the next element as a Delivery, which you must acknowledge or reject.

        Await the result, or use it in `async with`. Raises asyncio.QueueEmpty if there is no element within `timeout`
        seconds, QueueClosed or Unavailable.
        """
        return PendingHold(self._get(timeout))

    def get_nowait(self) -> PendingHold[Delivery]:
        """Return the next element, or raise asyncio.QueueEmpty."""
        return self.get(timeout=0)

    async def _get(self, timeout: float | None) -> Delivery:
        deadline = Deadline(timeout)
        grant = await self._runner.run_async(lambda calls: self._channel.get(calls, deadline))
        if grant is None:
            raise asyncio.QueueEmpty(f"queue {self.name}: it is empty")
        return Delivery(self._runner, grant, self._interrupt)

    async def qsize(self) -> int:
        """Ask the cluster how many elements can be received now."""
        return await self._runner.run_async(self._channel.size)

    async def empty(self) -> bool:
        """Ask the cluster whether no element can be received now."""
        return await self.qsize() == 0

    async def full(self) -> bool:
        """Ask the cluster whether the queue is full. An element takes room until it is acknowledged."""
        return await self._runner.run_async(self._channel.is_full)

    async def close(self) -> None:
        """Refuse further items, for all processes and until the queue is deleted. Receivers get what is left."""
        await self._runner.run_async(self._channel.close)

    async def set_retry_policy(
        self, *, max_attempts: int = 0, dead_letter: str = "", backoff: float = 0, max_backoff: float = 0
    ) -> None:
        """Say what becomes of rejected elements, for all processes.

        An element returns after `backoff` seconds, which double with each attempt up to `max_backoff`. After
        `max_attempts` it moves to the queue `dead_letter`. 0 is no limit.
        """
        policy = shared.retry_policy(max_attempts, dead_letter, backoff, max_backoff)
        await self._runner.run_async(lambda calls: self._channel.set_retry_policy(calls, policy))


class Election:
    """Chooses one leader among many processes. `AsyncClient.election` makes one."""

    def __init__(self, runner: Runner, name: str, interrupt: bool) -> None:
        """Name the election. Use `AsyncClient.election` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._interrupt = interrupt

    def campaign(self, value: str = "", timeout: float | None = None) -> PendingHold[Leadership]:
        """Wait until this candidate leads. Others see `value`, such as an address, with at most 4 KiB.

        Await the result, or use it in `async with`. Raises NotAcquired after `timeout` seconds, or Unavailable.
        """
        return PendingHold(self._campaign(value, timeout))

    async def _campaign(self, value: str, timeout: float | None) -> Leadership:
        target = shared.election_target(self.name, value)
        grant = await self._runner.run_async(lambda calls: target.require(calls, timeout))
        return Leadership(self._runner, grant, self._interrupt)

    async def leader(self) -> Holder | None:
        """Ask the cluster who leads. Returns None if nobody does."""
        return await self._runner.run_async(lambda calls: operations.leader(calls, self.name))


class Limiter:
    """One rate limit for many processes, as a token bucket. `AsyncClient.limiter` makes one."""

    def __init__(self, runner: Runner, name: str, rate: float, burst: int) -> None:
        """Name the limiter. Use `AsyncClient.limiter` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._bucket = shared.bucket(rate, burst)

    async def __aenter__(self) -> None:
        """Wait for one token."""
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        """Do nothing, because tokens are not given back."""

    async def acquire(self, *, timeout: float | None = None, tokens: int = 1) -> bool:
        """Take tokens, at most the burst, and report whether that succeeded within `timeout` seconds.

        Raises Unavailable, OutcomeUnknown, or Refused, for example if the limiter has another rate.
        """
        count, deadline = shared.check_count("tokens", tokens), Deadline(timeout)
        return await self._runner.run_async(
            lambda calls: operations.take_tokens(calls, self.name, self._bucket, count, deadline))
