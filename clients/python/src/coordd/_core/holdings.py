"""Tells which hold a release, or the end of a `with` block, means. Only the program's threads use this module."""

from __future__ import annotations

import _thread
import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, Protocol, TypeVar

from ..errors import ReentrantUse
from .blocks import Block
from .grant import Grant
from .operations import Holdable


class _Hold(Protocol):
    _grant: Grant
    _entered: bool


H = TypeVar("H", bound=_Hold)


@dataclass
class Origin:
    """How a hold was acquired."""

    target: Holdable
    handle: object  # the Lock or the Semaphore
    owner: object  # the thread or the task
    block: Block | None  # None after a plain `acquire`
    is_running: Callable[[], bool]  # asked by the owner: whether it still runs the code that has acquired the hold

    @property
    def paired(self) -> bool:
        """Whether one method `__exit__` is known to end the hold."""
        return self.block is not None and self.block.paired


class Holdings(Generic[H]):
    """The holds of a client's locks and semaphores, each with its origin."""

    def __init__(self) -> None:
        """Begin without holds."""
        self._origins: dict[H, Origin] = {}
        self._by_object: dict[tuple[str, str], dict[H, Origin]] = {}  # by kind and name, in the order of acquisition
        self._mutexes: dict[int, Any] = {}  # by process id, because a thread may have it during a fork

    def add(self, hold: H, origin: Origin) -> None:
        """Remember a hold."""
        with self._mutex:
            self._origins[hold] = origin
            for name in origin.target.names:
                self._by_object.setdefault((origin.target.kind, name), {})[hold] = origin

    def remove(self, hold: H) -> None:
        """Forget a hold, if it is known."""
        with self._mutex:
            if origin := self._origins.pop(hold, None):
                for name in origin.target.names:
                    holds = self._by_object.get((origin.target.kind, name), {})
                    holds.pop(hold, None)
                    if not holds:
                        self._by_object.pop((origin.target.kind, name), None)

    def find(self, target: Holdable, handle: object, owner: object) -> list[H]:
        """Return the holds of an object, first those that the owner most likely means with this handle."""
        holds = self._latest_first(target)
        return sorted((hold for hold in holds if not hold._grant.ended or hold._grant.loss()), key=lambda hold: (
            holds[hold].handle is not handle, holds[hold].owner is not owner, hold._entered, bool(hold._grant.loss())))

    def claim(self, target: Holdable, handle: object, owner: object, end: Block) -> H | None:
        """Return the hold that the end of a block releases, whether it is lost or not.

        A paired block gets its own hold. If it has given that up with `release`, it gets one that was acquired again,
        but never that of another paired block. Other calls of `__exit__` get the latest hold that fits them best.
        """
        own: H = end.hold
        if (origin := self._origins.get(own)) and origin.block is end and origin.handle is handle:
            return own

        def fit(hold: H) -> tuple[bool, ...]:
            origin = holds[hold]
            same_frame = not end.paired and origin.block is not None and origin.block.frame is end.frame
            return (origin.block is end, origin.handle is handle, same_frame or origin.owner is owner,
                    not origin.paired, same_frame, hold._entered)

        with self._mutex:
            holds = {hold: origin for hold, origin in self._latest_first(target).items()
                     if origin.block is end or not (origin.paired and end.paired)}
            hold = max(holds, key=fit, default=None)
            if hold:
                end.pair()
                holds[hold].block = end  # so that an end in another thread prefers another hold
            return hold

    def is_owner(self, hold: H, owner: object) -> bool:
        """Report whether this thread or task has acquired the hold."""
        origin = self._origins.get(hold)
        return origin is not None and origin.owner is owner

    def refuse_reentry(self, target: Holdable, owner: object, owner_kind: str) -> None:
        """Raise ReentrantUse if the owner holds one of the locks, and has not gone on to other work, as in a pool."""
        for name in target.names if target.kind == "lock" else ():
            holds = self._by_object.get(("lock", name))
            for hold, origin in dict(holds).items() if holds else ():
                if origin.owner is owner and not (hold._grant.ended or hold._grant.loss()) and origin.is_running():
                    raise ReentrantUse(f"lock {name}: this {owner_kind} already holds it, and locks are not "
                                       "re-entrant; pass the hold to the inner code instead of acquiring the lock "
                                       "again")

    @property
    def _mutex(self) -> Any:
        pid = os.getpid()
        return self._mutexes.get(pid) or self._mutexes.setdefault(pid, _thread.RLock())  # type: ignore[attr-defined]

    def _latest_first(self, target: Holdable) -> dict[H, Origin]:
        holds = dict(self._by_object.get((target.kind, target.names[0]), {}))
        return {hold: origin for hold, origin in reversed(holds.items()) if origin.target.names == target.names}
