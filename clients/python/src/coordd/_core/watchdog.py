"""The timers of blocks that have lost their holds."""

from __future__ import annotations

import os
from collections.abc import Callable

from . import native
from .events import Log
from .waiting import Deadline

EXIT_STATUS = 79  # the same as that of coordctl after a loss

# Seconds.
_TICK = 0.005
_LOG_WAIT = 0.03


class Watchdog:
    """Runs timers in a short-lived thread, so that they work even after the client's own thread has failed."""

    def __init__(self, log: Log, exit_on_overrun: bool) -> None:
        """Begin without a thread."""
        self.log = log
        self._exits = exit_on_overrun
        self._timers: dict[Callable[[], object], Deadline] = {}
        self._running = native.original("_thread", "allocate_lock")()  # nobody waits for it

    def schedule(self, function: Callable[[], object], seconds: float) -> bool:
        """Call the function after a delay, unless it is already due sooner. Report whether that is possible."""
        new = Deadline(seconds)
        self._timers[function] = min(self._timers.get(function, new), new, key=Deadline.left)
        return self._wake()

    def cancel(self, function: Callable[[], object]) -> None:
        """Undo `schedule`."""
        self._timers.pop(function, None)

    def overrun(self, what: str, stack: str) -> None:
        """Report a block that has outlived its lease, and exit the process if the program has asked for that."""
        action = f"exiting with status {EXIT_STATUS}" if self._exits else (
            "cancel blocking calls in hold.on_lost, or create the client with exit_on_overrun=True")
        self.log.report("overrun", object=what, action=action, stack=stack)
        if self._exits:
            _sleep(_LOG_WAIT)
            if self.log.is_busy():  # the block may hold a handler's lock, or keep gevent's hub from running
                _start(lambda: os.write(2, f"coordd: {what} was lost; {action}\n{stack}\n".encode(errors="replace")))
                _sleep(_LOG_WAIT)
            os._exit(EXIT_STATUS)

    def _wake(self) -> bool:
        if self._timers and self._running.acquire(blocking=False) and not _start(self._run):
            self._running.release()
            return False
        return True

    def _run(self) -> None:
        try:
            while self._timers:
                _sleep(_TICK)
                for function, deadline in dict(self._timers).items():
                    if deadline.left() <= 0 and self._timers.pop(function, None) is not None:
                        function()
        finally:  # Python prints an exception, and a new thread runs the other timers
            self._running.release()
            self._wake()


def _sleep(seconds: float) -> None:
    lock = native.original("_thread", "allocate_lock")()  # the program may have patched time.sleep
    lock.acquire()
    lock.acquire(timeout=seconds)


def _start(function: Callable[[], object]) -> bool:
    try:
        native.original("_thread", "start_new_thread")(function, ())  # the caller may hold a lock of `threading`
    except RuntimeError:  # the interpreter is exiting, or the process has too many threads
        return False
    return True
