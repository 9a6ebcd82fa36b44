"""Starts a client's background thread on first use, and stops it when the client is closed or garbage collected."""

from __future__ import annotations

import os
import threading

from ..errors import ClientClosed
from . import exits, hosts
from .calls import RELEASE_WAIT, Link
from .sessions import CLOSED
from .settings import Settings
from .waiting import Deadline, Flag, sleep

# Seconds.
_BLOCK_WAIT = 2.0  # after which `close` returns although a block still runs
_LOG_WAIT = 0.2
_DRAIN_INTERVAL = 0.02
_UNUSED_INTERVAL = 1.0


class Lifetime:
    """Owns a client's link in each process. The background thread keeps it alive, so it must not refer to a Runner."""

    def __init__(self, settings: Settings) -> None:
        """Start nothing yet."""
        self._settings = settings
        self._links: dict[int, Link] = {}  # by process id; a child must not let its parent's be finalized
        self._closed = False

    def started(self) -> Link | None:
        """Return the link of this process, if it has one."""
        return self._links.get(os.getpid())

    def link(self, *, even_if_closed: bool = False) -> Link:
        """Return the link of this process, or raise ClientClosed."""
        link = self._links.get(os.getpid())
        if link is None and not self._closed:
            new = Link(self._settings)
            new.keeper.spawn(self._end_after_close(new))
            link = self._links.setdefault(os.getpid(), new)
            if link is new and not self._closed:
                exits.register(self._close_at_exit)
                hosts.register(link.sessions)
            else:
                new.sessions.close(False)
        if link is None or link.sessions.closed.is_set and not even_if_closed:
            raise ClientClosed(CLOSED)
        return link

    def close(self, caller: object, grace: float | None = None, *, blocks_can_run: bool = True) -> Flag | None:
        """Begin to close the client; see Runner.close. Return None if this process has never used it."""
        self._closed = True
        if not (link := self.started()):
            return None
        if grace is None:
            link.sessions.close(blocks_can_run)
        else:
            link.sessions.stopping.set()
        return link.keeper.spawn(_close(link, caller, Deadline(grace or 0)))

    def close_when_unused(self) -> None:
        """Close the client once it holds nothing. A program may acquire a lock for life and keep no reference to it."""
        if not self._closed and (link := self.started()):
            link.keeper.spawn(self._close_when_unused(link), link.sessions.closed)

    async def _close_when_unused(self, link: Link) -> None:
        await sleep(_UNUSED_INTERVAL)  # finalizers of the same garbage collection may still use the client
        while link.sessions.are_in_use():
            await sleep(_UNUSED_INTERVAL)
        self._closed = True
        link.sessions.close(True)

    async def _end_after_close(self, link: Link) -> None:
        """End the client's thread when all blocks or their leases have ended."""
        await link.sessions.closed.wait()
        await link.sessions.await_blocks(self._settings.ttl)
        await link.sessions.await_endings(RELEASE_WAIT)
        await link.log.flush(_LOG_WAIT)
        link.nodes.close()
        link.keeper.stop()
        if self._closed:
            exits.unregister(self._close_at_exit)

    def _close_at_exit(self, others_run: bool) -> None:
        # Without other threads, a block that is open now will never continue.
        if closing := self.close(threading.current_thread(), blocks_can_run=others_run):
            closing.block()


async def _close(link: Link, caller: object, grace: Deadline) -> None:
    sessions = link.sessions
    while sessions.holders() and grace.left() > 0:
        await sleep(_DRAIN_INTERVAL)
    sessions.close(True)
    await sessions.await_blocks(_BLOCK_WAIT, caller)
    if sessions.has_blocks():
        await sessions.await_endings(RELEASE_WAIT)
    else:
        await link.keeper.ended.wait()
