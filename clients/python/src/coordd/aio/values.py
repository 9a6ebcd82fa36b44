"""Onces and maps for tasks. Their values are JSON of at most 64 KiB, so a tuple comes back as a list."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

from .._core import arguments, operations
from .._core.arguments import map_key, map_value
from .._core.maps import Change, Entries, MapWatch, parse_key
from .._core.messages import parse_value
from .._core.runner import Runner
from .._core.spans import Subject
from . import _style
from ._style import run
from .hold import Hold

_MISSING = object()


class Once:
    """Runs a function in one of many processes, and gives its value to all. `AsyncClient.once` makes one."""

    def __init__(self, runner: Runner, name: str, keep: float, interrupt: bool) -> None:
        """Name the once. Use `AsyncClient.once` instead."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._once = operations.Once(f"once {name}", name)
        self._keep = arguments.check_keep(keep, "keep the value for good")
        self._interrupt = interrupt

    async def do(self, function: Callable[[Hold], object], timeout: float | None = None) -> Any:
        """Return the stored value. If there is none, call the function and store what it returns, while others wait.

        If the function raises an exception or its process dies, the next caller runs it, with a greater `hold.token`.
        Raises NotAcquired if another one still runs it after `timeout` seconds, HoldLost, OutcomeUnknown or
        Unavailable. A function that calls its own once waits for itself.
        """
        _style.check_function(function)
        subject = Subject("once", self.name, "exclusive")
        begun = await run(self._runner, lambda calls: self._once.begin_value(calls, timeout), subject)
        if isinstance(begun, bytes):
            return json.loads(begun)
        grant = begun
        async with Hold(self._runner, grant, self._interrupt, function=function) as hold:
            value = arguments.element(await _style.call_program(function, hold))
            if not await run(
                self._runner, lambda calls: self._once.complete(calls, grant, value, self._keep), to_the_end=True
            ):
                raise grant.error()
        return json.loads(value)

    async def done(self) -> bool:
        """Ask the cluster whether there is a value."""
        return await run(self._runner, self._once.is_done)


class Map:
    """A small dict with str keys for many processes. `AsyncClient.map` makes one.

    It has at most 4,096 entries and 512 KiB. Each method is one atomic step in the cluster, and raises Unavailable or
    Refused. Those that change something also raise OutcomeUnknown.
    """

    def __init__(self, runner: Runner, name: str, idle_timeout: float | None) -> None:
        """Name the map. Use `AsyncClient.map` instead."""
        self.name = arguments.check_name(name)
        self._runner = runner
        self._entries = Entries(name, arguments.idle_timeout(idle_timeout))

    async def get(self, key: str, default: object = None) -> Any:
        """Return the value of a key, or the default."""
        value = await run(self._runner, lambda calls: self._entries.load(calls, map_key(key)))
        return default if value is None else parse_value(value)

    async def copy(self) -> dict[str, Any]:
        """Return all entries at one moment, in the order of their keys."""
        answer = await run(self._runner, self._entries.range)
        return {parse_key(entry["key"]): parse_value(entry["value"]) for entry in answer["entries"]}

    async def set(self, key: str, value: object) -> None:
        """Store a value."""
        await self._update("STORE", key=map_key(key), value=map_value(value))

    async def setdefault(self, key: str, default: object = None) -> Any:
        """Store the default unless the key has a value. Return the value that it has now."""
        value = map_value(default)
        return parse_value(await self._update("LOAD_OR_STORE", key=map_key(key), value=value) or value)

    async def pop(self, key: str, default: object = _MISSING) -> Any:
        """Remove a key, and return its value or the default. Raises KeyError if there is neither."""
        value = await self._update("LOAD_AND_DELETE", key=map_key(key))
        if value is None and default is _MISSING:
            raise KeyError(key)
        return default if value is None else parse_value(value)

    async def compare_and_swap(self, key: str, old: object, new: object) -> bool:
        """Store the new value if the key has one that equals `old`, and report whether it had."""
        return await self._update_if("COMPARE_AND_SWAP", key, old, value=map_value(new))

    async def compare_and_delete(self, key: str, old: object) -> bool:
        """Remove a key if its value equals `old`, and report whether it did."""
        return await self._update_if("COMPARE_AND_DELETE", key, old)

    async def clear(self) -> None:
        """Remove all entries."""
        await self._update("CLEAR")

    async def watch(self) -> AsyncIterator[Change]:
        """Yield each entry as "stored", then "synced", and then each change in order.

        It goes on through outages. A loop that falls far behind gets the difference to the present entries, and
        another "synced". Raises Refused or ClientClosed.
        """
        with contextlib.closing(MapWatch(self._entries)) as watch:
            while True:
                for change in await run(self._runner, watch.next):
                    yield change

    async def _update(self, verb: str, **op: str) -> str | None:
        return await run(self._runner, lambda calls: self._entries.update(calls, verb, **op))

    async def _update_if(self, verb: str, key: str, old: object, **op: str) -> bool:
        op.update(key=map_key(key), old=map_value(old))
        return await run(self._runner, lambda calls: self._entries.update_if(calls, verb, **op))
