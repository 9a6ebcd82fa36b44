"""Tells from the stack whether a thread works under a hold, and whether it runs the program's own code."""

from __future__ import annotations

import enum
import functools
import inspect
import os
import signal
import sys
from collections.abc import Iterator
from types import FrameType

from . import _bytecode

_STANDARD_LIBRARY = os.path.join(os.path.dirname(enum.Enum.__new__.__code__.co_filename), "")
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


class Scope:
    """The frame under which the work of a hold runs. Make it within the call that acquires or enters the hold.

    That is the frame of the `with` statement, or of the one around the context managers that wrap it. Without such a
    statement, as with `acquire` or an ExitStack, it is the outermost of the program's functions that made the call. If
    a framework has called `__enter__`, there is none: its thread goes on to other work.
    """

    def __init__(self, function: object = None) -> None:
        """Look at the stack. If the client has the `with` statement, it runs this function of the program there."""
        self._packages: set[str] = set()  # they are the program's own, wherever they are installed
        frame = self._find_statement()
        if function is not None:
            function = inspect.unwrap(getattr(function, "func", function))  # type: ignore[arg-type]
            self._packages.add(str(getattr(function, "__module__", "")).partition(".")[0])
        self.is_block = frame is not None and _bytecode.enters_block(frame)
        if not self.is_block:
            frame = self._outermost_own(frame)
        self.exists = frame is not None
        self._id, self._code = (id(frame), frame.f_code) if frame else (0, None)
        self._line = frame.f_lineno if frame else 0
        self._error = sys.exc_info()[1]
        if frame and not self.is_block:
            frame.f_trace = self._mark = frame.f_trace or _Mark()

    def is_running(self) -> bool:
        """Report whether the caller runs under the frame."""
        return bool(self._frames_from(sys._getframe()))

    def allows_interrupt_at_line(self, frame: FrameType) -> bool:
        """Report whether the present thread may be interrupted at the line that this frame begins."""
        return self._classify(frame) is _Code.OWN and _bytecode.can_raise(frame) and self._allows(frame)

    def allows_interrupt_of_call(self, *, unwinding: bool = False) -> bool:
        """Report whether the present call of the client may raise an interrupt, or pass one on that is unwinding."""
        return self._allows(next((frame for frame in stack(sys._getframe()) if self._is_frame(frame) or not (
            _package(frame) in ("coordd", "contextlib") or _wraps_block(frame))), None), unwinding)

    def _allows(self, top: FrameType | None, unwinding: bool = False) -> bool:
        frames = self._frames_from(top)
        if not frames or not unwinding and sys.exc_info()[1] not in (None, self._error):
            return False
        *inner, outermost = frames
        return not _bytecode.is_in_handler(outermost, self._line) and all(map(self._lets_pass, inner))

    def _lets_pass(self, frame: FrameType) -> bool:
        name, kind = frame.f_code.co_name, self._classify(frame)
        if kind is _Code.STANDARD and _package(frame) not in _DECORATORS:
            return False
        if name.startswith("__") and name.endswith("__") and name not in _ORDINARY_METHODS:
            return False
        return not _bytecode.is_in_handler(frame) and not _handles_signal(frame)

    def _find_statement(self) -> FrameType | None:
        """Return the first frame that does not merely pass the call on, and note the program's packages up to it."""
        for frame in stack(sys._getframe(2)):
            package = _package(frame)
            enters = _bytecode.enters_block(frame)
            if package in ("coordd", "contextlib") and not enters:
                continue
            if enters or not self._packages:
                self._packages.add(package)
            if not _wraps_block(frame):
                return frame
        return None

    def _outermost_own(self, top: FrameType | None) -> FrameType | None:
        found = None
        for frame in stack(top):
            if self._classify(frame) is not _Code.OWN:
                break
            found = frame
        return found

    def _is_frame(self, frame: FrameType) -> bool:
        if id(frame) != self._id or frame.f_code is not self._code:
            return False
        # The frame of a block outlives it. A tracer replaces the mark of other frames.
        return self.is_block or frame.f_trace is self._mark or not isinstance(frame.f_trace, (_Mark, type(None)))

    def _frames_from(self, top: FrameType | None) -> list[FrameType]:
        """Return the frames from this one down to that of the scope, or none if that is not among its callers."""
        frames = []
        for frame in stack(top):
            frames.append(frame)
            if self._is_frame(frame):
                return frames
        return []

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


def _handles_signal(frame: FrameType) -> bool:
    handlers = filter(callable, map(_getsignal, range(1, signal.NSIG)))
    return any(getattr(getattr(handler, "func", handler), "__code__", None) is frame.f_code for handler in handlers)


_getsignal = sys.modules["_signal"].getsignal  # that of `signal` takes a hundred times as long, for its enums
