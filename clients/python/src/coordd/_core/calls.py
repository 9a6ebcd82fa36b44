"""Makes calls in sessions, and decides how they have ended (rules K8 to K10)."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Hashable
from contextvars import ContextVar
from dataclasses import dataclass
from urllib.parse import urlencode

from ..errors import Error, OutcomeUnknown, Refused, Unavailable
from .grant import Grant
from .nodes import Json, Nodes, Request, format_duration
from .sessions import Session, Sessions
from .settings import Settings
from .waiting import Deadline, Stopped, Turns, within

# Seconds.
LONGEST_WAIT = 366 * 86_400.0
RELEASE_WAIT = 2.0  # after which a release goes on in the background
_GRACE = 5.0  # after a timeout, for its answer

_MAX_WAITING = 1_000  # each has a connection, and a node allows 2,000 for each host
_NOT_GRANTED = ("BUSY", "TIMED_OUT")
_RESULTS = (*_NOT_GRANTED, "CLOSED", "MISMATCH", "NOT_FOUND")  # these are also the results of earlier attempts

job_grants: ContextVar[list[Grant]] = ContextVar("job_grants")
"""The grants of the present job. The runner abandons them if the program does not get the job's result."""


@dataclass
class Call:
    """A call in a session. `what` names its object in errors, such as "lock orders/42"."""

    what: str
    path: str
    fields: Json
    deadline: Deadline | None = None  # None if the call never waits
    queue: Hashable = None  # calls for the same queue take turns, unless this is None
    can_try: bool = True


class SessionLost(Exception):
    """The session of a call is lost, and the call has left nothing behind."""


class Calls:
    """Everything that one client does in the cluster."""

    def __init__(self, settings: Settings) -> None:
        """Prepare the client. It connects with its first call."""
        self.nodes = Nodes(settings)
        self.sessions = Sessions(self.nodes, settings)
        self._poll = min(max(settings.ttl / 3, 1), 10)
        self._queues: dict[Hashable, Turns] = {}
        self._waiting = 0

    async def read(self, path: str, **query: str) -> Json | None:
        """Return the answer to a GET, or None for NOT_FOUND."""
        try:
            return await self.nodes.send(Request(f"{path}?{urlencode(query)}"))
        except Refused as refusal:
            if refusal.reason != "NOT_FOUND":
                raise
            return None

    async def hold(self, call: Call) -> Grant | None:
        """Make a call for a hold. Return None if its deadline passes."""
        made = await self._make(call, changes=False)
        return made and self.grant(call.what, *made)

    async def change(self, call: Call) -> Json | None:
        """Make a call that holds nothing afterwards. Return None if its deadline passes, or the object is in use."""
        made = await self._make(call, changes=True)
        if made is None:
            return None
        session, _, answer = made
        self.sessions.put(session)
        return answer

    async def change_hold(self, grant: Grant, path: str, fields: Json) -> Json:
        """Make a change in the session of a hold. Raise HoldLost if the hold is not valid."""
        grant.check()
        try:
            return (await self.ask(grant.session, Call(grant.what, path, fields), changes=True))[1]
        except SessionLost:
            pass
        except Refused as refusal:
            if refusal.reason != "NOT_FOUND":
                raise
        if not grant.ended:  # the session stays open until the work under the hold has ended (rule K7)
            self.sessions.lose(grant.session, "the cluster does not know it any more")
        raise grant.error()

    def grant(self, what: str, session: Session, request_id: str, answer: Json) -> Grant:
        """Return the grant for the answer to a call."""
        grant = Grant(what, session, request_id, answer, self.nodes.faults)
        job_grants.get().append(grant)
        return grant

    def finish(self, grant: Grant) -> None:
        """End a hold that has ended in the cluster already."""
        if grant.end():
            self.sessions.put(grant.session)

    def abandon(self, grant: Grant) -> None:
        """End a hold, whatever its state in the cluster is."""
        if grant.end():
            self.sessions.drop(grant.session)

    async def release(self, grant: Grant) -> None:
        """Release a hold for which `Grant.end` has returned True. It raises nothing: the lease ends in any case."""
        session = grant.session
        if not session.is_of_this_process():
            return
        if session.in_doubt or session.loss():
            releasing = self.sessions.drop(session)
        else:
            session.renewing = False
            releasing = self.sessions.in_background(self._cancel(session, grant.request_id, grant.unused))
        await asyncio.wait([releasing], timeout=RELEASE_WAIT)

    async def ask(self, session: Session, call: Call, *, changes: bool) -> tuple[str, Json]:
        """Make a call in this session, and return its request id and its answer.

        Raise Refused, Unavailable, SessionLost, or OutcomeUnknown if the call is a change.
        """
        if session.loss():
            raise SessionLost
        request_id = session.next_request_id()
        request = self._request(call, {"lease": session.lease, "request_id": request_id})
        failure: Exception
        try:
            self._waiting += bool(request.wait)
            answer = await within(self.nodes.send(request), _give_up(call).left(), session.lost)
            if changes or not session.loss():
                return request_id, answer
            failure = SessionLost()
        except Stopped:
            failure = SessionLost() if session.loss() else self._no_answer(call)
        except Unavailable as error:
            failure = Unavailable(f"{call.what}: {error}")
        except Refused as refusal:
            if refusal.reason in _RESULTS:
                raise
            failure = refusal
            if refusal.reason == "SESSION_OVER":
                revoked = "revoked" in refusal.metadata
                self.sessions.lose(session, "its session was revoked" if revoked else "its session has ended")
                failure = SessionLost()
        finally:
            self._waiting -= bool(request.wait)
            session.in_doubt |= request.in_doubt
        if changes and request.in_doubt:
            why = str(failure).removeprefix(f"{call.what}: ") or session.loss() + self.nodes.faults()
            raise OutcomeUnknown(f"{call.what}: the call may or may not have taken effect: {why}")
        raise failure

    async def _make(self, call: Call, *, changes: bool) -> tuple[Session, str, Json] | None:
        """Make a call in a session of its own, and in a new one if that is lost."""
        async with self._turn(call):
            while True:
                session = await self._take_session(call)
                try:
                    return (session, *await self.ask(session, call, changes=changes))
                except SessionLost:
                    self.sessions.drop(session)
                except Refused as refusal:
                    self.sessions.put(session)
                    if refusal.reason not in _NOT_GRANTED:
                        raise
                    if refusal.reason == "BUSY" or not call.deadline or call.deadline.left() < LONGEST_WAIT:
                        return None
                except BaseException:
                    self.sessions.drop(session)
                    raise

    async def _take_session(self, call: Call) -> Session:
        try:
            return await self.sessions.take(_give_up(call))
        except Stopped:
            raise self._no_answer(call) from None
        except Unavailable as error:
            raise Unavailable(f"{call.what}: {error}") from None

    @contextlib.asynccontextmanager
    async def _turn(self, call: Call) -> AsyncIterator[None]:
        """Wait until earlier calls for the same queue have ended, or until the call can only try."""
        if call.queue is None or call.deadline is None or call.deadline.left() <= 0:
            yield
            return
        turns = self._queues.setdefault(call.queue, Turns(1))
        entered = False
        try:
            entered = await turns.enter(call.deadline.left())
            yield
        finally:
            if entered:
                turns.leave()
            if turns.has_free_place() and self._queues.get(call.queue) is turns:
                del self._queues[call.queue]

    def _request(self, call: Call, body: Json) -> Request:
        request = Request(call.path, body)
        body.update(call.fields)
        if call.deadline is None:
            return request
        left = call.deadline.left()
        if left < 0.001 and call.can_try:
            body["try"] = True
            return request
        if self._waiting >= _MAX_WAITING:
            raise Refused(f"{call.what}: {_MAX_WAITING:,} calls of this client wait in the cluster, the most allowed; "
                          "wait for fewer objects at a time", reason="LIMIT", metadata={"limit": "waits"})
        body["wait_limit"] = format_duration(min(max(left, 0.001), LONGEST_WAIT))
        request.wait = self._poll
        return request

    async def _cancel(self, session: Session, request_id: str, unused: bool = False) -> None:
        if unused:
            request = Request("channels:giveback", {"lease": session.lease, "delivery": request_id, "unused": True})
        else:
            request = Request("calls:cancel", {"lease": session.lease, "request_id": request_id})
        try:
            await within(self.nodes.send(request), session.left(), session.lost)
        except (Error, Stopped):
            request.in_doubt = True
        session.in_doubt |= request.in_doubt
        self.sessions.put(session)

    def _no_answer(self, call: Call) -> Unavailable:
        return Unavailable(f"{call.what}: no answer {_GRACE:g} s after its timeout{self.nodes.faults()}; "
                           "check the cluster with coordctl status")


def _give_up(call: Call) -> Deadline:
    """Return when the client stops waiting for an answer, if the outage limit has not passed before."""
    return Deadline(call.deadline.left() + _GRACE if call.deadline else None)
