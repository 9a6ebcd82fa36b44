"""Distributed versions of the asyncio synchronization primitives. Create them with `AsyncClient`.

Every method that contacts the cluster is a coroutine, including those that are synchronous in asyncio, such as
`release` and `locked`. Barrier actions, predicates and the functions passed to `work`, `run` and `do` may be
coroutine functions. In this package, interrupting a call means cancelling its task.
"""

from ._style import BrokenBarrierError
from .client import AsyncClient
from .elections import Election
from .flights import Flight
from .hold import Delivery, Hold, Leadership
from .locks import Condition, Lock, Semaphore
from .objects import Barrier, Event, Limiter
from .queues import Queue
from .shards import Shards
from .values import Map, Once

__all__ = [
    "AsyncClient", "Barrier", "BrokenBarrierError", "Condition", "Delivery", "Election", "Event", "Flight", "Hold",
    "Leadership", "Limiter", "Lock", "Map", "Once", "Queue", "Semaphore", "Shards",
]
