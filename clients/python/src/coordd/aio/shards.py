"""Shard routing for tasks."""

import contextlib
import operator
import zlib
from collections.abc import AsyncGenerator

from .._core import arguments
from .._core.runner import Runner
from .._core.shards import MAX_SHARDS, OwnersWatch, ShardSet
from ..holder import Holder
from ._style import run


class Shards:
    """Looks up which worker owns a key. Create one with `AsyncClient.shards`.

    The workers are Go programs or `coordctl shards` processes. Each owner has a `value` that the worker published,
    such as its address, and a fencing `token`. Shards can move at any time, so a worker must reject requests for
    shards that it does not own.
    """

    def __init__(self, runner: Runner, name: str, n: int) -> None:
        """Initialize the handle. Use `AsyncClient.shards` instead of calling this directly."""
        self.n = arguments.check_count("n", n, MAX_SHARDS)
        self.name = arguments.check_name(name, reserve=len(f"/{self.n - 1}"))
        self._runner = runner
        self._shards = ShardSet(self.name, self.n)

    def of(self, key: str) -> int:
        """Return the key's shard, from 0 to n-1. The result is computed locally and is the same in every language."""
        return zlib.crc32(arguments.key_bytes(key)) % self.n

    async def owner(self, shard: int) -> Holder | None:
        """Return the shard's current owner, or None if it is unassigned.

        Raises Refused with reason "MISMATCH" if the workers use a different shard count. May also raise
        Unavailable.
        """
        if not 0 <= operator.index(shard) < self.n:
            raise ValueError(f"shard is {shard}, but must be between 0 and {self.n - 1}")
        return await run(self._runner, lambda calls: self._shards.owner(calls, int(shard)))

    async def observe(self) -> AsyncGenerator[list[Holder | None]]:
        """Yield the list of shard owners, then a new list when owners change. Unassigned shards are None.

        The iterator reconnects after outages. If the consumer falls far behind, the iterator skips to the current
        state.

        May raise ClientClosed or Refused. The reason is "MISMATCH" if the workers use a different shard count.
        """
        with contextlib.closing(OwnersWatch(self._shards)) as watch:
            while True:
                for owners in await run(self._runner, watch.next):
                    yield owners
