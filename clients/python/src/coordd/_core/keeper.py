"""The client's own thread."""

import contextlib
import heapq
import itertools
import math
import socket
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from . import native
from .events import Log
from .waiting import Flag, Job, Stopped, Wait


class Keeper:
    """Runs jobs side by side in one thread: renewals, closes of sessions, and calls that their callers hand over.

    It is no loop of asyncio, because gevent and other libraries patch the parts of that.
    """

    def __init__(self, log: Log) -> None:
        """Start the thread."""
        self.failed = Flag()  # no more leases will be renewed
        self.ended = Flag()
        self._log = log
        self._stopping = False
        self._asleep = False
        self._ready: deque[Job[Any]] = deque()
        self._bell, self._ear = (native.new_socket(fileno=end.detach()) for end in socket.socketpair())
        # Only the thread uses the other fields.
        self._poll = native.new_poll()
        self._waits: dict[Job[Any], tuple[Wait, Callable[[], None]]] = {}
        self._sockets: dict[int, Job[Any]] = {}
        self._timers: list[tuple[float, int, Job[Any]]] = []  # a heap, also with times of waits that have ended
        self._numbers = itertools.count()
        native.start_thread(self._run)

    def advance(self, job: Job[Any]) -> None:
        """Let the thread run a job, which nobody else may advance from now on. After `stop`, it closes the job."""
        self._ready.append(job)
        if self.ended.is_set:
            self._close_ready()
        elif self._asleep:
            with native.suppress(OSError):  # the thread has enough to read, or has ended
                self._bell.send(b"!")

    def spawn(self, work: Coroutine[Any, Any, None], *stops: Flag) -> Flag:
        """Run work in the background, and log its error. The returned flag is set at its end."""
        job = Job(work, *stops)
        self.adopt(job)
        return job.done

    def adopt(self, job: Job[Any]) -> None:
        """Run a job whose result nobody awaits, and log its error."""
        def report() -> None:
            job.done.forget(report)
            try:
                job.result()
            except Stopped:
                pass
            except Exception as error:
                self._log.report("error", error, reason="a background task in the coordd client failed")

        job.done.listen(report)
        self.advance(job)

    def stop(self) -> None:
        """End the thread. Only its jobs may call this."""
        self._stopping = True

    def _run(self) -> None:
        batch: dict[Job[Any], None] = {}
        try:
            self._poll.register(self._ear.fileno(), native.READ)
            while not self._stopping:
                self._sleep()
                batch = dict.fromkeys([self._ready.popleft() for _ in range(len(self._ready))])
                for job in batch:
                    self._end_wait(job)
                    if not job.done.is_set and (wait := job.step()):
                        self._begin_wait(job, wait)
        except BaseException as error:
            self._log.report("error", error, reason="the coordd background thread failed; closing the client")
            self.failed.set()
        finally:
            for wait, wake in self._waits.values():
                wait.forget(wake)
            for job in {*batch, *self._waits}:
                job.close()
            self._waits.clear()
            self._bell.close()
            self._ear.close()
            self.ended.set()
            self._close_ready()

    def _sleep(self) -> None:
        self._asleep = True  # before the look at _ready, so that a later job rings the bell
        seconds = 0 if self._ready else Wait(until=self._timers[0][0] if self._timers else math.inf).seconds()
        events = self._poll.poll(1000 * seconds)
        self._asleep = False
        for fileno, _ in events:
            if fileno in self._sockets:
                self._ready.append(self._sockets[fileno])
            else:
                self._ear.recv(1 << 16)
        while self._timers and self._timers[0][0] <= native.monotonic():
            self._ready.append(heapq.heappop(self._timers)[2])
        if len(self._timers) > 2 * len(self._waits):
            self._timers = sorted((wait.until, next(self._numbers), job) for job, (wait, _) in self._waits.items())

    def _begin_wait(self, job: Job[Any], wait: Wait) -> None:
        wake = partial(self.advance, job)
        self._waits[job] = wait, wake
        heapq.heappush(self._timers, (wait.until, next(self._numbers), job))
        if wait.socket:
            self._sockets[wait.socket.fileno] = job
            self._poll.register(wait.socket.fileno, wait.event)
        wait.listen(wake)

    def _end_wait(self, job: Job[Any]) -> None:
        if job in self._waits:
            wait, wake = self._waits.pop(job)
            wait.forget(wake)
            if wait.socket:
                del self._sockets[wait.socket.fileno]
                self._poll.unregister(wait.socket.fileno)

    def _close_ready(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._ready.popleft().close()
