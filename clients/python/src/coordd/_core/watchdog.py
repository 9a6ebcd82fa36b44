"""Ends the process before a lost hold can pass to another client, unless the program releases the hold first.

Every program must tolerate a crash, but Python has no safe way to stop work. Even an asyncio cancellation skips
`except Exception: rollback()`.
"""

import os
from collections.abc import Callable, Iterator
from typing import Protocol

from . import native
from .events import Log
from .keeper import Keeper
from .waiting import Deadline, Flag, sleep

EXIT_STATUS = 79  # the same as that of coordctl after a loss

_TICK = 0.05  # seconds; a timer alone would miss the time for which the machine is suspended
_LOG_TICK = 0.002  # seconds


class Work(Protocol):
    """Work that is running without its hold, or soon will be."""

    def time_left(self) -> float:
        """Return the seconds until the work must have ended."""

    def overrun(self) -> None:
        """React to work that has not ended in time."""


class Watchdog:
    """Watches work in a short-lived thread, so that it acts even if the client's own thread is busy or has failed."""

    def __init__(self) -> None:
        """Begin without a thread."""
        self.reset()

    def reset(self) -> None:
        """Forget everything. A forked child has neither the thread nor the holds of its parent."""
        self.alarm = Flag()  # set while a deadline threatens the process during an outage, and then replaced
        self.report: Callable[[str], object] | None = None  # if set, it gets the message and the process continues
        self._watched: dict[Work, bool] = {}
        self._alarming: set[Work] = set()
        self._running = native.original("_thread", "allocate_lock")()  # nobody waits for it

    def watch(self, work: Work, alarm: bool = False, keeper: Keeper | None = None) -> None:
        """Call the work's `overrun` once its time is up. The keeper does so if the process cannot start a thread."""
        self._watched[work] = True
        if alarm:
            self._alarming.add(work)
            self.alarm.set()
        if self._running.acquire(blocking=False) and not _start(self._run):
            if keeper:
                keeper.spawn(self._run_in_keeper())
            else:
                self._running.release()

    def forget(self, work: Work) -> bool:
        """Undo `watch`, and report whether the work was being watched."""
        self._alarming.discard(work)
        if self.alarm.is_set and not self._alarming:
            self.alarm = Flag()
            if self._alarming:  # another thread has set the old flag meanwhile
                self.alarm.set()
        return self._watched.pop(work, False)

    def end_process(self, message: str, seconds: float, log: Log | None = None) -> None:
        """Print the message and exit within that time, without any cleanup, which could block or write."""
        def exit_in_time() -> None:
            _sleep(deadline.left())
            os._exit(EXIT_STATUS)

        if self.report:
            self.report(message)
            return
        deadline = Deadline(seconds)
        _start(exit_in_time)  # standard error can be a full pipe
        try:
            with native.suppress(OSError):
                os.write(2, f"coordd: exiting with status {EXIT_STATUS}: {message}\n".encode(errors="replace"))
            if log:
                log.report("exit", reason=message)
                while log.is_busy() and deadline.left() > 0:
                    _sleep(_LOG_TICK)
        finally:
            os._exit(EXIT_STATUS)

    def _run(self) -> None:
        for pause in self._watch():
            _sleep(pause)

    async def _run_in_keeper(self) -> None:
        for pause in self._watch():
            await sleep(pause)

    def _watch(self) -> Iterator[float]:
        """Act on the deadlines, and yield the seconds until the next check."""
        while True:
            try:
                pause = _TICK
                for work in list(self._watched):
                    if (left := work.time_left()) > 0:
                        pause = min(pause, left)
                    elif self.forget(work):
                        work.overrun()
                yield pause
            finally:  # before the check below, so that work added by a concurrent `watch` is not missed
                self._running.release()
            if not self._watched or not self._running.acquire(blocking=False):
                return


def _sleep(seconds: float) -> None:
    lock = native.original("_thread", "allocate_lock")()  # the program may have patched time.sleep
    lock.acquire()
    lock.acquire(timeout=max(seconds, 0))


def _start(function: Callable[[], object]) -> bool:
    try:
        native.original("_thread", "start_new_thread")(function, ())  # the caller may hold a lock of `threading`
    except RuntimeError:  # the interpreter is exiting, or the process has too many threads
        return False
    return True


watchdog = Watchdog()  # one for all clients, because it acts on the process

if hasattr(os, "register_at_fork"):  # Windows cannot fork
    os.register_at_fork(after_in_child=watchdog.reset)
