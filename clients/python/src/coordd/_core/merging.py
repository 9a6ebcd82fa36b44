"""Merges the calls of a local queue, so that they share a commit (rule K33).

A caller that finds the queue empty makes its own call. The others leave theirs to the client's thread and only wait for
the result, so a caller that is interrupted, or whose event loop is blocked, affects nobody else.
"""

import contextlib
import copy
import math
from collections.abc import Callable, Coroutine, Hashable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from ..errors import ClientClosed, OutcomeUnknown, Refused
from . import native
from .grant import Grant
from .messages import Json
from .nodes import Request
from .sessions import CLOSED, LOST_BY_CLOSE, Session, Sessions
from .waiting import Deadline, Flag, Job, Stopped, Turns, Wait, within

if TYPE_CHECKING:
    from .calls import Call, Calls

_LONGEST_SOLO = 16  # calls that are made alone after merged calls have failed repeatedly
_GATHER_WAIT = 0.005  # seconds for the callers of a merged call to wake up and queue their next calls

type OnSend = Callable[[Session, Request], None]


@dataclass(slots=True)
class Merge:
    """Describes how a call can join others."""

    # Makes the calls without blocking, and returns the answers or grants of the prefix that succeeded.
    together: Callable[[Calls, list[Call], OnSend], Coroutine[Any, Any, Sequence[Json | Grant]]]
    settings: Hashable  # equal for all calls that are merged
    size: int
    room: int  # limits the sum of their sizes
    first_limit: int = 1_024  # on their number; it then adapts to how many succeed


class _Queued(Flag):
    """A queued call. The flag is set once it has an outcome. Only the client's thread assigns the fields."""

    outcome: Json | Exception | None = None
    taken: Flag | None = None  # while the call is being made; the flag is set when that ends
    is_merged = False
    is_due = False  # its deadline has passed

    def __init__(self, calls: Calls, call: Call, merge: Merge, deadline: Deadline, changes: bool) -> None:
        super().__init__()
        self.calls, self.call, self.merge, self.deadline, self.changes = calls, call, merge, deadline, changes
        self.left = Flag()  # the caller no longer waits

    def finish(self, outcome: Json | Exception | None) -> None:
        if not self.is_set:
            self.outcome = outcome
        self.set()  # even a second time, so that a late grant is undone

    def fits(self, first: _Queued) -> bool:
        same_trace = self.calls.traceparent == first.calls.traceparent  # the cluster stores it with a hold
        return self.merge.settings == first.merge.settings and (self.changes or same_trace)

    def mark_due(self) -> None:
        if not self.is_due:  # with the old deadline, a blocked event loop would look like an outage
            self.is_due, self.call = True, replace(self.call, deadline=Deadline(0))

    def unknown(self, why: str) -> OutcomeUnknown:
        return OutcomeUnknown(f"{self.call.what}: the call may or may not have taken effect: {why}")


class Merger(Turns):
    """A local queue whose first call takes the calls behind it along."""

    def __init__(self) -> None:
        """Start empty."""
        super().__init__(1)
        self._queue: dict[_Queued, None] = {}  # a set in the order of arrival
        # Only the client's thread assigns these fields.
        self._serving = False
        self._gave_up = Flag()  # wakes the merged call, which replaces it
        self._limit = 0  # on the number of merged calls
        self._solo = 0  # how many calls must be made alone before the next merge
        self._next_solo = 1

    async def make(self, calls: Calls, call: Call, merge: Merge, deadline: Deadline, changes: bool) -> Json | None:
        """Make a call in its turn, or at its deadline. See `Calls.make`."""
        if not (self._tickets or self._queue or self._serving):
            return await self.run(lambda: calls.make(call, changes), deadline)
        queued = _Queued(calls, call, merge, deadline, changes)
        keeper, closed = calls.link.keeper, calls.sessions.closed
        try:
            self._queue[queued] = None
            if not self._serving:
                keeper.spawn(self._serve(calls.sessions), closed)
            while not queued.is_set and not closed.is_set and (left := deadline.left()) > 0:
                await Wait(until=native.monotonic() + left, flags=(queued, closed), passive=True)
            if not queued.is_set:
                keeper.spawn(self._go_ahead(queued), closed, queued.left)
            while not queued.is_set and not closed.is_set:
                await Wait(flags=(queued, closed), passive=True)
            is_taken = queued.taken  # first, because the client's thread clears it after setting the flag
            if not queued.is_set:
                raise queued.unknown(LOST_BY_CLOSE) if is_taken and changes else ClientClosed(CLOSED)
            if isinstance(queued.outcome, Exception):
                raise queued.outcome
            return queued.outcome
        except BaseException:
            queued.left.set()
            self._gave_up.set()
            queued.listen(calls.undo)
            raise
        finally:
            self._queue.pop(queued, None)
            queued.left.set()

    async def _serve(self, sessions: Sessions) -> None:
        """Make the queued calls until none is left. Callers may start this several times."""
        while self._queue and not (self._serving or sessions.is_closing):
            self._serving = True
            try:
                await self.run(self._serve_front)
            finally:
                self._serving = False  # before the look at the queue, so that a later caller starts this again

    async def _serve_front(self) -> None:
        if len(front := self._front()) < 2:
            self._solo -= bool(self._solo)
            for queued in front:
                await self._make_alone(queued)
            return
        taken = Flag()
        for queued in front:
            queued.taken, queued.is_merged = taken, True
        await self._make_together(front)
        for queued in front:
            queued.taken, queued.is_merged = None, False
            if queued.is_set:
                self._queue.pop(queued, None)
        taken.set()
        gathering = Deadline(_GATHER_WAIT)  # otherwise the first caller to return would take a commit for itself
        for queued in reversed(front):
            if queued.is_set and not queued.left.is_set:
                await queued.left.wait(gathering.left())

    def _front(self) -> list[_Queued]:
        """Return the calls that go next."""
        front: list[_Queued] = []
        size = 0
        for queued in list(self._queue):
            if queued.is_due or queued.left.is_set:
                self._queue.pop(queued, None)
                continue
            size += queued.merge.size
            if not front:
                self._limit = self._limit or queued.merge.first_limit
            elif self._solo or len(front) >= self._limit or size > queued.merge.room or not queued.fits(front[0]):
                break
            front.append(queued)
        return front

    async def _make_alone(self, queued: _Queued) -> None:
        self._queue.pop(queued, None)
        queued.taken = queued.left
        if queued.deadline.left() <= 0:
            queued.mark_due()
        with contextlib.suppress(Stopped):
            await within(_finish(queued), math.inf, queued.left)

    async def _make_together(self, front: list[_Queued]) -> None:
        """Give an outcome to the calls that get one. The others stay queued."""
        try:
            results = await self._await_results(front)
        except Stopped:
            return
        except Refused:  # a call on its own might succeed, and otherwise gets its own error
            results = []
        except Exception as error:
            for queued in front:
                queued.finish(copy.copy(error))
            return
        for queued, result in zip(front, results):
            queued.finish(queued.calls.adopt(result).answer if isinstance(result, Grant) else result)
        if results:
            self._next_solo = 1
        if len(results) == len(front):
            self._limit = max(self._limit, 2 * len(results))
        else:  # the cluster also logs the calls that fail, and they delay the one that has to wait
            self._limit = max(2 * len(results), 2) if front[0].changes else 2
            self._solo, self._next_solo = self._next_solo, min(2 * self._next_solo, _LONGEST_SOLO)

    async def _await_results(self, front: list[_Queued]) -> Sequence[Json | Grant]:
        """Make a merged call. Raise Stopped if all callers give up, or if one does while no change is in doubt."""
        first, requests = front[0], list[Request]()
        job = Job(first.merge.together(first.calls.detach(), [queued.call for queued in front],
                                       lambda _, request: requests.append(request)))
        try:
            while wait := job.step():
                self._gave_up = Flag()
                if first.changes and not any(request.in_doubt for request in requests):
                    if any(queued.is_due or queued.left.is_set for queued in front):
                        raise Stopped
                elif all(queued.left.is_set for queued in front):
                    raise Stopped
                wait.flags += (self._gave_up,)
                await wait
        finally:
            job.close()
        return job.result()

    async def _go_ahead(self, queued: _Queued) -> None:
        """Give a call whose deadline has passed its one chance (rule K9), unless it is being made."""
        queued.mark_due()
        if (taken := queued.taken) and queued.is_merged:
            self._gave_up.set()
            if not await taken.wait(queued.call.patience()):
                error = queued.calls.no_answer(queued.call)
                queued.finish(queued.unknown(str(error).removeprefix(f"{queued.call.what}: "))
                              if queued.changes else error)
        if not (queued.is_set or queued.taken):
            await self._make_alone(queued)


async def _finish(queued: _Queued) -> None:
    try:
        queued.finish(await queued.calls.make(queued.call, queued.changes))
    except Exception as error:
        queued.finish(error)
