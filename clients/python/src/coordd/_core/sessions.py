"""Opens, renews, reuses and closes sessions (rules K4 to K7)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import socket
import time
from collections.abc import Callable, Coroutine
from typing import Any

from ..errors import ClientClosed, Error, Refused
from .nodes import Json, Node, Nodes, Repeat, Request, format_duration
from .settings import Settings
from .waiting import Deadline, Instant, Stopped, Turns, within

_MAX_SESSIONS = 10_000  # as many as one request can renew
_MAX_IDLE = 16
_MAX_OPENING = 8

CLOSED = "the client is closed; make a new one"


class Session:
    """A session of the cluster. Any thread may call `loss`."""

    def __init__(self, lease: Json, ttl: float, opened: Instant) -> None:
        """Begin the lease at the start of the request that opened the session."""
        self.lease = lease
        self.requests = 0
        self.in_doubt = False  # one of its requests may still arrive, so the session is not used again
        self.renewing = True
        self.renewed = opened
        self.on_lost: Callable[[], None] | None = None
        self.worker: object = None  # the thread or task that runs a block under its hold; that one sets the field
        self.lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._lifetime = ttl - max(ttl / 10, 0.05)
        self._pid = os.getpid()
        self._loss = ""

    def next_request_id(self) -> str:
        """Return an unused request id."""
        self.requests += 1
        return str(self.requests)

    def left(self) -> float:
        """Return the seconds until the deadline."""
        return self._lifetime - self.renewed.age()

    def is_of_this_process(self) -> bool:
        """Report whether this process has opened the session, and not its parent before a fork."""
        return os.getpid() == self._pid

    def loss(self) -> str:
        """Return why the session is lost, or "". Once it is lost, it stays so."""
        if not self.is_of_this_process():
            return "it belongs to the parent of this process"
        if not self._loss and self.left() <= 0:
            self._loss = "its lease was not renewed in time"
        return self._loss

    def lose(self, why: str) -> None:
        """Mark the session as lost, and tell its user."""
        self._loss = self._loss or why
        if not self.lost.done():
            self.lost.set_result(None)
            if self.on_lost:
                self.on_lost()


class Sessions:
    """The sessions of one client, and the tasks that look after them."""

    def __init__(self, nodes: Nodes, settings: Settings) -> None:
        """Begin without sessions."""
        self._nodes = nodes
        self._ttl = settings.ttl
        metadata = {"host": socket.gethostname(), "pid": str(os.getpid()), "client": secrets.token_hex(8)}
        self._who = {"name": settings.name, "metadata": metadata}
        self._live: dict[Session, None] = {}  # a set in the order of opening
        self._idle: dict[Session, float] = {}  # since when
        self._in_use: dict[Session, asyncio.Future[None]] = {}  # left to their blocks by `close`, until `drop`
        self._opening = Turns(_MAX_OPENING)
        self._closed = False
        self._keeper: asyncio.Task[None] | None = None
        self._renewals: set[asyncio.Task[None]] = set()
        self._endings: set[asyncio.Task[None]] = set()

    async def take(self, give_up: Deadline) -> Session:
        """Return a session for one call. Pass it to `put` or `drop` afterwards. Raise Stopped at the deadline."""
        if session := self._take_idle():
            return session
        if not await self._opening.enter(give_up.left()):
            raise Stopped
        try:
            return self._take_idle() or await self._open(give_up)
        finally:
            self._opening.leave()

    def put(self, session: Session) -> None:
        """Take back a session that holds nothing and waits for nothing."""
        session.on_lost = None
        if self._closed or session.in_doubt or session.loss() or len(self._idle) >= _MAX_IDLE:
            self.drop(session)
        else:
            session.renewing = True
            self._idle[session] = time.monotonic()

    def drop(self, session: Session) -> asyncio.Task[None]:
        """Give up a session with everything in it (rule K5). The task ends when the cluster knows it, or never will."""
        session.on_lost = None
        self.lose(session, "it was given up")
        if ended := self._in_use.pop(session, None):
            ended.set_result(None)
        return self.in_background(self._send_close(session))

    def lose(self, session: Session, why: str) -> None:
        """Stop renewing a session, and tell its user, who drops it when the work under it has ended."""
        self._live.pop(session, None)
        self._idle.pop(session, None)
        session.lose(why)

    def in_background(self, ending: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a release or a close in a task that `await_endings` waits for."""
        return _start(ending, self._endings)

    def close(self, blocks_can_run: bool) -> None:
        """Lose all sessions, and close them. One under which a block runs is left for that block to drop (rule K7)."""
        self._closed = True
        for session in list(self._live):
            if session.renewing:  # the others are being released
                self.lose(session, "the client was closed")
                self._in_use[session] = asyncio.get_running_loop().create_future()
        for session in list(self._in_use):
            if session.worker is None or not blocks_can_run:
                self.drop(session)

    def has_blocks(self) -> bool:
        """Report whether a session that `close` has left to its block is still open."""
        return bool(self._in_use)

    async def await_blocks(self, seconds: float, caller: object = None) -> None:
        """Wait at most that long for the blocks that were running at `close`, except for those of the caller."""
        if blocks := [ended for session, ended in self._in_use.items() if not caller or session.worker is not caller]:
            await asyncio.wait(blocks, timeout=seconds)

    async def await_endings(self, seconds: float) -> None:
        """Wait for the answers to releases and closes, until none has come for that many seconds."""
        while self._endings:
            done, _ = await asyncio.wait(set(self._endings), timeout=seconds)
            if not done:
                break

    def _take_idle(self) -> Session | None:
        if self._closed:
            raise ClientClosed(CLOSED)
        while self._idle:
            session, _ = self._idle.popitem()
            if not session.loss():
                return session
            self.drop(session)
        return None

    async def _open(self, give_up: Deadline) -> Session:
        if len(self._live) + _MAX_OPENING > _MAX_SESSIONS:
            raise Refused(f"this client has about {_MAX_SESSIONS:,} holds and calls, the most allowed; release some",
                          reason="LIMIT", metadata={"limit": "sessions"})
        request = Request("sessions:open", {"ttl": format_duration(self._ttl), "who": self._who})
        answer = await within(self._nodes.send(request), give_up.left())
        session = Session(answer["lease"], self._ttl, request.sent)
        if self._closed:
            self.drop(session)
            raise ClientClosed(CLOSED)
        self._live[session] = None
        if self._keeper is None or self._keeper.done():
            self._keeper = asyncio.ensure_future(self._keep())
        return session

    async def _send_close(self, session: Session) -> None:
        # After one TTL the lease has ended by itself.
        with contextlib.suppress(Error, Stopped):
            await within(self._nodes.send(Request("sessions:close", {"lease": session.lease})), self._ttl)

    async def _keep(self) -> None:
        """Watch the deadlines and renew, for as long as there are sessions."""
        interval = min(self._ttl / 10, 1.0)
        asked: Node | None = None  # by the last renewal, while sessions are still due
        next_attempt = 0.0
        while self._sweep():
            renewing = [session for session in self._live if session.renewing]
            due_in = self._ttl / 3 - max((session.renewed.age() for session in renewing), default=0)
            if due_in > 0:
                asked = None
            elif time.monotonic() >= next_attempt:
                asked = self._nodes.move_on(asked) if asked else self._nodes.current
                _start(self._renew(asked, renewing), self._renewals)
                next_attempt = time.monotonic() + interval
            wake_in = max(due_in, next_attempt - time.monotonic())
            await asyncio.sleep(min(interval, wake_in, *(session.left() for session in self._live)))

    def _sweep(self) -> bool:
        """End the sessions that are past their deadline or idle for too long. Report whether any are left."""
        for session in list(self._live):
            if why := session.loss():
                self.lose(session, why)
        for session, since in list(self._idle.items()):
            if time.monotonic() - since >= self._ttl:
                self.drop(session)
        return bool(self._live)

    async def _renew(self, node: Node, sessions: list[Session]) -> None:
        request = Request("sessions:renew", {"leases": [session.lease for session in sessions]})
        try:
            answer = await self._nodes.attempt(node, request)
        except Repeat:
            return  # _keep tries again
        except Refused as refusal:
            node.fault = str(refusal)
            return
        for session, renewal in zip(sessions, answer.get("renewals", [])):
            if renewal == "RENEWAL_OVER":
                self.lose(session, "its session has ended in the cluster")
            elif renewal == "RENEWAL_REVOKED":
                self.lose(session, "its session was revoked")
            elif renewal == "RENEWAL_RENEWED" and not session.loss():
                session.renewed = max(session.renewed, request.sent, key=lambda instant: instant.monotonic)


def _start(work: Coroutine[Any, Any, None], tasks: set[asyncio.Task[None]]) -> asyncio.Task[None]:
    task = asyncio.ensure_future(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task
