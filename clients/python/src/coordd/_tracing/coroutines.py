"""Inspects suspended coroutines."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType

_LINKS: dict[type, tuple[str, str]] = {
    CoroutineType: ("cr_frame", "cr_await"), AsyncGeneratorType: ("ag_frame", "ag_await"),
    GeneratorType: ("gi_frame", "gi_yieldfrom")}


def chain(awaited: object) -> Iterator[tuple[FrameType, object]]:
    """Yield a suspended coroutine and those that it awaits, each with its frame."""
    if getattr(awaited, "cr_running", False):  # reading its `cr_await` can crash Python 3.12
        return
    while awaited is not None:
        if link := _LINKS.get(type(awaited)):
            if frame := getattr(awaited, link[0]):
                yield frame, awaited
            awaited = getattr(awaited, link[1])
        else:  # a wrapper, such as the result of `__anext__`
            awaited = next((each for each in gc.get_referents(awaited) if type(each) in _LINKS), None)


def errors_in(coroutines: dict[FrameType, object]) -> list[BaseException]:
    """Return the exceptions that coroutines are handling or keep in variables."""
    referents = gc.get_referents(*coroutines, *coroutines.values())
    return [each for each in referents if issubclass(type(each), BaseException)]  # `isinstance` would evaluate proxies
