"""Deadlines, and the ways in which the client's coroutines wait."""

import inspect
import math
import secrets
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from itertools import islice
from typing import Any

from . import native


def jitter(seconds: float, spread: float = 0.25) -> float:
    """Vary a delay by up to that fraction, so that clients do not act in step. It leaves `random`'s state alone."""
    return seconds * secrets.SystemRandom().uniform(1 - spread, 1 + spread)


class Deadline:
    """The end of a timeout in seconds. The timeout None never ends."""

    def __init__(self, timeout: float | None) -> None:
        """Start the timeout."""
        if timeout is not None and math.isnan(timeout):
            raise ValueError("timeout is NaN, but must be a number of seconds")
        self._end = math.inf if timeout is None else native.monotonic() + max(timeout, 0)

    def left(self) -> float:
        """Return the seconds until the end, which are negative afterwards."""
        return self._end - native.monotonic()


class Instant:
    """A moment on both clocks, because a suspended machine may show its pause in only one of them."""

    def __init__(self) -> None:
        """Read the clocks."""
        self.monotonic = native.monotonic()
        self._wall = native.wall()

    def age(self) -> float:
        """Return the seconds since the moment."""
        monotonic, wall = native.monotonic() - self.monotonic, native.wall() - self._wall
        return monotonic if monotonic > wall else wall


class Flag:
    """An event that stays set. Any thread and any signal handler may use it."""

    def __init__(self) -> None:
        """Begin unset."""
        self.is_set = False
        self._listeners: dict[Callable[[], object], None] = {}

    def set(self) -> None:
        """Set the flag, and call its listeners."""
        self.is_set = True
        if self._listeners:
            for listener in list(self._listeners):
                listener()

    def listen(self, listener: Callable[[], object]) -> None:
        """Call the listener at least once when the flag is set, in any thread. It must neither block nor raise."""
        self._listeners[listener] = None
        if self.is_set:
            listener()

    def forget(self, listener: Callable[[], object]) -> None:
        """Undo `listen`."""
        self._listeners.pop(listener, None)

    async def wait(self, seconds: float = math.inf, passive: bool = False) -> bool:
        """Wait at most that long, and report whether the flag is set."""
        until = native.monotonic() + seconds
        while not self.is_set and native.monotonic() < until:
            await Wait(until=until, flags=(self,), passive=passive)
        return self.is_set

    def block(self, seconds: float = math.inf, *stops: Flag) -> None:
        """Like `wait`, but sleep in this thread. A stop also ends the wait.

        It uses no coroutine, because Python prints a warning if Ctrl-C arrives before a coroutine has started.
        """
        wait = Wait(until=native.monotonic() + seconds, flags=(self, *stops))
        while not _any_set(wait.flags) and native.monotonic() < wait.until:
            wait.block()


class Wait:
    """Suspends a coroutine until the socket is ready, the monotonic time has come or a flag is set, or less long."""

    def __init__(
        self, socket: native.Socket | None = None, event: int = native.READ, until: float = math.inf,
        flags: tuple[Flag, ...] = (), passive: bool = False,
    ) -> None:
        """Describe the wait.

        A task keeps a `passive` wait in its event loop, instead of handing its call to the client's thread. That suits
        a call that need not continue while the loop is blocked.
        """
        self.socket = socket
        self.event = event
        self.until = until
        self.flags = flags
        self.is_passive = passive

    def __await__(self) -> Generator[Wait]:
        """Hand the wait to whoever runs the coroutine."""
        yield self

    def seconds(self) -> float:
        """Return how long to sleep."""
        left = self.until - native.monotonic()
        return 0 if left < 0 else left if left < native.LONGEST_SLEEP else native.LONGEST_SLEEP

    def block(self) -> None:
        """Sleep in this thread. It can return early."""
        doze, wake = (None, self.socket.abort) if self.socket else native.sleeper()
        try:
            self.listen(wake)
            seconds = native.limit_sleep(self.seconds())
            if self.socket:
                native.await_socket(self.socket, self.event, seconds)
            elif doze:
                doze(seconds)
        finally:
            self.forget(wake)

    def listen(self, wake: Callable[[], object]) -> None:
        """Listen to all flags."""
        for flag in self.flags:
            flag._listeners[wake] = None
            if flag.is_set:
                wake()

    def forget(self, wake: Callable[[], object]) -> None:
        """Undo `listen`."""
        for flag in self.flags:
            flag._listeners.pop(wake, None)


class Stopped(Exception):
    """The work was cancelled."""


@types.coroutine
def within[T](work: Coroutine[Any, Any, T], seconds: float, *stops: Flag) -> Generator[Wait, None, T]:
    """Return the result of work. Close it and raise Stopped if it waits after that many seconds, or after a stop.

    The work first sees what has arrived in time, and its own flags, so that it can tell an unknown outcome.
    """
    timed = seconds < math.inf
    until = native.monotonic() + seconds if timed else seconds
    try:
        while True:
            wait: Wait = work.send(None)
            if timed and native.monotonic() >= until:
                raise Stopped
            if until < wait.until:
                wait.until = until
            own = wait.flags
            wait.flags = own + stops
            yield wait
            for stop in stops:
                if stop.is_set and not _any_set(own):
                    raise Stopped
    except StopIteration as end:
        result: T = end.value
        return result
    except BaseException:
        work.close()
        raise


def _any_set(flags: tuple[Flag, ...]) -> bool:
    return any(flag.is_set for flag in flags)


async def sleep(seconds: float) -> None:
    """Wait that long."""
    await Flag().wait(seconds)


class Job[T]:
    """A coroutine with its result. One thread at a time advances it."""

    _value: T

    def __init__(self, work: Coroutine[Any, Any, T], *stops: Flag) -> None:
        """Begin nothing yet. A stop ends the job with Stopped, as in `within`."""
        self.done = Flag()
        self._work = work
        self._stops = stops
        self._awaited: tuple[Flag, ...] | None = None  # the work's own flags in its last wait
        self._error: Exception | type[Stopped] | None = Stopped

    def step(self) -> Wait | None:
        """Run the job up to its next wait. Return None at its end."""
        try:
            if self._awaited is not None:
                for stop in self._stops:
                    if stop.is_set and not _any_set(self._awaited):
                        raise Stopped
            wait: Wait = self._work.send(None)
            self._awaited = wait.flags
            wait.flags += self._stops
            return wait
        except StopIteration as end:
            self._value, self._error = end.value, None
        except Exception as error:
            self._error = error
            self._work.close()
        self.done.set()
        return None

    def run(self) -> T:
        """Run the job to its end in this thread, which sleeps while the job waits."""
        while wait := self.step():
            wait.block()
        return self.result()

    def is_resumable(self) -> bool:
        """Report whether the coroutine has more to do. An interrupted `step` can finish it without setting `done`."""
        return inspect.getcoroutinestate(self._work) != inspect.CORO_CLOSED

    def close(self) -> None:
        """End the job where it waits."""
        self._work.close()
        self.done.set()

    def result(self) -> T:
        """Return the result of a job that is done, or raise its error."""
        if self._error:
            raise self._error
        return self._value


class Turns:
    """Lets a number of coroutines proceed at a time, in the order of their arrival."""

    def __init__(self, places: int, *, passive: bool = False) -> None:
        """Begin with all places free. For `passive`, see `Wait`."""
        self._places = places
        self._passive = passive
        self._tickets: list[Flag] = []
        self._waiting: set[Flag] = set()  # the tickets that may need a wake-up

    async def run[T](self, work: Callable[[], Awaitable[T]], deadline: Deadline | None = None) -> T:
        """Do the work when it is the caller's turn, or at the deadline."""
        ticket = Flag()
        try:
            self._tickets.append(ticket)
            if len(self._tickets) > self._places:
                self._waiting.add(ticket)  # before the look at the line, so that whoever leaves it later sees that
                if ticket not in islice(self._tickets, self._places):
                    await ticket.wait(deadline.left() if deadline else math.inf, self._passive)
                self._waiting.discard(ticket)
            return await work()
        finally:
            try:
                self._leave(ticket)
            except BaseException:  # of a signal handler; the line must not stand still forever
                self._leave(ticket)
                raise

    def _leave(self, ticket: Flag) -> None:
        if ticket in self._tickets:
            self._tickets.remove(ticket)
        if self._waiting:
            self._waiting.discard(ticket)
            for first in self._waiting.intersection(islice(self._tickets, self._places)):
                first.set()
