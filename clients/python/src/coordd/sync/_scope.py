"""Tells from the stack whether a thread works under a hold, and whether it runs the program's own code."""

from __future__ import annotations

import enum
import functools
import inspect
import os
import signal
import sys
from collections.abc import Iterator
from types import CodeType, FrameType

from .._core.blocks import enters_block
from . import _bytecode

_STANDARD_LIBRARY = os.path.join(os.path.dirname(enum.Enum.__new__.__code__.co_filename), "")
_INTERMEDIARIES = ("coordd", "contextlib")  # between a statement of the program and the call that it makes
_DECORATORS = ("contextlib", "functools")  # the only standard modules through which an interrupt may pass
_ORDINARY_METHODS = ("__init__", "__call__", "__iter__", "__next__")  # other special ones may be part of a clean-up


class _Code(enum.Enum):
    OWN = enum.auto()
    CLIENT = enum.auto()
    STANDARD = enum.auto()
    LIBRARY = enum.auto()


class _Mark:
    """Tells a frame from a later one with the same id. A reference to the frame would keep all its variables alive."""

    def __call__(self, *_: object) -> None:
        """Do nothing: a frame has only one free field, that for its trace function."""


class Anchor:
    """A frame under which the work of a hold runs. It has no reference to the frame, so a generator can still end."""

    def __init__(self, frame: FrameType, is_block: bool) -> None:
        """Note the frame. If `is_block`, it runs a `with` statement whose end is that of the hold."""
        self.is_block = is_block
        self.line = frame.f_lineno
        self._id, self._code = id(frame), frame.f_code
        if not is_block:
            frame.f_trace = self._mark = frame.f_trace or _Mark()

    def is_frame(self, frame: FrameType) -> bool:
        """Report whether this is the frame."""
        if id(frame) != self._id or frame.f_code is not self._code:
            return False
        # The frame of a block outlives it. A tracer replaces the mark of other frames.
        return self.is_block or frame.f_trace is self._mark or not isinstance(frame.f_trace, (_Mark, type(None)))


class Scope:
    """The frames under which the work of a hold runs. Make it within the call that acquires or enters the hold.

    These are the frames of the `with` statement, and of those around the context managers that wrap it. Without such a
    statement, as with `acquire` or an ExitStack, it is the outermost of the program's functions that made the call.
    The frame of a framework that has called `__enter__` is none of them, because its thread goes on to other work.
    """

    def __init__(self, function: object = None) -> None:
        """Look at the stack. If the client has the `with` statement, it runs this function of the program there."""
        self._packages: set[str] = set()  # they are the program's own, wherever they are installed
        self._anchors: list[Anchor] = []
        self._consumers: list[Anchor] = []  # of a generator with the statement; it owns the hold, but ends no block
        self._error = sys.exc_info()[1]
        frame: FrameType | None = sys._getframe(1)  # of the client itself, so the search begins above it
        while frame and (frame := frame.f_back):
            package, enters = _package(frame), enters_block(frame)
            if package in _INTERMEDIARIES and not enters:
                continue
            if enters or not self._packages:
                self._packages.add(package)
            if enters:
                self._anchors.append(Anchor(frame, is_block=True))
            if not _wraps_block(frame):
                if not enters:
                    self._anchors += self._outermost_own(frame)
                elif frame.f_code.co_flags & inspect.CO_GENERATOR:
                    self._consumers = self._outermost_own(frame.f_back)
                break
        if function is not None:
            function = inspect.unwrap(getattr(function, "func", function))  # type: ignore[arg-type]
            self._packages.add(str(getattr(function, "__module__", "")).partition(".")[0])

    def is_running(self) -> bool:
        """Report whether the caller is part of the work that has the hold."""
        anchors = self._anchors + self._consumers
        return any(anchor.is_frame(frame) for frame in stack(sys._getframe()) for anchor in anchors)

    def interrupt_at_line(self, frame: FrameType) -> Anchor | None:
        """Return where an interrupt at the line that this frame begins would end, or None if there must be none."""
        safe = self._classify(frame) is _Code.OWN and _bytecode.can_raise(frame)
        return self._way_out(frame, lost=True) if safe and not self._handles_error() else None

    def interrupt_of_call(self, *, lost: bool, unwinding: bool = False) -> Anchor | None:
        """Return the same for an interrupt that the present call of the client raises, or passes on if `unwinding`."""
        caller = next((frame for frame in stack(sys._getframe()) if self._anchor_of(frame) or not (
            _package(frame) in _INTERMEDIARIES or _wraps_block(frame))), None)
        return self._way_out(caller, lost) if unwinding or not self._handles_error() else None

    def _handles_error(self) -> bool:
        error = sys.exc_info()[1]
        return error is not None and error is not self._error

    def _anchor_of(self, frame: FrameType) -> Anchor | None:
        return next((anchor for anchor in self._anchors if anchor.is_frame(frame)), None)

    def _way_out(self, top: FrameType | None, lost: bool) -> Anchor | None:
        passed: list[FrameType] = []
        for frame in stack(top):
            if anchor := self._anchor_of(frame):
                if _bytecode.is_in_handler(frame, anchor.line) or not all(map(self._lets_pass, passed)):
                    return None
                return None if lost and any(map(_handles_signal, passed)) else anchor
            passed.append(frame)
        return None

    def _lets_pass(self, frame: FrameType) -> bool:
        name = frame.f_code.co_name
        if self._classify(frame) is _Code.STANDARD and _package(frame) not in _DECORATORS:
            return False
        if name.startswith("__") and name.endswith("__") and name not in _ORDINARY_METHODS:
            return False
        return not _bytecode.is_in_handler(frame) and not _is_signal_handler(frame.f_code)

    def _outermost_own(self, top: FrameType | None) -> list[Anchor]:
        found = None
        for frame in stack(top):
            if self._classify(frame) is _Code.OWN:
                found = frame
            elif _package(frame) not in _DECORATORS:
                break
        return [Anchor(found, is_block=False)] if found else []

    def _classify(self, frame: FrameType) -> _Code:
        package = _package(frame)
        if package == "coordd":
            return _Code.CLIENT
        kind = _classify_file(frame.f_code.co_filename)
        if kind is _Code.OWN and frame.f_code.co_filename.startswith("<") and package not in self._packages:
            return _Code.LIBRARY  # generated, for example for a named tuple
        return _Code.OWN if kind is _Code.LIBRARY and package in self._packages else kind


def stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers."""
    while frame:
        yield frame
        frame = frame.f_back


def _package(frame: FrameType) -> str:
    name = frame.f_globals.get("__name__")
    return str(name == "__main__" and frame.f_globals.get("__package__") or name).partition(".")[0]


def _wraps_block(frame: FrameType) -> bool:
    """Report whether the frame is a method `__enter__`, or a generator that such a method runs."""
    if frame.f_code.co_flags & inspect.CO_GENERATOR and frame.f_back:
        return _wraps_block(frame.f_back)
    return frame.f_code.co_name == "__enter__"


@functools.lru_cache(maxsize=4_096)
def _classify_file(path: str) -> _Code:
    if "site-packages" in path or "dist-packages" in path:
        return _Code.LIBRARY
    return _Code.STANDARD if path.startswith((_STANDARD_LIBRARY, "<frozen ")) else _Code.OWN


def _is_signal_handler(code: CodeType) -> bool:
    getsignal = sys.modules["_signal"].getsignal  # that of `signal` takes far longer, for its enums
    handlers = filter(callable, map(getsignal, range(1, signal.NSIG)))
    return any(getattr(handler, "__code__", None) is code for handler in handlers)


def _handles_signal(frame: FrameType) -> bool:
    """Report whether a function has got its caller's frame, as every signal handler does, also one that is replaced.

    Call this only after a loss, because the copy of the variables prolongs the life of their values.
    """
    if not frame.f_code.co_flags & inspect.CO_OPTIMIZED:
        return False
    values = (value[-1] if type(value) is tuple and value else value for value in frame.f_locals.values())
    return any(value is frame.f_back for value in values)
