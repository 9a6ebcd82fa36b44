"""The calls of a map, and its watch (rules K15 and K17). Keys and values are passed as the API has them."""

import base64
from dataclasses import dataclass
from typing import Any, Literal

from .calls import Call, Calls
from .messages import Json, parse_value
from .watch import Watch


@dataclass(frozen=True)
class Change:
    """An event yielded by `Map.watch`."""

    type: Literal["stored", "deleted", "synced"]
    """The event type. A "synced" event has no key and signals that the whole map has been reported."""
    key: str = ""
    value: Any = None
    """The new value or, for a deleted entry, its last value."""
    revision: int = 0
    """The cluster revision at which the change happened."""


@dataclass(frozen=True)
class Entries:
    """A map with the codec json."""

    name: str
    options: Json

    async def load(self, calls: Calls, key: str) -> str | None:
        """Return the value of a key, or None."""
        answer = await calls.read("maps:load", name=self.name, key=key, codec="json")
        return str(answer["value"]) if answer and answer["found"] else None

    async def range(self, calls: Calls) -> Json:
        """Return all entries, and the revision."""
        return await calls.read("maps:range", name=self.name, codec="json") or {}

    async def update(self, calls: Calls, verb: str, **op: str) -> str | None:
        """Make a change. Return the previous value, which is "" for some verbs, or None if the key was not found."""
        fields = {"op": {"name": self.name, "verb": f"MAP_VERB_{verb}", "codec": "json", **self.options, **op}}
        answer = await calls.change(Call(f"map {self.name}", "maps:update", fields))
        return str(answer["previous"]) if answer and answer["found"] else None

    async def update_if(self, calls: Calls, verb: str, key: str, old: str, **op: str) -> bool:
        """Make a comparing change if the key has a value that equals `old`, however it is encoded."""
        while (present := await self.load(calls, key)) is not None and parse_value(present) == parse_value(old):
            if await self.update(calls, verb, key=key, old=present, **op) is not None:
                return True
        return False


def parse_key(text: str) -> str:
    """Return a key that the API has as bytes. Those of other languages need not be UTF-8."""
    return base64.b64decode(text).decode(errors="surrogateescape")


class MapWatch(Watch[Change]):
    """Reports the entries of a map, and then their changes."""

    def __init__(self, entries: Entries) -> None:
        """Name the map."""
        super().__init__(f"map {entries.name}", kind="map", name=entries.name)
        self._entries = entries
        self._reported: dict[str, str] = {}

    async def _events(self, calls: Calls) -> list[Change]:
        if self._revision is None:
            return await self._compare(calls)
        response, events = await self._read(calls), []
        if int(response.get("skipped", 0)):
            self._begin_again()
            return []
        for change in response.get("changes", []):
            if change["type"] == "CHANGE_TYPE_STORED":
                events.append(self._stored(change["key"], change["data"], change["revision"]))
            elif change["type"] == "CHANGE_TYPE_DELETED" and change["key"] in self._reported:
                events.append(self._deleted(change["key"], change["revision"]))
            elif change["type"] == "CHANGE_TYPE_REMOVED":
                self._begin_again()
                break
        return events

    async def _compare(self, calls: Calls) -> list[Change]:
        """Read the map and return the changes that have not been reported yet."""
        answer = await self._entries.range(calls)
        present, revision = {entry["key"]: entry for entry in answer["entries"]}, answer["revision"]
        self._revision, self._cluster = revision, calls.nodes.cluster
        events = [self._deleted(key, revision) for key in list(self._reported) if key not in present]
        events += [self._stored(key, entry["value"], entry["revision"]) for key, entry in present.items()
                   if entry["value"] != self._reported.get(key)]
        return [*events, Change("synced", revision=int(revision))]

    def _stored(self, key: str, value: str, revision: str) -> Change:
        self._reported[key] = value
        return Change("stored", parse_key(key), parse_value(value), int(revision))

    def _deleted(self, key: str, revision: str) -> Change:
        return Change("deleted", parse_key(key), parse_value(self._reported.pop(key)), int(revision))
