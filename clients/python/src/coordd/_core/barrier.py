"""A barrier, made of other primitives so that a party that dies stops counting.

The objects of the barrier NAME are:

    semaphore NAME/barrier         has one permit per party; the permit's slot number is the party's index
    map NAME/barrier               stores the current round's random ID and whether the round is broken
    wait group NAME/barrier/ROUND  counts the parties that have arrived; each uses the session that holds its permit
    once NAME/barrier/ROUND        stores the round's result, which the parties wait for

The first result that is stored in the once decides the round. Everybody who sees it moves the map on before going on
themselves, so the barrier does not depend on any one process.
"""

import contextlib
import json
import math
import secrets
from dataclasses import dataclass

from ..errors import Error, HoldLost
from .calls import Call, Calls
from .grant import Grant
from .maps import Entries
from .messages import encode, parse_value
from .operations import Holdable, Once, describe
from .waiting import Deadline, Stopped, within

NAME_RESERVE = 25  # bytes that the names of the objects add
PASSED, BROKEN, _RESET = b'"passed"', b'"broken"', b'"reset"'
_KEY = encode(b'"round"')
_KEEP_RESULT = 600.0  # seconds for which a party that was paused can still learn the result


@dataclass(frozen=True)
class Round:
    """The value in the map."""

    id: str
    broken: bool = False

    def encode(self) -> str:
        """Return the value as the API has it. Equal rounds have equal bytes."""
        return encode(json.dumps([self.id, self.broken]).encode())


@dataclass
class Arrival:
    """A party in a round. Either the round has a result, or this party must run the action and give it one."""

    round: Round
    result: Grant | bytes
    permit: Grant | None = None

    @property
    def index(self) -> int:
        """The number of the party in its round."""
        return int(self.permit.answer["slots"][0]) if self.permit else -1


class Rounds:
    """The operations of one barrier."""

    def __init__(self, name: str, parties: int) -> None:
        """Name the barrier."""
        self._what = f"barrier {name}"
        self._name = f"{name}/barrier"
        self._parties = parties
        self._map = Entries(self._name, {})
        fields = {"name": self._name, "limit": parties}
        self._permits = Holdable("semaphore", (self._name,), "semaphores:acquire", fields)

    async def arrive(self, calls: Calls, deadline: Deadline, worker: object) -> Arrival:
        """Wait for the other parties. `worker` is the thread or task that would run the action. Call `leave` next."""
        permit = await self._permits.acquire(calls, deadline)
        if permit is None:
            return Arrival(await self.abort(calls), BROKEN)
        present = await self._present(calls)
        if present.broken:
            permit.abandon()
            return Arrival(present, BROKEN)
        once, result = self._once(present), None
        with contextlib.suppress(HoldLost, Stopped):  # a party that does not count any more breaks the barrier
            if await self._count(calls, present, permit, 1) == self._parties:
                run = await once.begin(calls)
                if isinstance(run, Grant):
                    run.worker = permit.worker = worker
                return Arrival(present, run, permit)
            result = await within(once.wait(calls, deadline), math.inf, permit.session.lost)
        return Arrival(present, result or await once.store(calls, BROKEN, _KEEP_RESULT), permit)

    async def leave(self, calls: Calls, arrival: Arrival, action_succeeded: bool) -> bool:
        """Give the round its result if that is this party's task, and make room. Report whether the round passed."""
        try:
            result = arrival.result
            if isinstance(result, Grant):
                once, run, result = self._once(arrival.round), result, PASSED if action_succeeded else BROKEN
                if not await once.complete(calls, run, result, _KEEP_RESULT):
                    result = await once.store(calls, BROKEN, _KEEP_RESULT)
            if arrival.permit:
                with contextlib.suppress(Error):  # the next party does whatever is missing
                    await self._advance(calls, arrival.round, result)
                    await self._uncount(calls, arrival.round, arrival.permit)
            return result == PASSED
        finally:
            if arrival.permit:
                arrival.permit.abandon()

    async def abort(self, calls: Calls) -> Round:
        """Break the barrier, and return the broken round."""
        while not (present := await self._present(calls)).broken:
            result = await self._once(present).store(calls, BROKEN, _KEEP_RESULT)
            await self._advance(calls, present, result)
            if result == BROKEN:
                break
        return present

    async def reset(self, calls: Calls) -> None:
        """End the current round and start a new one."""
        while not (present := await self._present(calls)).broken:
            if await self._once(present).store(calls, _RESET, _KEEP_RESULT) != BROKEN:
                break
        await self._advance(calls, present, _RESET)
        await self._delete_group(calls, present)

    async def is_broken(self, calls: Calls) -> bool:
        """Report whether the barrier is broken."""
        return (await self._present(calls)).broken

    async def waiting(self, calls: Calls) -> int:
        """Return the number of parties that are waiting in the current round."""
        present = await self._present(calls)
        group = {} if present.broken else await describe(calls, "wait_group", self._once(present).name)
        return int(group.get("held", 0))

    async def _present(self, calls: Calls) -> Round:
        """Return the round that is broken or has no result yet."""
        while True:
            stored = await self._map.load(calls, _KEY)
            if stored is None:
                await self._map.update(calls, "LOAD_OR_STORE", key=_KEY, value=_new_round().encode())
                continue
            present = Round(*parse_value(stored))
            result = None if present.broken else await self._once(present).wait(calls, Deadline(0))
            if result is None:
                return present
            await self._advance(calls, present, result)

    async def _advance(self, calls: Calls, ended: Round, result: bytes) -> None:
        following = Round(ended.id, broken=True) if result == BROKEN else _new_round()
        await self._map.update(calls, "COMPARE_AND_SWAP", key=_KEY, old=ended.encode(), value=following.encode())

    async def _count(self, calls: Calls, present: Round, permit: Grant, delta: int) -> int:
        answer = await calls.change_hold(permit, "waitgroups:add", {"name": self._once(present).name, "delta": delta})
        return int(answer["count"])

    async def _uncount(self, calls: Calls, ended: Round, permit: Grant) -> None:
        last = await self._count(calls, ended, permit, -1) == 0
        await calls.release(permit)
        if last:
            await self._delete_group(calls, ended)

    async def _delete_group(self, calls: Calls, ended: Round) -> None:
        """Delete the group of a round. If a party has died, it was cut short, and the cluster would keep it."""
        with contextlib.suppress(Error):  # normally, there is no such group
            group = {"kind": "KIND_WAIT_GROUP", "name": self._once(ended).name}
            await calls.change(Call(self._what, "objects:delete", group))

    def _once(self, of: Round) -> Once:
        return Once(self._what, f"{self._name}/{of.id}")


def _new_round() -> Round:
    return Round(secrets.token_hex(8))
