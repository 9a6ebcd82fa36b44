"""Hides prefetching from the program's own calls on a queue (rule K35)."""

from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from .keeper import Keeper

if TYPE_CHECKING:
    from .prefetch import Prefetcher

_PATIENCE = 2.0  # seconds; during an outage, the call itself reports the error


class Prefetchers:
    """The prefetchers of one client's workers."""

    def __init__(self, keeper: Keeper) -> None:
        """Start without any."""
        self.queues = WeakKeyDictionary["Prefetcher", str]()  # the name of each one's queue
        self._keeper = keeper

    async def flush(self, queue: str) -> None:
        """Wait until the cluster has the outcomes of a queue's finished jobs."""
        for each in self._of(queue):
            if each.is_reporting():
                await self._keeper.spawn(each.flush()).wait(_PATIENCE, passive=True)

    async def recall(self, queue: str) -> None:
        """Requeue a queue's jobs that have not started, and then flush."""
        for requeued in [each.give_way() for each in self._of(queue)]:
            if requeued:
                await requeued.wait(_PATIENCE, passive=True)
        await self.flush(queue)

    def held(self, queue: str) -> int:
        """Return the number of elements in this client's batches."""
        return sum(each.held() for each in self._of(queue))

    def is_busy(self, queue: str) -> bool:
        """Report whether the cluster's count of those elements may differ, or some of their jobs have not started."""
        return any(each.is_busy() for each in self._of(queue))

    def _of(self, queue: str) -> list[Prefetcher]:
        return [each for each, name in self.queues.items() if name == queue]
