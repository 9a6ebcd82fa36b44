"""Elections for tasks."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar

from .._core import arguments, operations
from .._core.loops import Candidate, StopEvent
from .._core.runner import Runner
from .._core.watch import LeaderWatch
from ..holder import Holder
from . import _signatures, _style
from ._style import run
from .hold import Leadership

T = TypeVar("T")


class Election(_signatures.Election):
    """Chooses one leader among many processes. `AsyncClient.election` makes one."""

    def __init__(self, runner: Runner, name: str, interrupt: bool, lock_delay: float) -> None:
        """Name the election. Use `AsyncClient.election` instead."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._interrupt = interrupt
        self._options = arguments.durations(lock_delay=lock_delay)

    async def run(
        self, function: Callable[[Leadership], Awaitable[T]], value: str = "", *, stop: StopEvent | None = None,
        grace: float = 0,
    ) -> T | None:
        """Campaign, and call the function as the leader. After a loss, campaign again, also through an outage.

        If the function ends while it leads, this resigns and passes its result or its exception on.
        When the event `stop` is set or the client shuts down, the function has `grace` seconds. Then it ends as
        after a loss, and this returns None. Raises Refused or ClientClosed.
        """
        _style.check_function(function)
        target = arguments.candidate(self.name, value, self._options)
        candidate = Candidate(self._runner, stop, grace, target)
        with candidate:
            while grant := await run(self._runner, candidate.next, target):
                try:
                    async with Leadership(self._runner, grant, self._interrupt, function=function) as leadership:
                        with candidate.cancelling(grant):
                            result: T = await _style.call_program(function, leadership)
                    return result
                except Exception:
                    if not grant.loss():
                        raise
        return None

    async def leader(self) -> Holder | None:
        """Ask the cluster who leads. Returns None if nobody does."""
        return await run(self._runner, lambda calls: operations.leader(calls, self.name))

    async def observe(self) -> AsyncIterator[Holder | None]:
        """Yield the present leader, and then each new leader or value. None means that nobody leads.

        It goes on through outages. A loop that falls far behind skips to the present state.
        Raises Refused or ClientClosed.
        """
        with contextlib.closing(LeaderWatch(self.name)) as watch:
            while True:
                for leader in await run(self._runner, watch.next):
                    yield leader

    async def _campaign(self, value: str, timeout: float | None) -> Leadership:
        target = arguments.candidate(self.name, value, self._options)
        grant = await run(self._runner, lambda calls: target.require(calls, timeout), target)
        return Leadership(self._runner, grant, self._interrupt)
