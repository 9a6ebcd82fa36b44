"""Lets another thread call a function before each of its lines, as a debugger does when it attaches.

A thread is traced only from a loss until its interrupt, so it runs at full speed otherwise. `sys.settrace` acts on the
caller alone. From Python 3.12 on, `sys.monitoring` makes the other thread call it. Before, CPython's C API sets it.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import sys
import weakref
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any

from .._core import native
from ._scope import stack

try:
    import ctypes
    _get_state = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi))
    _HAS_C_API = True
except (ImportError, AttributeError):
    _HAS_C_API = False

_monitoring: Any = getattr(sys, "monitoring", None)
_local = native.original("_thread", "_local")()
_awaited: weakref.WeakSet[Tracer] = weakref.WeakSet()  # those that have yet to call sys.settrace


class _ThreadState:
    """The address of a PyThreadState. Only its thread refers to this strongly, so both end together."""

    def __init__(self) -> None:
        self._as_parameter_ = ctypes.c_void_p(_get_state())


class Tracer:
    """The tracer of one real thread."""

    def __init__(self) -> None:
        """Prepare the tracer of the present thread. Use `current` instead."""
        self.checks: dict[Callable[[FrameType], None], None] = {}  # they may raise an exception in the frame
        self._thread = native.original("_thread", "get_ident")()
        self._previous: Any = None  # of a debugger, or of a measurement of coverage
        if _HAS_C_API:
            _local.state = _ThreadState()
            self._state = weakref.proxy(_local.state)

    @staticmethod
    def current() -> Tracer:
        """Return the tracer of the present thread, and note the trace function that it would displace."""
        if not hasattr(_local, "tracer"):
            _local.tracer = Tracer()
        tracer: Tracer = _local.tracer
        if (present := sys.gettrace()) is not _trace and not tracer.checks:
            tracer._previous = present
        return tracer

    def start(self, greenlet: Any) -> None:
        """Begin to call the checks, from any thread. `greenlet` is the one that they concern, or None."""
        collects = gc.isenabled()
        gc.disable()  # a collection while CPython 3.11 reads the frames of another thread can hang or crash it
        try:
            if _monitoring:
                self._start_by_monitoring(greenlet)
            elif _HAS_C_API:
                ctypes.pythonapi._PyEval_SetTrace(self._state, _trampoline(), ctypes.py_object(_trace))
            for frame in self._frames(greenlet):
                frame.f_trace = _trace
        except Exception:
            pass  # the thread has ended, or an audit hook forbids tracing; the end of the block still reports the loss
        finally:
            if collects:
                gc.enable()

    def settle(self) -> None:
        """In the traced thread, go on after an exception of a check, which ends tracing, or stop if none is left."""
        if getattr(_local, "tracer", None) is not self:
            return
        _awaited.discard(self)
        if not self.checks and sys.gettrace() in (None, _trace):
            sys.settrace(self._previous)
        if self.checks:  # also one that has come just now
            sys.settrace(_trace)
            for frame in stack(sys._getframe(1)):
                frame.f_trace = _trace

    def _start_by_monitoring(self, greenlet: Any) -> None:
        _awaited.add(self)
        monitored: set[int] = set()
        while _tool() and (new := [f.f_code for f in self._frames(greenlet) if id(f.f_code) not in monitored]):
            for code in new:  # the thread may call further functions meanwhile
                monitored.add(id(code))
                _monitoring.set_local_events(_tool(), code, _monitoring.events.LINE | _monitoring.events.JUMP)

    def _frames(self, greenlet: Any) -> list[FrameType]:
        suspended = getattr(greenlet, "gr_frame", None)
        running = sys._current_frames().get(self._thread)
        return [*stack(suspended), *stack(running), *stack(getattr(greenlet, "gr_frame", None))]


def _trace(frame: FrameType, event: str, _: object) -> Any:
    tracer = getattr(_local, "tracer", None)
    try:
        if tracer and not tracer.checks:
            tracer.settle()
        elif tracer and event == "line":
            for check in tracer.checks.copy():
                check(frame)
    finally:
        if sys.version_info < (3, 13):
            frame.f_locals  # these versions write their copy back, which would undo what other threads stored in cells
    return _trace


def _on_event(event: str, code: CodeType, *_: int) -> None:
    tracer = getattr(_local, "tracer", None)
    if tracer and tracer in _awaited:
        tracer.settle()
        _trace(sys._getframe(1), event, None)
    elif not _awaited:
        _monitoring.set_local_events(_tool(), code, 0)
        if _awaited:  # one has come just now
            _monitoring.set_local_events(_tool(), code, _monitoring.events.LINE | _monitoring.events.JUMP)


@functools.cache
def _tool() -> int:
    """Return the client's id in sys.monitoring, or 0 if both that are not reserved are taken."""
    for tool in 4, 3:
        with contextlib.suppress(ValueError):
            _monitoring.use_tool_id(tool, "coordd")
        if _monitoring.get_tool(tool) == "coordd":
            _monitoring.register_callback(tool, _monitoring.events.LINE, functools.partial(_on_event, "line"))
            _monitoring.register_callback(tool, _monitoring.events.JUMP, functools.partial(_on_event, "jump"))
            return tool
    return 0


@functools.cache
def _trampoline() -> Any:
    """Return the C function through which Python 3.9 to 3.11 call a trace function. It is not exported.

    In these versions, which get no more changes, PyThreadState has the fields c_tracefunc, c_profileobj and c_traceobj
    in this order among its first 14 words.
    """
    def marker(*_: object) -> None:
        pass

    previous = sys.gettrace()
    sys.settrace(marker)
    try:
        words = list((ctypes.c_void_p * 14).from_address(_get_state()))
    finally:
        sys.settrace(previous)
    return ctypes.c_void_p(words[words.index(id(marker)) - 2])
