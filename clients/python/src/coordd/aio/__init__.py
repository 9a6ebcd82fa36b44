"""The classes for asyncio, with its names and meanings. `AsyncClient` makes them.

Every method that asks the cluster is a coroutine, also where that of asyncio is not, such as `release` and `locked`.
Actions, predicates and the functions of workers, leaders, onces and flights may be coroutine functions. To interrupt
a task means to cancel it.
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
