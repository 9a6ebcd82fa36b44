"""Tells which `__enter__` belongs to a call of `__exit__`.

Python passes nothing from one to the other. Many blocks may share one lock or semaphore, and a block in a generator
may end in another thread or task and in any order, so neither the object nor the thread identifies a block.

But `with`, `async with` and the exit stacks of contextlib all look up `__exit__` before they call `__enter__`, and
call the method that they found (PEP 343). So each lookup returns a new method with a Block of its own, and the next
`__enter__` from the same frame is paired with that Block.

A class that wraps a lock looks up `__exit__` only at the end. Its two calls get different Blocks, which have the same
frame: that of the `with` statement around the wrapper.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import FrameType, MethodType, TracebackType
from typing import Optional, TypeVar, cast
from weakref import WeakValueDictionary

S = TypeVar("S")
R = TypeVar("R")
_Kind = Optional[type[BaseException]]
_Error = Optional[BaseException]
_Traceback = Optional[TracebackType]

_WRAPPERS = {"__enter__", "__exit__", "__aenter__", "__aexit__", "enter_context", "enter_async_context"}


class Block:
    """The start or the end of a `with` block, or both if it is paired."""

    def __init__(self, frame: FrameType) -> None:
        """Find the frame of the statement, which is this one or one of its callers."""
        while frame.f_code.co_name in _WRAPPERS and frame.f_back:
            frame = frame.f_back
        self.frame: FrameType | None = frame

    @property
    def paired(self) -> bool:
        """Whether one method `__exit__` is known to end the block."""
        return self.frame is None

    def pair(self) -> None:
        """Mark the block as paired. It lets go of its frame, which could keep an abandoned generator from ending."""
        self.frame = None


# The latest lookup of each frame, by the id of the frame, until the method is paired, called or discarded.
_lookups: WeakValueDictionary[int, Block] = WeakValueDictionary()


def begin() -> Block:
    """Return the block that the caller, a method `__enter__` or `__aenter__`, begins."""
    block = Block(sys._getframe(1))
    if looked_up := _lookups.pop(id(block.frame), None):
        looked_up.pair()
    return looked_up or block


def ends_block(
    method: Callable[[S, Block, _Kind, _Error, _Traceback], R]
) -> Callable[[S, _Kind, _Error, _Traceback], R]:
    """Decorate a method `__exit__` or `__aexit__`, which then gets its block as the first argument."""
    return cast(Callable[..., R], _Exit(method))


class _Exit:
    def __init__(self, method: Callable[..., object]) -> None:
        self._method = method

    def __get__(self, handle: object, _: type | None = None) -> Callable[..., object]:
        block = Block(sys._getframe(1))
        _lookups[id(block.frame)] = block

        def end(handle: object, kind: _Kind, error: _Error, at: _Traceback) -> object:
            _lookups.pop(id(block.frame), None)
            return self._method(handle, block, kind, error, at)

        end.__name__, end.__doc__ = self._method.__name__, self._method.__doc__
        if handle is None:
            return end
        return MethodType(end, handle)
