"""Sends the items of an iterable in batches (rule K27).

The caller reads and encodes the items, and appends them to a bounded buffer. The client's thread sends from the front
of that buffer, so an item is sent even while the iterator blocks.
"""

from itertools import accumulate, islice

from ..errors import Error, OutcomeUnknown
from ..progress import SendProgress
from .calls import Calls
from .messages import encode
from .operations import MAX_BATCH, MAX_BATCH_SIZE, Channel
from .runner import Runner
from .spans import Spans, Subject
from .waiting import Deadline, Flag, Job, Stopped

_TIME_SLICE = 0.01  # seconds after which the caller checks for a cancellation or a lost hold


class Sender:
    """One bulk send. To wait for the other side, each side replaces its flag and then checks the buffer again."""

    _job: Job[bool]

    def __init__(self, channel: Channel, delay: float, timeout: float | None) -> None:
        """Prepare a bulk send. The delay and the timeout apply to each element."""
        self._channel, self._delay, self._timeout = channel, delay, timeout
        self._buffer: list[str] = []  # includes the elements in flight
        # Only the caller assigns these fields.
        self._size_added = 0
        self._finished = False
        self._removed, self._stop = Flag(), Flag()
        self._time_slice = Deadline(0)
        self._spans: Spans | None = None
        # Only the client's thread assigns these fields.
        self._size_removed = 0
        self._added = Flag()
        self._progress = SendProgress(0, 0)

    def start(self, runner: Runner) -> Flag:
        """Start the background job, and return the flag that is set if it fails. Always call `stop` afterwards."""
        self._job, self._spans = runner.start(self._run, Subject("chan", self._channel.name, "send"), self._stop)
        failed, outer = Flag(), runner.enclosing()

        def end() -> None:
            self._removed.set()
            if not any(grant.loss() for grant in outer):  # the flag cancels a task, which a loss must not do
                failed.set()

        self._job.done.listen(end)
        return failed

    def must_pause(self) -> bool:
        """Report whether the caller must run `await_room` before it adds an element."""
        return self._is_full() or self._job.done.is_set or self._time_slice.left() <= 0

    async def await_room(self, _: Calls) -> bool:
        """Wait until the buffer has room. Return False if sending has failed."""
        while True:
            self._removed = Flag()
            if self._job.done.is_set or not self._is_full():
                self._time_slice = Deadline(_TIME_SLICE)
                return not self._job.done.is_set
            self._added.set()
            await self._removed.wait()

    def add(self, element: bytes, flush: bool) -> None:
        """Add an element. Unless `flush` is set, it may wait until the buffer is full or the input has ended."""
        text = encode(element)
        self._size_added += len(text)
        self._buffer.append(text)
        if flush and not self._added.is_set:
            self._added.set()

    async def finish(self, _: Calls) -> bool:
        """Wait until all elements are sent. Return False if the queue has stayed full."""
        self._finished = True
        self._added.set()
        await self._job.done.wait()
        return self._job.result()

    def stop(self, error: BaseException | None = None) -> SendProgress:
        """Abandon the request in flight, if any, and return the final counts."""
        self._stop.set()
        if self._spans:
            self._spans.end(error)
        return self._progress

    def _is_full(self) -> bool:
        return len(self._buffer) >= 2 * MAX_BATCH or self._size_added - self._size_removed >= 2 * MAX_BATCH_SIZE

    async def _run(self, calls: Calls) -> bool:
        limit, blocked = MAX_BATCH, False
        await self._added.wait()
        while batch := await self._next_batch(1 if blocked else limit):
            sent = await self._send(calls, batch)
            blocked = sent < len(batch)
            if len(batch) > 1:  # the cluster also logs the elements that do not fit
                limit = min(max(2 * sent, 2 if blocked else limit), MAX_BATCH)
            elif blocked:
                return False
            self._size_removed += sum(map(len, batch[:sent]))
            del self._buffer[:sent]
            self._removed.set()
        return True

    async def _next_batch(self, limit: int) -> list[str]:
        """Wait for elements. Return an empty list at the end of the input."""
        while True:
            self._added = Flag()
            if self._finished or self._buffer:
                batch = list(islice(self._buffer, limit))
                return [text for text, size in zip(batch, accumulate(map(len, batch))) if size <= MAX_BATCH_SIZE]
            await self._added.wait()

    async def _send(self, calls: Calls, batch: list[str]) -> int:
        before = self._progress.sent

        def mark_in_flight(*_: object) -> None:
            # `stop` uses the opposite order, so it either counts this request or prevents it.
            self._progress = SendProgress(before, len(batch))
            if self._stop.is_set:
                raise Stopped

        try:
            sent = await self._channel.send(calls, batch, self._delay, Deadline(self._timeout), mark_in_flight)
        except Error as error:
            if not isinstance(error, OutcomeUnknown):
                self._progress = SendProgress(before, 0)
            raise
        self._progress = SendProgress(before + sent, 0)
        return sent
