"""Events, barriers and limiters for tasks."""

from collections.abc import Callable

from .._core import arguments, barrier, operations
from .._core.grant import Grant
from .._core.runner import Runner
from .._core.waiting import Deadline
from . import _signatures, _style
from ._style import BrokenBarrierError, run


class Event:
    """An `asyncio.Event` shared across processes. It stays set until cleared. Create one with `AsyncClient.event`."""

    def __init__(self, runner: Runner, name: str) -> None:
        """Initialize the handle. Use `AsyncClient.event` instead of calling this directly."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._once = operations.Once(f"event {self.name}", self.name)

    async def is_set(self) -> bool:
        """Return True if the event is set."""
        return await run(self._runner, self._once.is_done)

    async def set(self) -> None:
        """Set the event, and wake all its waiters."""
        await run(self._runner, lambda calls: self._once.store(calls, b""))

    async def clear(self) -> None:
        """Clear the event. With access control, this requires `admin` permission on the Once with the same name."""
        await run(self._runner, self._once.delete)

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the event is set. Returns False if `timeout` seconds pass first."""
        deadline = Deadline(timeout)
        return await run(self._runner, lambda calls: self._once.wait(calls, deadline)) is not None


class Barrier(_signatures.Barrier):
    """An `asyncio.Barrier` shared across processes. Create one with `AsyncClient.barrier`.

    If a process dies while waiting at the barrier, it is no longer counted once its lease expires. Another process can
    then take its place.
    """

    def __init__(
        self, runner: Runner, name: str, parties: int, action: Callable[[], object] | None, timeout: float | None
    ) -> None:
        """Initialize the handle. Use `AsyncClient.barrier` instead of calling this directly."""
        self.name = arguments.check_name(name, barrier.NAME_RESERVE)
        self._runner = runner
        self._parties = arguments.check_count("parties", parties)
        self._rounds = barrier.Rounds(self.name, parties)
        self._action = action
        self._timeout = timeout

    @property
    def parties(self) -> int:
        """The number of parties required to pass the barrier."""
        return self._parties

    async def wait(self, timeout: float | None = None) -> int:
        """Wait for all parties to arrive. Return an index from 0 to `parties` - 1 that is different for each party.

        Raises BrokenBarrierError if the barrier is broken or reset. The barrier breaks if the timeout expires, the
        action raises an exception, or this party loses its lease. If a party is interrupted, it stops waiting but does
        not break the barrier.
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
            raise BrokenBarrierError(f"barrier {self.name} is broken or was reset; call reset() to reuse it")
        return arrival.index

    async def reset(self) -> None:
        """Return the barrier to its empty, unbroken state. Current waiters get BrokenBarrierError."""
        await run(self._runner, self._rounds.reset)

    async def abort(self) -> None:
        """Break the barrier. It stays broken until it is reset, even if the program restarts."""
        await run(self._runner, self._rounds.abort)


class Limiter(_signatures.Limiter):
    """A token bucket rate limiter shared across processes. Create one with `AsyncClient.limiter`."""

    def __init__(self, runner: Runner, name: str, rate: float, burst: int) -> None:
        """Initialize the handle. Use `AsyncClient.limiter` instead of calling this directly."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._bucket = arguments.bucket(rate, burst)

    async def __aenter__(self) -> None:
        """Wait for one token."""
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        """Do nothing, because tokens are consumed rather than released."""

    async def _take(self, tokens: int, deadline: Deadline) -> bool:
        count = arguments.check_count("tokens", tokens)
        return await run(
            self._runner, lambda calls: operations.take_tokens(calls, self.name, self._bucket, count, deadline))
