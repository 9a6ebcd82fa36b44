"""Reports the outcomes of prefetched jobs, which share one hold in one session (rule K34).

The program's threads only append to a batch's queues. The client's thread makes the calls, one at a time (rule K4).
"""

import copy
import math
from collections import deque
from collections.abc import Iterable

from ..errors import Error, HoldLost, Refused
from . import native
from .calls import RELEASE_WAIT, Calls
from .grant import Grant
from .messages import Json
from .waiting import Flag, Stopped, Wait, sleep, within
from .watchdog import watchdog

# Seconds.
_ACK_WAIT = 0.001  # for which acknowledgements wait for each other
_CHECK_INTERVAL = 0.001  # far below the margin of a session's deadline (rule K7)

_ACK, _NACK = "channels:acknowledge", "channels:nack"
_UNUSED = {"unused": True}


class Prefetched(Grant):
    """The part of a batch's hold that belongs to one job."""

    def __init__(self, batch: Batch, index: int) -> None:
        """Start the job. This leaves out `Grant.__init__`, because the session remains that of the batch."""
        hold = batch.hold
        self.batch, self.index = batch, index
        self.what, self.session, self.request_id, self.link = hold.what, hold.session, hold.request_id, hold.link
        self.answer = {"element": batch.elements[index], "attempt": batch.attempts[index]}
        self.token = hold.token + index
        self.lost, self._unreported = Flag(), {"loss": True}
        batch.running.add(self)
        self.cancelled = hold.cancelled  # last, so that either the job sees a cancellation or the batch sees the job

    def may_start(self, now: float) -> bool:
        """Report whether the job is still held. A full check takes a system call, so the batch's jobs share it."""
        batch = self.batch
        if now > batch.checked_until or self.session.lost.is_set:
            if self.loss():
                return False
            batch.checked_until = now + _CHECK_INTERVAL
        return not self.cancelled

    def end(self) -> bool:
        """End the job for the program. The caller that gets True must report its outcome to the batch."""
        self.loss()
        return self._leave()

    def abandon(self) -> None:
        """Return the element without waiting, unless the job has ended."""
        if self.end():
            self.batch.give_back([self.index], bool(self.cancelled) or self.link.sessions.stopping.is_set)

    def acknowledge(self) -> bool:
        """Acknowledge the element without waiting. Return False instead if the job has ended or was given notice."""
        if self._loss or self.cancelled or not self._leave():
            return False
        self.finished = True
        self.batch.acknowledge(self.index)
        return True

    async def release(self, requeue: bool) -> None:
        """Return the element unless the job has ended. See `Calls.release`."""
        if self.end() and self.session.is_of_this_process():
            reported = self.batch.give_back([self.index], requeue or bool(self.cancelled))
            with native.suppress(Stopped):
                await within(reported.wait(), RELEASE_WAIT, watchdog.alarm, self.batch.ended)

    async def settle(self, path: str, fields: Json) -> None:
        """Make the change that ends the job. After Refused the element is still held."""
        self.check()
        report = self.batch.add(_Report(path, fields, [self.index], self))
        while not (report.is_set or self.batch.ended.is_set):
            await Wait(flags=(report, self.batch.ended), passive=True)
        if not report.is_set or isinstance(report.error, HoldLost):
            raise self.error()
        if report.error:
            raise copy.copy(report.error)

    def _leave(self) -> bool:
        self.ended = True
        try:
            self.batch.running.remove(self)  # only one thread can
        except KeyError:
            return False
        self.end_work()
        self.worker = None  # a task's context refers to the job, and only the collector frees a cycle
        return True


class _Report(Flag):
    """A call for some elements, which is set when it has ended. `job` is waiting for its outcome."""

    error: Error | None = None

    def __init__(self, path: str, fields: Json, indexes: Iterable[int], job: Prefetched | None = None) -> None:
        super().__init__()
        self.path, self.fields, self.indexes, self.job = path, fields, indexes, job


class Batch:
    """The elements of one prefetch. Its session is renewed until each of them has an outcome."""

    def __init__(self, calls: Calls, hold: Grant) -> None:
        """Take over the hold. Run `serve` in the client's thread next."""
        self.hold = hold
        self.elements: list[str] = hold.answer["batch"]
        self.attempts: list[int] = hold.answer["attempts"]
        self.running: set[Grant] = set()
        self.ended = Flag()
        self.checked_until = 0.0  # on the monotonic clock; until then, the lease counts as valid for new jobs
        self._calls = calls
        self._acks: deque[int] = deque()
        self._reports: deque[_Report] = deque()
        # Only the client's thread assigns these fields.
        self._added = Flag()
        self._flushed: Flag | None = None  # exists while there are calls to make
        self.open = set(range(len(self.elements)))  # the indexes without an outcome
        self._unreported = False  # the cluster may have missed an outcome
        self._has_unreported_failure = False
        # Like a block, a batch keeps its hold when the client closes, and it can still make calls.
        hold.worker, hold.finished, hold.parts = self, True, self.running
        hold.lost.listen(self._give_notice)

    def acknowledge(self, index: int) -> None:
        """Acknowledge an element soon."""
        self._acks.append(index)
        if not self._added.is_set:
            self._added.set()

    def give_back(self, indexes: list[int], unused: bool) -> Flag:
        """Return elements, with a failed attempt unless they are unused. The flag is set when the call has ended."""
        return self.add(_Report(_NACK, _UNUSED if unused else {}, indexes))

    def add(self, report: _Report) -> _Report:
        """Queue a call, and return it."""
        self._reports.append(report)
        self._added.set()
        return report

    def is_busy(self) -> bool:
        """Report whether an outcome has yet to reach the cluster."""
        return bool(self._acks or self._reports or self._flushed) and not self.ended.is_set

    async def flush(self) -> None:
        """Wait until the outcomes so far have reached the cluster, or have failed to. Use the client's thread."""
        while self.is_busy():
            await (self._flushed.wait() if self._flushed else Wait(until=0))

    async def serve(self) -> None:
        """Make the calls, and end the hold with its last element."""
        try:
            while self.open:
                self._added = Flag()
                was_idle = not (self._acks or self._reports)
                if was_idle:
                    await self._added.wait()
                self._flushed = flushed = Flag()
                if was_idle and not self._reports:
                    await sleep(_ACK_WAIT)
                await self._send(self._next_reports())
                self._flushed = None
                flushed.set()
        finally:
            self._end()

    def _next_reports(self) -> list[_Report]:
        """Return the reports for one call. Others might be waiting for returned elements, so these go first."""
        reports = [self._reports.popleft()] if self._reports else [_Report(_ACK, {}, ())]
        path, fields = reports[0].path, reports[0].fields
        while self._reports and (self._reports[0].path, self._reports[0].fields) == (path, fields):
            reports.append(self._reports.popleft())
        if path == _ACK:
            reports.append(_Report(_ACK, {}, [self._acks.popleft() for _ in range(len(self._acks))]))
        return reports

    async def _send(self, reports: list[_Report]) -> None:
        path, fields = reports[0].path, reports[0].fields
        # A job that is interrupted while it waits for its call reports its element a second time.
        indexes = self.open & set[int]().union(*(report.indexes for report in reports))
        error = await self._call(path, fields, sorted(indexes)) if indexes else None
        for report in reports:
            report.error = error
            if report.job and report.job.index not in indexes:
                report.error = report.job.error()
            elif not (report.job and isinstance(error, Refused)):
                self._close(report)
        for report in reports:
            report.set()

    async def _call(self, path: str, fields: Json, indexes: list[int]) -> Error | None:
        is_requeue = fields is _UNUSED
        fields = {**fields, "delivery": self.hold.request_id, "indexes": indexes}
        call = self._calls.change_hold(self.hold, path, fields, outlasts_outage=is_requeue)
        try:
            await within(call, self._calls.sessions.requeue_wait() if is_requeue else math.inf)
        except Stopped:
            return Error("the cluster did not respond")
        except Error as error:
            return error
        return None

    def _close(self, report: _Report) -> None:
        """Note that a report's elements have their outcome, whether the cluster knows it or not."""
        if report.job:
            report.job.end()  # before the session is reused or dropped, which would look like a loss
        if report.error and (indexes := self.open.intersection(report.indexes)):
            self._unreported = True
            self._has_unreported_failure |= report.path == _NACK and report.fields is not _UNUSED
            if report.path == _ACK and not report.job:
                cause = str(report.error).removeprefix(f"{self.hold.what}: ")
                self.hold.link.log.report("failed", object=self.hold.what, reason=(
                    f"could not acknowledge {len(indexes)} finished job(s), which may run again: {cause}"))
        self.open.difference_update(report.indexes)

    def _end(self) -> None:
        hold = self.hold
        if self.open or self._unreported:
            # Without `unused`, the cluster delivers the elements one by one, so that the next failure counts.
            hold.session.unused = "" if self.open or self._has_unreported_failure else hold.request_id
            hold.abandon()
        else:
            self._calls.finish(hold)
        hold.worker = None
        hold.lost.forget(self._give_notice)
        self.ended.set()
        if self._flushed:
            self._flushed.set()

    def _give_notice(self) -> None:
        for job in list(self.running):
            if self.hold.cancelled:
                job.cancel(self.hold.cancelled)
            job.loss()
