"""Events, barriers and limiters for tasks."""

from __future__ import annotations

from collections.abc import Callable

from .._core import arguments, barrier, operations
from .._core.grant import Grant
from .._core.runner import Runner
from .._core.waiting import Deadline
from . import _signatures, _style
from ._style import BrokenBarrierError, run


class Event:
    """An `asyncio.Event` for many processes. `AsyncClient.event` makes one. It stays set until it is cleared."""

    def __init__(self, runner: Runner, name: str) -> None:
        """Name the event. Use `AsyncClient.event` instead."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._once = operations.Once(f"event {name}", name)

    async def is_set(self) -> bool:
        """Ask the cluster whether the event is set."""
        return await run(self._runner, self._once.is_done)

    async def set(self) -> None:
        """Set the event, and wake all its waiters."""
        await run(self._runner, lambda calls: self._once.store(calls, b""))

    async def clear(self) -> None:
        """Clear the event. If the cluster checks rights, this needs `admin` on the once with the event's name."""
        await run(self._runner, self._once.delete)

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the event is set. Returns False if `timeout` seconds pass first."""
        deadline = Deadline(timeout)
        return await run(self._runner, lambda calls: self._once.wait(calls, deadline)) is not None


class Barrier(_signatures.Barrier):
    """An `asyncio.Barrier` for many processes. `AsyncClient.barrier` makes one.

    A party whose process dies stops counting at the end of its lease, so that another one can take its place.
    """

    def __init__(
        self, runner: Runner, name: str, parties: int, action: Callable[[], object] | None, timeout: float | None
    ) -> None:
        """Name the barrier. Use `AsyncClient.barrier` instead."""
        self.name = arguments.check_name(name, barrier.NAME_RESERVE)
        self._runner = runner
        self._parties = arguments.check_count("parties", parties)
        self._rounds = barrier.Rounds(name, parties)
        self._action = action
        self._timeout = timeout

    @property
    def parties(self) -> int:
        """How many parties must arrive."""
        return self._parties

    async def wait(self, timeout: float | None = None) -> int:
        """Wait for all parties, and return a number below `parties` that no other party of this round gets.

        Raises BrokenBarrierError if the barrier is broken or reset. It breaks if `timeout` seconds pass,
        if the action raises an exception, or if this party loses its lease. An interrupted party just leaves.
        """
        deadline, task = Deadline(self._timeout if timeout is None else timeout), _style.current()
        arrival = await run(self._runner, lambda calls: self._rounds.arrive(calls, deadline, task))
        succeeded = False
        try:
            if self._action and isinstance(arrival.result, Grant):
                await _style.call_program(self._action)
            succeeded = True
        finally:
            passed = await run(
                self._runner, lambda calls: self._rounds.leave(calls, arrival, succeeded), to_the_end=True)
        if not passed:
            raise BrokenBarrierError(f"barrier {self.name}: it is broken, or was reset; reset() repairs it")
        return arrival.index

    async def reset(self) -> None:
        """Empty the barrier and repair it. Its waiters get BrokenBarrierError."""
        await run(self._runner, self._rounds.reset)

    async def abort(self) -> None:
        """Break the barrier until somebody resets it, also for later runs of the program."""
        await run(self._runner, self._rounds.abort)


class Limiter(_signatures.Limiter):
    """One rate limit for many processes, as a token bucket. `AsyncClient.limiter` makes one."""

    def __init__(self, runner: Runner, name: str, rate: float, burst: int) -> None:
        """Name the limiter. Use `AsyncClient.limiter` instead."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._bucket = arguments.bucket(rate, burst)

    async def __aenter__(self) -> None:
        """Wait for one token."""
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        """Do nothing, because tokens are not given back."""

    async def _take(self, tokens: int, deadline: Deadline) -> bool:
        count = arguments.check_count("tokens", tokens)
        return await run(
            self._runner, lambda calls: operations.take_tokens(calls, self.name, self._bucket, count, deadline))
