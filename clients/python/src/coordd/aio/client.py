"""The client for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from .._core.shared import BaseClient, lock_target, semaphore_target
from .hold import Hold
from .locks import Condition, Lock, Semaphore
from .objects import Barrier, Election, Event, Limiter, Queue


class AsyncClient(BaseClient[Hold]):
    """A client of one cluster. Make one for the whole program; any task in any event loop may use it.

    A thread of its own renews the leases, so a blocked event loop does not lose them.

    Its methods make objects without asking the cluster. A name has 1 to 256 bytes and means the same object in all
    processes and languages. With `interrupt=False`, the loss of a hold does not cancel its task.
    """

    async def __aenter__(self) -> AsyncClient:
        """Return the client."""
        return self

    async def __aexit__(self, *_: object) -> None:
        """Close the client."""
        await self.close()

    async def close(self) -> None:
        """End all holds as lost, and all waiting calls with ClientClosed. This also happens at exit.

        Others get a hold at once or, if an `async with` block runs under it, when the block or the lease has ended.
        The call waits up to 2 s for the blocks of other tasks.
        """
        await asyncio.to_thread(self._runner.close, asyncio.current_task())

    def lock(
        self, name: str, *, shared: bool = False, timeout: float | None = None, note: str = "", interrupt: bool = True
    ) -> Lock:
        """Return a lock. Holders of a `shared` lock exclude only those of an exclusive one.

        `async with` waits for `timeout` seconds, or for ever. Others see the `note` of a holder or a waiter.
        """
        return Lock(self._runner, self._holdings, lock_target(name, shared, note), timeout, interrupt)

    def semaphore(
        self, name: str, value: int = 1, *, group: str = "", timeout: float | None = None, note: str = "",
        interrupt: bool = True, idle_timeout: float | None = None,
    ) -> Semaphore:
        """Return a semaphore with `value` permits. The cluster keeps the first value, and refuses other ones.

        Waiters of different groups, such as tenants, take turns. `timeout` and `note` are as for `lock`.
        If its first use has an `idle_timeout`, the cluster deletes it when nobody has used it for so many seconds.
        """
        target = semaphore_target(name, value, group, note, idle_timeout)
        return Semaphore(self._runner, self._holdings, target, timeout, interrupt)

    def condition(self, name: str, lock: Lock | None = None) -> Condition:
        """Return a condition. Its default lock has the same name."""
        return Condition(self._runner, name, self.lock(name) if lock is None else lock)

    def event(self, name: str) -> Event:
        """Return an event."""
        return Event(self._runner, name)

    def barrier(
        self, name: str, parties: int, action: Callable[[], object] | None = None, timeout: float | None = None
    ) -> Barrier:
        """Return a barrier, whose name has at most 231 bytes. The last party to arrive runs its `action`.

        The action may be a coroutine function. `timeout` is the default of `Barrier.wait`. The cluster keeps the first
        number of parties, and refuses others.
        """
        return Barrier(self._runner, name, parties, action, timeout)

    def queue(self, name: str, maxsize: int = 0, *, interrupt: bool = True) -> Queue:
        """Return a queue for `maxsize` elements, by default 65,536. All its users must name the same size."""
        return Queue(self._runner, name, maxsize, interrupt)

    def election(self, name: str, *, interrupt: bool = True) -> Election:
        """Return an election."""
        return Election(self._runner, name, interrupt)

    def limiter(self, name: str, rate: float, burst: int = 1) -> Limiter:
        """Return a limiter that gains `rate` tokens a second, up to `burst`. All its users must name the same ones."""
        return Limiter(self._runner, name, rate, burst)
