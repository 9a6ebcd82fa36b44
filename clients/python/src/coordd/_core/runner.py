"""The client's own thread, and the jobs that the program gives it."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import selectors
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from ..errors import ClientClosed
from .calls import RELEASE_WAIT, Calls, job_grants
from .grant import Grant
from .sessions import CLOSED
from .settings import Settings
from .waiting import Deadline

T = TypeVar("T")
Work = Callable[[Calls], Coroutine[Any, Any, T]]

# A blocked thread gets an interrupt only when it wakes. Each one that wakes needs the GIL, so a thousand threads at
# the shortest interval would starve the client's thread, which renews the leases.
_SHORTEST_WAKE_INTERVAL = 0.1  # seconds
_MAX_WAKES_PER_SECOND = 500  # of all threads together

_BLOCK_WAIT = 2.0  # seconds after which `close` returns although a block still runs

_blocked: set[threading.Lock] = set()  # the locks for which threads wait


def wait_for_release(lock: threading.Lock, deadline: Deadline) -> None:
    """Block until the lock is released or the deadline passes. The thread wakes now and then to get interrupts."""
    try:
        _blocked.add(lock)
        while (left := deadline.left()) > 0:
            interval = max(_SHORTEST_WAKE_INTERVAL, len(_blocked) / _MAX_WAKES_PER_SECOND)
            if lock.acquire(timeout=min(left, interval)):
                return
    finally:
        _blocked.discard(lock)


def call_in_loop(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    """Call a function in the thread of a loop, unless the loop is closed."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(function)


class Runner:
    """Runs work in the client's thread, which it starts on first use and again after a fork."""

    def __init__(self, settings: Settings) -> None:
        """Start nothing yet."""
        self._settings = settings
        self._threads: dict[int, _Thread] = {}  # by process id; a child must not let its parent's be finalized
        self._closed = False

    def run(self, work: Work[T], *, to_the_end: bool = False) -> T:
        """Block until the work is done. If this thread is interrupted, undo it, unless it must run to the end."""
        done = threading.Lock()
        done.acquire()
        job = _Job(self._thread(to_the_end), work, done.release, to_the_end)
        try:
            job.start()
            wait_for_release(done, Deadline(None))
            return job.result()
        except BaseException:
            if not to_the_end:
                job.abandon()
            raise

    async def run_async(self, work: Work[T], *, to_the_end: bool = False) -> T:
        """Wait until the work is done. If this task is cancelled, undo it, unless it must run to the end."""
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        job = _Job(self._thread(to_the_end), work, lambda: call_in_loop(loop, done.set), to_the_end)
        try:
            job.start()
            await done.wait()
            return job.result()
        except BaseException:
            if not to_the_end:
                job.abandon()
            raise

    def close(self, caller: object, *, blocks_can_run: bool = True) -> None:
        """Close the sessions, and wait briefly for the blocks of threads or tasks other than the caller.

        The client's thread ends when all blocks or their leases have.
        """
        self._closed = True
        if os.getpid() in self._threads:
            thread = self._threads[os.getpid()]
            with contextlib.suppress(ClientClosed):  # the thread is ending
                if self.run(lambda _: thread.close(caller, blocks_can_run), to_the_end=True):
                    return
            if thread.is_alive():
                thread.join()
        atexit.unregister(self._close_at_exit)

    def _close_at_exit(self) -> None:
        # Daemon threads still run. Without any, a block that is open now will never continue.
        me = threading.current_thread()
        others = [thread for thread in threading.enumerate() if thread is not me and not isinstance(thread, _Thread)]
        self.close(me, blocks_can_run=bool(others))

    def _thread(self, to_the_end: bool) -> _Thread:
        thread = self._threads.get(os.getpid())
        if self._closed and not (thread and to_the_end):  # a block still ends its hold
            raise ClientClosed(CLOSED)
        if thread is None:
            new = _Thread(self._settings)
            thread = self._threads.setdefault(os.getpid(), new)
            if thread is new:
                new.start()
                atexit.register(self._close_at_exit)
            else:
                new.loop.close()
        return thread


class _Thread(threading.Thread):
    """A thread with an event loop that serves one client."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(name="coordd", daemon=True)
        # A child process would share an epoll or a kqueue with its parent, and could remove sockets from it.
        self.loop = asyncio.SelectorEventLoop(getattr(selectors, "PollSelector", selectors.DefaultSelector)())
        self.calls = Calls(settings)
        self.cancellable: set[asyncio.Task[Any]] = set()  # the jobs that need not run to the end
        self._ttl = settings.ttl
        self._accepting = True
        self._mutex = threading.Lock()  # for _accepting, so that no job arrives after the last round of the loop
        self._closing = self.loop.create_future()

    def run(self) -> None:
        try:
            self.loop.run_until_complete(self._serve())
        finally:
            self.loop.close()

    def submit(self, begin: Callable[[], None]) -> None:
        with self._mutex:
            if not self._accepting:
                raise ClientClosed(CLOSED)
            self.loop.call_soon_threadsafe(begin)

    async def close(self, caller: object, blocks_can_run: bool) -> bool:
        """Begin the end of the thread. Report whether it stays for blocks that still run."""
        sessions = self.calls.sessions
        sessions.close(blocks_can_run)
        if not self._closing.done():
            self._closing.set_result(None)
        await sessions.await_blocks(_BLOCK_WAIT, caller)
        await sessions.await_endings(RELEASE_WAIT)
        return sessions.has_blocks()

    async def _serve(self) -> None:
        sessions = self.calls.sessions
        await self._closing
        await sessions.await_endings(RELEASE_WAIT)
        if sessions.has_blocks():
            for task in self.cancellable:  # a block may wait for one of them
                task.cancel()
            await sessions.await_blocks(self._ttl)
            await sessions.await_endings(RELEASE_WAIT)
        with self._mutex:
            self._accepting = False
        await asyncio.sleep(0)  # the last jobs begin
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        self.calls.nodes.close()
        await asyncio.sleep(0)  # the connections close in the next round of the loop


class _Job(Generic[T]):
    """One piece of work. It either hands its grants to the program, or abandons them."""

    def __init__(self, thread: _Thread, work: Work[T], on_done: Callable[[], object], to_the_end: bool) -> None:
        self._thread = thread
        self._work = work
        self._on_done = on_done
        self._to_the_end = to_the_end
        self._grants: list[Grant] = []
        self._task: asyncio.Task[T] | None = None

    def start(self) -> None:
        self._thread.submit(self._begin)

    def result(self) -> T:
        if self._task is None or self._task.cancelled():
            raise ClientClosed(CLOSED)
        return self._task.result()

    def abandon(self) -> None:
        def undo() -> None:
            if self._task:
                self._task.cancel()
                self._task.add_done_callback(lambda _: self._abandon_grants())

        call_in_loop(self._thread.loop, undo)

    def _begin(self) -> None:
        self._task = asyncio.ensure_future(self._run())
        self._task.add_done_callback(self._end)
        if not self._to_the_end:
            self._thread.cancellable.add(self._task)

    async def _run(self) -> T:
        job_grants.set(self._grants)
        return await self._work(self._thread.calls)

    def _end(self, task: asyncio.Task[T]) -> None:
        self._thread.cancellable.discard(task)
        if task.cancelled() or task.exception():
            self._abandon_grants()
        self._on_done()

    def _abandon_grants(self) -> None:
        for grant in self._grants:
            self._thread.calls.abandon(grant)
