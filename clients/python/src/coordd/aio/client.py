"""The client for tasks."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from .._core import arguments
from .._core.base import BaseClient
from . import _style
from .elections import Election
from .flights import Flight
from .hold import Hold
from .locks import Condition, Lock, Semaphore
from .objects import Barrier, Event, Limiter
from .queues import Queue
from .shards import Shards
from .values import Map, Once


class AsyncClient(BaseClient[Hold]):
    """A client of one cluster. Make one for the whole program; any task may use it, and so may a forked child.

    A thread of its own renews the leases, so a program that blocks does not lose them.

    Its methods make objects without asking the cluster. A name has 1 to 256 bytes and means the same object in all
    processes and languages. The argument `interrupt` overrides that of the client for one object.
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
        await _style.wait(self._runner.close(_style.current()))

    async def shutdown(self, timeout: float = 20) -> None:
        """Take no new work, wait up to `timeout` seconds until nothing is held, and close the client.

        Workers and candidates stop. Calls that acquire or receive raise ClientClosed, except inside the block of
        a hold. Unfinished elements lose no attempt. If the caller would keep running work from finishing, because it is
        inside a block or is a signal handler, this returns at once, and the client closes later.
        """
        await _style.wait(self._runner.close(_style.current(), arguments.check_seconds("timeout", timeout)))

    def lock(
        self, name: str, *, shared: bool = False, timeout: float | None = None, note: str = "",
        interrupt: bool | None = None, min_hold: float = 0, lock_delay: float = 0,
    ) -> Lock:
        """Return a lock. Holders of a `shared` lock exclude only those of an exclusive one.

        `async with` waits for `timeout` seconds, or for ever. Others see the `note` of a holder or a waiter.
        Nobody else gets the lock within `min_hold` seconds of its grant, even after a release, or within `lock_delay`
        seconds after the lease of its holder has run out.
        """
        target = arguments.locks((arguments.check_name(name),), shared, note, min_hold, lock_delay)
        return Lock(self._runner, self._holdings, target, timeout, self._interrupts(interrupt))

    def lock_all(
        self, names: Iterable[str], *, shared: bool = False, timeout: float | None = None, note: str = "",
        interrupt: bool | None = None, min_hold: float = 0, lock_delay: float = 0,
    ) -> Lock:
        """Return up to 1,024 locks as one, which takes all of them in one step and has one token. See `lock`."""
        target = arguments.locks(arguments.lock_names(names), shared, note, min_hold, lock_delay)
        return Lock(self._runner, self._holdings, target, timeout, self._interrupts(interrupt))

    def semaphore(
        self, name: str, value: int = 1, *, weight: int = 1, group: str = "", timeout: float | None = None,
        note: str = "", interrupt: bool | None = None, idle_timeout: float | None = None,
    ) -> Semaphore:
        """Return a semaphore with `value` permits. The cluster keeps the first value, and refuses other ones.

        Each acquisition of this object takes `weight` permits in one step. Waiters of different groups, such as
        tenants, take turns. `timeout` and `note` are as for `lock`.
        If its first use has an `idle_timeout`, the cluster deletes it when nobody has used it for so many seconds.
        """
        options = {"group": group, "note": note, **arguments.idle_timeout(idle_timeout)}
        target = arguments.permits(name, value, weight, options)
        return Semaphore(self._runner, self._holdings, target, timeout, self._interrupts(interrupt))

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

        `timeout` is the default of `Barrier.wait`. The cluster keeps the first number of parties, and refuses others.
        """
        return Barrier(self._runner, name, parties, action, timeout)

    def queue(self, name: str, maxsize: int = 0, *, interrupt: bool | None = None) -> Queue:
        """Return a queue for `maxsize` elements, by default 65,536. All its users must name the same size."""
        return Queue(self._runner, name, maxsize, self._interrupts(interrupt))

    def election(self, name: str, *, interrupt: bool | None = None, lock_delay: float = 0) -> Election:
        """Return an election. Nobody leads for `lock_delay` seconds after the lease of this leader has run out."""
        return Election(self._runner, name, self._interrupts(interrupt), lock_delay)

    def shards(self, name: str, n: int) -> Shards:
        """Return a set of 1 to 1,024 shards, to route requests to their owners. Its workers must have the same n."""
        return Shards(self._runner, name, n)

    def once(self, name: str, *, keep: float = 0, interrupt: bool | None = None) -> Once:
        """Return a once. The cluster keeps its value for `keep` seconds or, with 0, until it is deleted."""
        return Once(self._runner, name, keep, self._interrupts(interrupt))

    def flight(self, name: str, keep: float = 0, *, interrupt: bool | None = None) -> Flight:
        """Return a flight. Later callers get a value for `keep` seconds; with 0, only those who waited for it do."""
        return Flight(self._runner, name, keep, self._interrupts(interrupt))

    def map(self, name: str, *, idle_timeout: float | None = None) -> Map:
        """Return a map. `idle_timeout` is as for `semaphore`."""
        return Map(self._runner, name, idle_timeout)

    def limiter(self, name: str, rate: float, burst: int = 1) -> Limiter:
        """Return a limiter that gains `rate` tokens a second, up to `burst`. All its users must name the same ones."""
        return Limiter(self._runner, name, rate, burst)
