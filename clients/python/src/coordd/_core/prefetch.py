"""Decides when a worker prefetches jobs and how many, and returns those that it does not start in time (rule K34)."""

import contextlib
import math
from collections import deque
from functools import partial
from itertools import repeat

from ..errors import Error, Refused
from . import native
from .backoff import Backoff
from .batches import Batch, Prefetched
from .calls import Calls, Link
from .messages import Json
from .operations import MAX_BATCH, Channel
from .waiting import Deadline, Flag, Stopped, Wait, within

_MIN_BACKLOG = 8
_FIRST_WINDOW = 16
_MIN_WINDOW_SIZE, _MAX_WINDOW_SIZE = (512 << 10) // 3, (4 << 20) // 3  # characters of base64
_SAMPLE_WEIGHT = 1 / 8

# Seconds.
_WINDOW = 0.01  # of work per unit of concurrency
_LONGEST_SAMPLE = 0.02  # so that one stall does not turn prefetching off
_MAX_WAIT = 0.04  # of a job that has not started
_MAX_TRANSFER = 0.25  # of a window above the minimum size
_SUSPENSION = 60.0


class _Run:
    """A series of prefetches between two ordinary receives."""

    def __init__(self) -> None:
        self.ready: deque[tuple[Batch, int]] = deque()  # the jobs that have not started
        self.recalled = Flag()  # no more of them may start
        self.done = Flag()  # each job has started or was requeued
        self.arrived = Flag()  # set by each batch, and replaced by the receiver that waits for one
        self.low_mark, self.low = 0, Flag()  # the flag is set when at most that many jobs are ready
        self.timers: list[Flag] = []  # one per recent batch, which is set when it has no ready jobs


class Prefetcher:
    """Prefetches for one worker. The client's thread fetches and requeues, because a job may block all others."""

    def __init__(self, link: Link, stop: Flag, backoff: Backoff, concurrency: int) -> None:
        """Start without jobs."""
        self._link, self._stop, self._backoff, self._concurrency = link, stop, backoff, concurrency
        self._average: float | None = None  # the duration of a job; a race between threads loses only a sample
        self._offer: Channel | None = None  # if its last delivery has reported a backlog
        self._offered_size = 0  # of that delivery's element
        self._suspension = Deadline(0)
        self._run: _Run | None = None
        self._batches: set[Batch] = set()
        stop.listen(self.recall)

    def offer(self, channel: Channel, delivery: Json) -> None:
        """Record the backlog of an ordinary delivery."""
        self._offered_size = len(delivery.get("element", ""))
        self._offer = channel if int(delivery.get("backlog", 0)) >= _MIN_BACKLOG else None

    def record(self, seconds: float) -> None:
        """Record the duration of a job."""
        sample, average = seconds if seconds < _LONGEST_SAMPLE else _LONGEST_SAMPLE, self._average
        self._average = sample if average is None else average + _SAMPLE_WEIGHT * (sample - average)

    def take(self) -> Prefetched | None:
        """Return the next job if one is ready. The caller must start it without waiting for anything."""
        if not (run := self._run) or run.recalled.is_set:
            return None
        try:
            batch, index = run.ready.popleft()
        except IndexError:
            return None
        if not run.low.is_set and len(run.ready) <= run.low_mark:
            run.low.set()
        return Prefetched(batch, index)

    async def next(self) -> Prefetched | None:
        """Wait for a job, or return None once an ordinary receive is in order. Only one caller may do so at a time.

        The waits are passive, so that no job is taken for a task whose event loop is blocked.
        """
        if not self._run and (channel := self._offer) and self._is_worthwhile():
            self._offer, self._run = None, _Run()
            self._link.keeper.spawn(self._prefetch(self._run, channel)).listen(self._run.done.set)
        while run := self._run:
            run.arrived = Flag()
            if job := self.take():
                return job
            if run.done.is_set:
                self._run = None
            else:
                await Wait(flags=(run.arrived, run.done), passive=True)
        return None

    def recall(self) -> Flag | None:
        """Requeue the jobs that have not started. If there may be any, return the flag that is set afterwards."""
        self._offer = None
        if not (run := self._run):
            return None
        run.recalled.set()
        return run.done

    def give_way(self) -> Flag | None:
        """Like `recall`, but then continue as after a slow job, in case each job makes such a call."""
        self._average = _LONGEST_SAMPLE
        return self.recall()

    def suspend(self) -> None:
        """Leave the quotas to the jobs for a while, because each batch needs a session."""
        self._suspension = Deadline(_SUSPENSION)

    def is_busy(self) -> bool:
        """Report whether the client has yet to acknowledge or requeue a job that is not running."""
        return bool((run := self._run) and not run.done.is_set) or self.is_reporting()

    def is_reporting(self) -> bool:
        """Report whether an outcome has yet to reach the cluster."""
        return any(batch.is_busy() for batch in list(self._batches))

    def held(self) -> int:
        """Return the number of elements whose outcome the cluster has not confirmed."""
        return sum(len(batch.open) for batch in list(self._batches))

    async def flush(self) -> None:
        """Wait until the outcomes so far have reached the cluster. Use the client's thread."""
        for batch in list(self._batches):
            await batch.flush()

    def _is_worthwhile(self) -> bool:
        is_short = self._average is not None and self._average < _WINDOW
        return is_short and not (self._backoff.interval or self._stop.is_set) and self._suspension.left() <= 0

    async def _prefetch(self, run: _Run, channel: Channel) -> None:
        limit = min(max(_FIRST_WINDOW, self._concurrency), _fitting(1, self._offered_size, _MAX_TRANSFER))
        while self._is_worthwhile() and not run.recalled.is_set:
            window = int(min(limit, MAX_BATCH, _WINDOW * self._concurrency / (self._average or 1e-9)))
            asked = native.monotonic()
            batch = await self._fetch(run, channel, max(window - len(run.ready), 1))
            if not batch or not batch.hold.answer.get("backlog"):
                break
            fitting = _fitting(len(batch.elements), sum(map(len, batch.elements)), native.monotonic() - asked)
            limit = min(2 * limit, MAX_BATCH, fitting)
            await _await_low(run, min(window, limit) // 2)
        await _await_low(run, 0)
        if run.recalled.is_set:
            for timer in run.timers:
                await timer.wait()

    async def _fetch(self, run: _Run, channel: Channel, count: int) -> Batch | None:
        calls, keeper = Calls(self._link), self._link.keeper
        try:
            hold = await within(channel.prefetch(calls, count), math.inf, self._stop)
        except (Error, Stopped) as error:  # the next ordinary receive reports an error that lasts
            if isinstance(error, Refused) and error.reason == "LIMIT":
                self.suspend()
            return None
        if not hold:
            return None
        self._batches.add(batch := Batch(calls, hold))
        batch.ended.listen(partial(self._batches.discard, batch))
        hold.lost.listen(run.recalled.set)
        run.ready.extend(zip(repeat(batch), range(len(batch.elements))))
        run.timers = [timer for timer in run.timers if not timer.is_set]
        run.timers.append(keeper.spawn(_requeue_in_time(run, batch)))
        keeper.spawn(batch.serve())
        run.arrived.set()
        return batch


def _fitting(count: int, size: int, seconds: float) -> int:
    """Return how many jobs may be in transit, given the count, total size and transfer time of the latest ones."""
    budget = min(max(size * _MAX_TRANSFER / (seconds or 1e-9), _MIN_WINDOW_SIZE), _MAX_WINDOW_SIZE)
    return int(budget) * count // (size + 1)


async def _await_low(run: _Run, mark: int) -> None:
    run.low_mark = mark
    run.low = Flag()
    while len(run.ready) > mark and not run.recalled.is_set:
        await Wait(flags=(run.low, run.recalled))
        run.low = Flag()


async def _requeue_in_time(run: _Run, batch: Batch) -> None:
    """Requeue all ready jobs if they are recalled, or if one of this batch waits for too long."""
    with contextlib.suppress(Stopped):
        await within(run.recalled.wait(_MAX_WAIT), math.inf, batch.ended)
    if not batch.ended.is_set and any(each is batch for each, _ in run.ready.copy()):
        run.recalled.set()
    unstarted: dict[Batch, list[int]] = {}
    with contextlib.suppress(IndexError):
        while run.recalled.is_set:
            owner, index = run.ready.popleft()
            unstarted.setdefault(owner, []).append(index)
    for requeued in [owner.give_back(indexes, unused=True) for owner, indexes in unstarted.items()]:
        await requeued.wait()
