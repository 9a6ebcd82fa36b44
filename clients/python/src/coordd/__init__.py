"""Distributed locks, semaphores, queues, leader election and other coordination primitives.

`Client` follows the `threading` API, and `AsyncClient` follows the `asyncio` API:

    with coordd.Client() as client, client.lock("orders/42") as hold:
        print("my fencing token is", hold.token)

The asyncio classes are in `coordd.aio`. Use `coordd.fence` to make a database reject stale writes.
"""

from importlib import metadata as _metadata

from ._core.maps import Change
from .aio import AsyncClient
from .errors import (
    ClientClosed,
    Deadlock,
    Error,
    FlightError,
    HoldLost,
    NotAcquired,
    OutcomeUnknown,
    QueueClosed,
    ReentrantUse,
    Refused,
    StaleToken,
    Unavailable,
)
from .holder import Holder, Waiter
from .progress import SendProgress, send_progress
from .sync.client import Client
from .sync.elections import Election
from .sync.flights import Flight
from .sync.hold import Delivery, Hold, Leadership
from .sync.locks import Condition, Lock, Semaphore
from .sync.objects import Barrier, Event, Limiter
from .sync.queues import Queue
from .sync.shards import Shards
from .sync.values import Map, Once

try:
    __version__ = _metadata.version("coordd")
except _metadata.PackageNotFoundError:  # the package runs from its sources
    __version__ = "0.5.1.dev0"

__all__ = [
    "AsyncClient", "Barrier", "Change", "Client", "ClientClosed", "Condition", "Deadlock", "Delivery", "Election",
    "Error", "Event", "Flight", "FlightError", "Hold", "HoldLost", "Holder", "Leadership", "Limiter", "Lock", "Map",
    "NotAcquired", "Once", "OutcomeUnknown", "Queue", "QueueClosed", "ReentrantUse", "Refused", "Semaphore",
    "SendProgress", "Shards", "StaleToken", "Unavailable", "Waiter", "send_progress",
]
