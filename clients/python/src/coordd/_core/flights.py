"""Combines concurrent callers of the same flight key into one call to the cluster (rules K20 and K21).

The shared call runs in the client's background thread, so any caller can leave without affecting the others. If the
cluster chooses this client to run the function, one caller starts it in a new thread or task. If the call ends
without a result, the remaining callers retry. A caller also retries if it might have joined after the function
finished, because the result could be stale.
"""

import base64
import contextlib
import contextvars
import math
from types import TracebackType
from typing import Any

from ..errors import ClientClosed, Error, FlightError, NotAcquired, ReentrantUse, Refused, Unavailable
from . import codec
from .arguments import failure_reason
from .calls import Call, Calls
from .grant import Grant
from .messages import encode, format_duration
from .nodes import Request
from .runner import open_blocks
from .sessions import Session
from .waiting import Deadline, Flag, Job, Stopped, within

_ONLY_FOR_WAITERS = "0.000000001s"  # a keep of 0 means forever

# The flight calls that enclose the current code. Tasks inherit this list from the code that starts them.
_running: contextvars.ContextVar[tuple[SharedCall, ...]] = contextvars.ContextVar("coordd.flights", default=())


def format_value(value: object) -> bytes:
    """Return the result for a value, or raise TypeError or ValueError."""
    return codec.encode({"value": value})


def format_error(error: BaseException | str) -> bytes:
    """Return the result for an error."""
    return codec.encode({"error": failure_reason(error)})


def parse_result(name: str, result: bytes) -> Any:
    """Return the value in the result of a once. Raise FlightError, or Refused if no flight has stored it."""
    try:
        members = codec.decode(result)
    except ValueError:
        members = None
    if isinstance(members, dict):
        if isinstance(text := members.get("error"), str):
            raise FlightError(f"flight {name}: another caller's function failed: {text}", text=text)
        if "value" in members and "error" not in members:
            return members["value"]
    raise Refused(f"flight {name}: the name is already in use by a Once object; "
                  "choose another name or delete the object", reason="MISMATCH")


class SharedCall:
    """One call for the once of a key, and the run of the function if the call is granted."""

    def __init__(self, calls: Calls, name: str) -> None:
        """Prepare a call with the trace and the lineage of its first caller."""
        self.name, self.what, self.link = name, f"flight {name}", calls.link
        self.callers: set[Caller] = set()
        self.grant: Grant | None = None
        self.result: bytes | BaseException | None = None
        self.traceback: TracebackType | None = None  # of the function's error, without the frames of any caller
        self.answered = Flag()  # it has a grant, or is done
        self.done = Flag()
        self.joined = Flag()  # set by each new caller, and replaced by `_admit_callers`
        self._asks_again = Flag()
        self._calls = calls.branch()
        self._job: Job[None] | None = None
        self._decisions: dict[str, object] = {}  # the first setdefault decides, without a mutex

    def start(self) -> None:
        """Hand the call to the client's thread."""
        self.link.sessions.closed.listen(self._finish)
        self._job = Job(self._ask(), self.done)
        self.link.keeper.advance(self._job)

    def choose(self, caller: Caller) -> bool:
        """Report whether this caller is the one whose function runs."""
        return self._decisions.setdefault("caller", caller) is caller

    def begin(self) -> bool:
        """Report whether the function may begin, and prepare its context. From now on the call needs no caller."""
        open_blocks.set(())  # the function can outlast its caller's wait, so it is no part of that caller's blocks
        _running.set((*[outer for outer in _running.get() if not outer.done.is_set], self))
        return bool(self._decisions.setdefault("runs", True))

    def has_begun(self) -> bool:
        """Report whether the function has begun."""
        return bool(self._decisions.get("runs"))

    def give_up(self) -> None:
        """End the call unless its function has begun."""
        if not self._decisions.setdefault("runs", False):
            self.end()

    def end(self) -> None:
        """End the call, and its hold if it still has one. Its function must not be running."""
        self._finish()
        if self._job:
            self._job.done.listen(self._calls.undo)

    async def complete(self, calls: Calls, grant: Grant, result: bytes | BaseException, keep: float) -> None:
        """Store the result of the function, and pass it to the callers unless the hold is lost first."""
        _admit(set(self.callers))
        try:
            await _store(calls, grant, result, keep)
        except Error as error:
            if grant.loss() or grant.ended:
                return
            result = error
            grant.session.in_doubt = True  # so it is closed, which ends the run if the next attempt fails too
            with contextlib.suppress(Error):  # otherwise each waiting process would run its function in vain
                await _store(calls, grant, error, keep)
        if isinstance(result, BaseException):
            self.traceback = result.__traceback__
            if not self.callers:
                self.link.log.report("failed", result, object=self.what,
                                     reason="the function failed after all callers had stopped waiting")
        self.result = result  # before the hold ends, because a shutdown then closes the client
        calls.finish(grant)
        self._finish()

    async def _ask(self) -> None:
        call = Call(self.what, "onces:begin", {"name": self.name}, Deadline(None), can_deadlock=True,
                    is_new_work=False, outlasts_outage=True, on_send=self._on_send)
        try:
            grant = None
            while not grant:
                try:
                    grant = await self._calls.hold(call)
                except Unavailable:  # no session could be opened
                    self.link.nodes.check_cluster(self.what)
            if grant.token:
                self.grant = grant
                grant.lost.listen(self._finish)  # the function may hang, so callers must not wait for it after a loss
                self.answered.set()
                return
            panicked = grant.answer.get("end") == "ONCE_END_PANICKED"  # no flight ends so
            self.result = b"" if panicked else base64.b64decode(grant.answer.get("result", ""))
            self._calls.finish(grant)
        except Exception as error:
            _admit(set(self.callers))
            self.result = error
        self._finish()

    def _on_send(self, session: Session, request: Request) -> None:
        self._asks_again.set()
        self._asks_again, self.joined = Flag(), Flag()
        _admit(set(self.callers))
        self.link.keeper.spawn(self._admit_callers(session, request), self.answered, self._asks_again)

    async def _admit_callers(self, session: Session, request: Request) -> None:
        """Repeat the request with `try` for new callers. BUSY proves that it was undecided when they joined."""
        body, replaced = {**(request.body or {}), "try": True, "wait_limit": None}, self._asks_again
        while await self.joined.wait() and not (self.answered.is_set or replaced.is_set):
            self.joined = Flag()
            callers, session.in_doubt = set(self.callers), True
            try:
                await self.link.nodes.send(Request(request.path, body, request.cluster, outlasts_outage=True))
            except Refused as refusal:
                if refusal.reason == "BUSY":
                    _admit(callers)

    def _finish(self) -> None:
        # If two threads get here at once, one may remove a later call. That call only gains no more callers.
        if self.link.flights.get(self.name) is self:
            self.link.flights.pop(self.name, None)
        self.link.sessions.closed.forget(self._finish)
        if self.grant:
            self.grant.lost.forget(self._finish)
        self.done.set()
        self.answered.set()


def _admit(callers: set[Caller]) -> None:
    for caller in callers:
        caller.admitted = True


async def _store(calls: Calls, grant: Grant, result: bytes | BaseException, keep: float) -> None:
    if isinstance(result, BaseException):
        result, keep = format_error(result), 0
    fields = {"run": grant.request_id, "result": encode(result),
              "keep": format_duration(keep) if keep else _ONLY_FOR_WAITERS}
    await calls.change_hold(grant, "onces:complete", fields, outlasts_outage=True)


class Caller:
    """The part of one thread or task in one shared call. Call `close` in the end."""

    call: SharedCall  # set by `join`

    def __init__(self, name: str, deadline: Deadline) -> None:
        """Name the once."""
        self.must_start = False  # the call or the function; if it leaves instead, the others must call again
        self.admitted = False  # it is known to have joined before the cluster decided the result
        self._name = name
        self._deadline = deadline
        self._chosen = False

    async def join(self, calls: Calls) -> Grant | None:
        """Wait for the answer to the call, or for the deadline. Return the grant if this caller's function must run."""
        stops = calls.stops_of_new_work()
        try:
            if any(stop.is_set for stop in stops):
                raise Stopped
            self._enter(calls)
            await within(self.call.answered.wait(self._deadline.left()), math.inf, *stops)
        except Stopped:
            raise ClientClosed(f"flight {self._name}: the client is shutting down") from None
        if not self.call.grant or self.call.done.is_set:
            return None
        self.must_start = True  # first, because a signal handler can raise an exception after any step
        self.must_start = self._chosen = self.call.choose(self)
        if self not in self.call.callers:  # its task was cancelled meanwhile
            self.close()
        return self.call.grant if self._chosen else None

    def result(self) -> bytes | None:
        """Return the result after the wait, or raise its error. None means that the caller must call again."""
        call = self.call
        done = call.done.is_set  # it is set after the result
        if self.admitted and isinstance(call.result, BaseException):
            raise call.result.with_traceback(call.traceback)
        if self.admitted and isinstance(call.result, bytes):
            return call.result
        if not done or self._deadline.left() <= 0:
            state = "; the function is still running in this process" if call.has_begun() and not done else ""
            raise NotAcquired(f"{call.what}: no result within the timeout{call.link.nodes.faults()}{state}")
        if self._chosen and call.grant and call.has_begun() and not call.grant.loss():  # it would do the same again
            raise Error(f"{call.what}: the function was cancelled or released its hold; it must return or raise")
        return None

    def close(self) -> None:
        """Leave the call. The last caller gives it up. This can be repeated."""
        if hasattr(self, "call"):
            self.call.callers.discard(self)
            if self.must_start or not self.call.callers:
                self.call.give_up()

    def _enter(self, calls: Calls) -> None:
        for outer in _running.get():
            if outer.name == self._name and outer.link is calls.link and not outer.done.is_set:
                raise ReentrantUse(f"{outer.what}: the function requested its own key, which would deadlock; "
                                   "use another key")
        self.call = new = SharedCall(calls, self._name)
        self.must_start = True
        if not calls.has_lineage():  # a call that names holds must end with the wait of their holder
            self.call = calls.link.flights.setdefault(self._name, new)
        self.call.callers.add(self)
        self.call.joined.set()
        if self.call is new:
            new.start()
        self.must_start = False
