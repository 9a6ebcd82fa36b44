"""The classes for asyncio, with its names and meanings. `AsyncClient` makes them.

Every method that asks the cluster is a coroutine, also where that of asyncio is not, such as `release` and `locked`.
"""

from .client import AsyncClient
from .hold import Delivery, Hold, Leadership
from .locks import Condition, Lock, Semaphore
from .objects import Barrier, BrokenBarrierError, Election, Event, Limiter, Queue

__all__ = [
    "AsyncClient", "Barrier", "BrokenBarrierError", "Condition", "Delivery", "Election", "Event", "Hold", "Leadership",
    "Limiter", "Lock", "Queue", "Semaphore",
]
