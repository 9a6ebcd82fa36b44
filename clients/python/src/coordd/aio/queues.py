"""Queues, and their workers, for tasks."""

from __future__ import annotations

import warnings
import weakref
from collections.abc import AsyncIterator, Callable

from .._core import arguments
from .._core.grant import Grant
from .._core.loops import StopEvent, Worker
from .._core.runner import Runner
from .._core.spans import Subject
from .._core.waiting import Deadline
from ..errors import HoldLost, QueueClosed
from . import _signatures, _style
from ._style import run
from .hold import Delivery

_MAX_CONCURRENCY = 8_192  # each job has a session
_FIRST_DROP_DELAY = 10.0  # seconds; it doubles with each attempt, up to about three hours


class Queue(_signatures.Queue):
    """An `asyncio.Queue` for many processes, whose JSON elements are acknowledged. `AsyncClient.queue` makes one."""

    def __init__(self, runner: Runner, name: str, maxsize: int, interrupt: bool) -> None:
        """Name the queue. Use `AsyncClient.queue` instead."""
        self._channel = arguments.channel(name, maxsize)
        self._runner = runner
        self._interrupt = interrupt
        self.name = name
        self.maxsize = self._channel.capacity

    async def __aiter__(self) -> AsyncIterator[Delivery]:
        """Yield deliveries until the queue is closed and empty. Put each of them into an `async with` block.

        One that the program drops without ending it is reported, and given back after a backoff. `work` is simpler.
        """
        while True:
            try:
                delivery = await self._get(None)
            except QueueClosed:
                return
            weakref.finalize(delivery, self._give_back_dropped, delivery._grant).atexit = False
            yield delivery
            del delivery

    async def work(
        self, function: Callable[[Delivery], object], concurrency: int = 1, *, stop: StopEvent | None = None,
        grace: float = 20,
    ) -> None:
        """Call the function for each element, in `concurrency` tasks, until the queue is closed and empty.

        An element is acknowledged if the function returns. An exception is logged, and counts as a failed attempt.
        The worker goes on after losses and outages, and slows down while it only fails.

        When the event `stop` is set, the client shuts down or this call is interrupted, the worker takes no new
        element. Running jobs have `grace` seconds. Then they end as after a loss, and lose no attempt.
        Raises Refused, for example without the right to receive, or ClientClosed.
        """
        arguments.check_count("concurrency", concurrency, _MAX_CONCURRENCY)
        _style.check_function(function)
        worker = Worker(self._runner, stop, grace, self._channel)
        with worker:
            await _style.side_by_side(lambda: self._serve(worker, function), concurrency, worker.stop)

    async def put_nowait(self, item: object) -> None:
        """Add an item if there is room now; see `put`."""
        await self._put(item, 0, Deadline(0))

    async def qsize(self) -> int:
        """Ask the cluster how many elements can be received now."""
        return await run(self._runner, self._channel.size)

    async def empty(self) -> bool:
        """Ask the cluster whether no element can be received now."""
        return await self.qsize() == 0

    async def full(self) -> bool:
        """Ask the cluster whether the queue is full. An element takes room until it is acknowledged."""
        return await run(self._runner, self._channel.is_full)

    async def close(self) -> None:
        """Refuse further items, for all processes and until the queue is deleted. Receivers get what is left."""
        await run(self._runner, self._channel.close)

    async def set_retry_policy(
        self, *, max_attempts: int = 0, dead_letter: str = "", backoff: float = 0, max_backoff: float = 0
    ) -> None:
        """Say what becomes of rejected elements, for all processes.

        An element returns after `backoff` seconds, which double with each attempt up to `max_backoff`. After
        `max_attempts` it moves to the queue `dead_letter`. 0 is no limit.
        """
        policy = arguments.retry_policy(max_attempts, dead_letter, backoff, max_backoff)
        await run(self._runner, lambda calls: self._channel.set_retry_policy(calls, policy))

    async def _put(self, item: object, delay: float, deadline: Deadline) -> None:
        element, subject = arguments.element(item), Subject("chan", self.name, "send")
        arguments.check_seconds("delay", delay)
        if not await run(self._runner, lambda calls: self._channel.put(calls, element, delay, deadline), subject):
            raise _style.Full(f"queue {self.name}: it is full")

    async def _get(self, timeout: float | None) -> Delivery:
        deadline, subject = Deadline(timeout), Subject("chan", self.name, "receive")
        grant = await run(self._runner, lambda calls: self._channel.get(calls, deadline), subject)
        if grant is None:
            raise _style.Empty(f"queue {self.name}: it is empty")
        return Delivery(self._runner, grant, self._interrupt)

    def _give_back_dropped(self, grant: Grant) -> None:
        if not grant.ended and not grant.loss():
            delay = _FIRST_DROP_DELAY * 2 ** min(int(grant.answer.get("attempt", 1)) - 1, 10)
            self._runner.abandon_later(grant, delay)
            mistake = (f"{grant.what}: a job was dropped without an acknowledgement, and will run again in "
                       f"{delay:g} s; handle it in `async with job:`, or use Queue.work")
            grant.watchdog.log.report("error", reason=mistake)  # Python shows the warning only once
            warnings.warn(mistake, RuntimeWarning, stacklevel=3)

    async def _serve(self, worker: Worker, function: Callable[[Delivery], object]) -> None:
        while grant := await run(self._runner, worker.next):
            job = Delivery(self._runner, grant, self._interrupt, function=function)
            job._worker = worker
            try:
                async with job:
                    with worker.cancelling(grant):
                        await _style.run_job(function, job)
            except Exception as error:
                if not (job.lost and isinstance(error, HoldLost)):
                    worker.report(job.attempt, error)
