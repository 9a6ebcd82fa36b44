"""Finds and follows the owners of a set of shards (rules K22 and K23)."""

import re
from dataclasses import dataclass

from ..errors import Refused
from ..holder import Holder
from .calls import Calls
from .messages import Json, is_delayed, parse_holder
from .operations import describe, leader
from .watch import Watch

MAX_SHARDS = 1_024

_PAGE_SIZE = 1_000
_NUMBER = re.compile("0|[1-9][0-9]{0,3}")


@dataclass(frozen=True)
class ShardSet:
    """The elections NAME/0 to NAME/n-1, and the semaphore NAME of their workers, whose limit is n."""

    name: str
    n: int

    @property
    def note(self) -> str:
        """The note of an owner that has the same n."""
        return f"one of {self.n} shards"

    def number(self, election: str) -> int | None:
        """Return the shard that an election is in a set of this name and of any size, or None."""
        name, _, number = election.rpartition("/")
        return int(number) if name == self.name and _NUMBER.fullmatch(number) and int(number) < MAX_SHARDS else None

    async def owner(self, calls: Calls, shard: int) -> Holder | None:
        """Return the owner of a shard, or None."""
        owner = await leader(calls, f"{self.name}/{shard}")
        if not owner or owner.note != self.note:
            await self.check_limit(calls)
        return owner

    async def check_limit(self, calls: Calls) -> None:
        """Raise Refused if the workers have another number of shards."""
        limit = int((await describe(calls, "semaphore", self.name)).get("limit", 0))
        if limit and limit != self.n:
            raise Refused(f"shards {self.name}: requested {self.n} shards, but the set has {limit}; use the existing "
                          "count, or stop all workers and delete the semaphore with this name", reason="MISMATCH")


class OwnersWatch(Watch[list[Holder | None]]):
    """Reports the owners of all shards."""

    def __init__(self, shards: ShardSet) -> None:
        """Name the set."""
        super().__init__(f"shards {shards.name}", kind="election", prefix=f"{shards.name}/")
        self._shards = shards
        self._owners: list[Holder | None] = []
        self._terms: list[int] = []  # the highest term seen for each shard, even if the shard has no owner
        self._reported: list[tuple[int, str] | None] = []

    async def _events(self, calls: Calls) -> list[list[Holder | None]]:
        is_first = self._revision is None
        if not (response := await self._read(calls)):
            return []
        try:
            if is_first or int(response.get("skipped", 0)):
                await self._list(calls)
            else:
                await self._apply(calls, response.get("changes", []))
        except BaseException:  # the stream has moved past a response that was not applied
            self._begin_again()
            raise
        before, self._reported = self._reported, [(each.token, each.value) if each else None for each in self._owners]
        return [] if before == self._reported else [list(self._owners)]

    async def _list(self, calls: Calls) -> None:
        await self._shards.check_limit(calls)
        self._owners, self._terms = [None] * self._shards.n, [0] * self._shards.n
        token = ""
        while True:
            page = await calls.read("objects", kind="election", prefix=f"{self._shards.name}/",
                                    page_size=str(_PAGE_SIZE), page_token=token) or {}
            for election in page.get("objects", []):
                if (shard := self._shards.number(election["name"])) is not None and (party := election.get("holder")):
                    self._update(shard, parse_holder(party), owns=not is_delayed(party))
            if not (token := page.get("next_page_token", "")):
                return

    async def _apply(self, calls: Calls, changes: list[Json]) -> None:
        other_note = False
        for change in changes:
            if (shard := self._shards.number(change["name"])) is not None:
                holder, granted = parse_holder(change), change["type"] == "CHANGE_TYPE_GRANTED"
                other_note |= granted and holder.note != self._shards.note
                self._update(shard, holder, owns=granted or change["type"] == "CHANGE_TYPE_PROCLAIMED")
        if other_note:
            await self._shards.check_limit(calls)

    def _update(self, shard: int, holder: Holder, owns: bool) -> None:
        if shard < self._shards.n and holder.token >= self._terms[shard]:  # the list can be ahead of the stream
            self._owners[shard], self._terms[shard] = holder if owns else None, holder.token
