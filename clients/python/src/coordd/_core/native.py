"""Threads, clocks and blocking waits, with or without gevent.

Under gevent, the program's greenlets wait cooperatively. The client's own thread is a real one all the same, so a
greenlet that computes keeps its holds. gevent may patch the program after this import, as with `gunicorn --preload`.
"""

import contextlib
import os
import select
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from typing import Any, Protocol

READ, WRITE = 1, 4  # POLLIN and POLLOUT
THREAD_NAME = "coordd"

LONGEST_SLEEP = 0.5 if os.name == "nt" else 86_400.0  # seconds; on Windows, Ctrl-C cannot interrupt a wait
_SIGNAL_INTERVAL = 1.0  # seconds
_MAX_READING_GAP = 0.1  # seconds

# Leases expire in real time, so these clocks must keep working even if the application's tests mock `time`.
monotonic: Callable[[], float] = partial(time.monotonic)
_wall: Callable[[], float] = partial(time.time)
if hasattr(time, "clock_gettime"):  # freezegun never patches this function, even if it is already active
    monotonic, _wall = (partial(time.clock_gettime, clock) for clock in (time.CLOCK_MONOTONIC, time.CLOCK_REALTIME))


def wall() -> float:
    """Return the real wall-clock time, even under time-machine, which patches the C functions of `time`."""
    while hatch := getattr(sys.modules.get("time_machine"), "escape_hatch", None):
        # If another thread starts or stops travelling meanwhile, a clock raises or the two readings differ.
        with contextlib.suppress(ValueError, IndexError):
            before = _wall()
            if hatch.is_travelling():
                return float(hatch.time.time())
            if abs(_wall() - before) < _MAX_READING_GAP:
                return before
    return _wall()


class Socket(Protocol):
    """A connection for which a coroutine can wait."""

    fileno: int
    readable: Any  # a result of `new_poll` that has only this socket, for READ

    def abort(self) -> None:
        """Wake the thread that waits for the connection, which is of no use afterwards."""


def original(module: str, name: str) -> Any:
    """Return a member of an imported module as it was before gevent patched it."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module, name) if monkey else getattr(sys.modules[module], name)


def gevent() -> Any:
    """Return the module gevent if it has patched the program, and otherwise None."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey and monkey.is_module_patched("socket") else None


def is_hub() -> bool:
    """Report whether the caller is gevent's hub, as a signal handler may be. While it waits, no greenlet runs."""
    green = gevent()
    return bool(green) and green.getcurrent() is green.get_hub()


def raise_if_alarm(error: BaseException) -> None:
    """Raise the error if a signal handler of the program has raised it. Its TimeoutError would pass for an OSError."""
    if isinstance(error, TimeoutError) and error.errno is None:
        raise error


@contextlib.contextmanager
def suppress(*kinds: type[Exception]) -> Iterator[None]:
    """Suppress these errors, but no alarm."""
    try:
        yield
    except kinds as error:
        raise_if_alarm(error)


def new_socket(family: int = -1, fileno: int | None = None) -> socket.socket:
    """Return a stream socket that never blocks, and that any thread may use."""
    made: socket.socket = original("socket", "socket")(family, socket.SOCK_STREAM, fileno=fileno)
    made.setblocking(False)
    return made


def start_thread(function: Callable[[], object]) -> None:
    """Run code of the client in a real daemon thread. Raise RuntimeError if the interpreter starts no more."""
    if gevent():
        original("_thread", "start_new_thread")(function, ())
    else:
        thread = threading.Thread(target=function, name=THREAD_NAME, daemon=True)
        # At a breakpoint, pydevd (the debugger of VS Code and PyCharm) suspends all threads without these attributes.
        vars(thread).update(pydev_do_not_trace=True, is_pydev_daemon_thread=True)
        thread.start()


def starter(function: Callable[[], object], name: str) -> Callable[[], object]:
    """Return a function with which any thread starts code of the program, in a thread or greenlet like the caller."""
    if green := gevent():
        loop = green.get_hub().loop
        return lambda: loop.run_callback_threadsafe(green.spawn, function)

    def start() -> None:
        with contextlib.suppress(RuntimeError):  # the interpreter exits
            threading.Thread(target=function, name=name, daemon=True).start()

    return start


def limit_sleep(seconds: float) -> float:
    """Return how much of that time the caller may sleep at once.

    Python runs signal handlers only in the main thread. A signal does not wake that thread if it arrives just before
    the system call, or in another thread, so the main thread must wake regularly.
    """
    if seconds > _SIGNAL_INTERVAL and threading.get_ident() == threading.main_thread().ident:
        return _SIGNAL_INTERVAL
    return seconds


def sleeper() -> tuple[Callable[[float], object], Callable[[], object]]:
    """Return a function that sleeps for some seconds, and one with which any thread ends or prevents that sleep."""
    if gevent() and not is_hub():
        event, loop = import_module("gevent.event").Event(), gevent().get_hub().loop
        return event.wait, lambda: loop.run_callback_threadsafe(event.set)
    lock = original("_thread", "allocate_lock")()
    lock.acquire()

    def wake() -> None:
        try:
            lock.release()
        except RuntimeError:  # it is awake
            pass

    return lambda seconds: lock.acquire(timeout=seconds), wake


def await_socket(connection: Socket, event: int, seconds: float) -> None:
    """Block until the socket is ready for READ or WRITE, or the time has passed."""
    poll, green = connection.readable, gevent() and not is_hub()
    if green or event != READ:
        poll = import_module("gevent.select").poll() if green else new_poll()
        poll.register(connection.fileno, event)
    poll.poll(1000 * seconds)


def has_poll() -> bool:
    """Report whether a thread can wait for any number of sockets. On Windows, `select` takes only 512."""
    return hasattr(select, "poll")


def new_poll() -> Any:
    """Return a `select.poll` that blocks its thread. An epoll or a kqueue would be shared with a forked child."""
    return original("select", "poll")() if has_poll() else _Select()


class _Select:
    """Stands in for `select.poll` on systems without it."""

    def __init__(self) -> None:
        self._events: dict[int, int] = {}
        self.register, self.unregister = self._events.__setitem__, self._events.pop

    def poll(self, milliseconds: float) -> list[tuple[int, int]]:
        readers, writers = ([fileno for fileno, its in self._events.items() if its == event] for event in (READ, WRITE))
        ready = original("select", "select")(readers, writers, writers, milliseconds / 1000)
        return [(fileno, self._events[fileno]) for filenos in ready for fileno in filenos]
