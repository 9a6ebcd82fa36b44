"""Reads the input of a bulk send in the caller's thread."""

from collections.abc import AsyncIterable, Iterable

from .._core.waiting import Flag

Items = Iterable[object]

END = object()


class Input:
    """An iterable of the program. See the class of this name for asyncio."""

    def __init__(self, items: Items, failed: Flag) -> None:
        """Start the iteration. The flag is unused, because a thread cannot be woken from a blocked iterator."""
        if isinstance(items, AsyncIterable) and not isinstance(items, Iterable):
            raise TypeError("items is an asynchronous iterable; use AsyncClient")
        self._iterator = iter(items)

    def __enter__(self) -> Input:
        """Return the input."""
        return self

    def __exit__(self, *_: object) -> None:
        """Leave the iterator open, as a `for` loop does."""

    def read(self) -> object:
        """Return the next item, or END."""
        return next(self._iterator, END)

    def pause(self) -> None:
        """Do nothing, because threads are preempted."""
