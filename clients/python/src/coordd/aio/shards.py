"""Routing to the owners of shards, for tasks."""

from __future__ import annotations

import contextlib
import operator
import zlib
from collections.abc import AsyncIterator

from .._core import arguments
from .._core.runner import Runner
from .._core.shards import MAX_SHARDS, OwnersWatch, ShardSet
from ..holder import Holder
from ._style import run


class Shards:
    """Tells which worker owns a key. Workers are Go programs or `coordctl shards`. `AsyncClient.shards` makes one.

    The `value` of an owner is that of its worker, such as an address, and its `token` is the term. A shard can move at
    any time, so a worker must refuse requests for shards that it does not own.
    """

    def __init__(self, runner: Runner, name: str, n: int) -> None:
        """Name the set. Use `AsyncClient.shards` instead."""
        self.n = arguments.check_count("n", n, MAX_SHARDS)
        self.name = arguments.check_name(name, reserve=len(f"/{self.n - 1}"))
        self._runner = runner
        self._shards = ShardSet(self.name, self.n)

    def of(self, key: str) -> int:
        """Return the shard of a key, from 0 to n-1. It is the same in all languages, and does not ask the cluster."""
        return zlib.crc32(arguments.key_bytes(key)) % self.n

    async def owner(self, shard: int) -> Holder | None:
        """Ask the cluster who owns a shard. Returns None if nobody does.

        Raises Unavailable, or Refused with the reason "MISMATCH" if the workers have another n.
        """
        if not 0 <= operator.index(shard) < self.n:
            raise ValueError(f"shard is {shard}; choose 0 to {self.n - 1}")
        return await run(self._runner, lambda calls: self._shards.owner(calls, int(shard)))

    async def observe(self) -> AsyncIterator[list[Holder | None]]:
        """Yield a new list of all n owners, at first and after changes. None means that a shard has no owner.

        It goes on through outages. A loop that falls far behind skips to the present state.
        Raises ClientClosed, or Refused, with the reason "MISMATCH" if the workers have another n.
        """
        with contextlib.closing(OwnersWatch(self._shards)) as watch:
            while True:
                for owners in await run(self._runner, watch.next):
                    yield owners
