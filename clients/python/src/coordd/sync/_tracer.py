"""Makes another thread call a function before each instruction, as a debugger does when it attaches.

Unlike PyThreadState_SetAsyncExc, this controls exactly where an exception is raised. Python 3.12 and later have
`sys.monitoring` for it. Earlier versions have only `sys.settrace`, which the thread itself must call, and the C
function _PyEval_SetTrace, which makes it do so.
"""

from __future__ import annotations

import contextlib
import functools
import sys
import weakref
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any

from .._core import native

_monitoring: Any = getattr(sys, "monitoring", None)
_local = native.original("_thread", "_local")()
_monitored: weakref.WeakSet[Tracer] = weakref.WeakSet()


def _settrace(*_: object) -> int:
    sys.settrace(_trace)
    return 0


try:
    import ctypes
    _thread_state = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi))
    _TraceFunc = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_int, ctypes.c_void_p)
    _call_settrace = None if _monitoring else _TraceFunc(_settrace)
except (ImportError, AttributeError, MemoryError):  # no CPython, or SELinux forbids callbacks
    _call_settrace = None


class _ThreadState:
    """An opaque pointer to a PyThreadState. Only its thread refers to this strongly, so both end together."""

    def __init__(self) -> None:
        self._as_parameter_ = _call_settrace and ctypes.c_void_p(_thread_state())


class Tracer:
    """The tracer of one OS thread."""

    def __init__(self) -> None:
        """Prepare the tracer of the calling thread. Use `current` instead."""
        self.checks: dict[Callable[[FrameType], None], None] = {}  # they may raise an exception in the frame
        self._displaced: Any = None  # the trace function of a debugger or of coverage
        _local.state = _ThreadState()
        self._state = weakref.proxy(_local.state)

    @staticmethod
    def current() -> Tracer:
        """Return the tracer of the calling thread."""
        tracer: Tracer = vars(_local).get("tracer") or vars(_local).setdefault("tracer", Tracer())
        if (function := sys.gettrace()) is not _trace and not tracer.checks:
            tracer._displaced = function
        return tracer

    def start(self, frames: Callable[[], list[FrameType]]) -> None:
        """Run the checks in these frames and in all new ones. Any thread may call this."""
        if _monitoring and _tool():
            _monitored.add(self)
            _monitor_calls()
            for frame in frames():
                _monitoring.set_local_events(_tool(), frame.f_code, 0)  # another tool can silence earlier events
                _monitoring.set_local_events(_tool(), frame.f_code, _monitoring.events.INSTRUCTION)
        elif _call_settrace:
            ctypes.pythonapi._PyEval_SetTrace(self._state, _call_settrace, None)
            for frame in frames():
                frame.f_trace, frame.f_trace_opcodes = _trace, True
        else:
            raise RuntimeError("interrupts require CPython with ctypes")

    def update(self) -> None:
        """Stop tracing if no check is left. Otherwise resume it, since an exception from a check turns it off."""
        if vars(_local).get("tracer") is not self:
            return
        if self in _monitored and not self.checks:
            _monitored.discard(self)
            _monitor_calls()
        elif not (_monitoring or self.checks) and sys.gettrace() in (None, _trace):
            sys.settrace(self._displaced)
        if self.checks:  # including one that another thread has just added
            self.start(native.Stack().frames)


def _run_checks(frame: FrameType) -> None:
    tracer = _local.tracer
    if not tracer.checks:
        tracer.update()
    for check in list(tracer.checks):
        check(frame)


def _trace(frame: FrameType, event: str, _: object) -> Any:
    try:
        frame.f_trace_opcodes = True
        if event == "opcode" and hasattr(_local, "tracer"):
            _run_checks(frame)
    finally:
        frame.f_locals  # Python writes its copy back, which would undo what other threads stored in cells
    return _trace


def _on_call(code: CodeType, *_: object) -> None:
    if vars(_local).get("tracer") in _monitored:
        _monitoring.set_local_events(_tool(), code, _monitoring.events.INSTRUCTION)


def _on_instruction(code: CodeType, _: int) -> None:
    if vars(_local).get("tracer") in _monitored:
        _run_checks(sys._getframe(1))
    elif not _monitored:
        _monitoring.set_local_events(_tool(), code, 0)
        if _monitored:  # another thread has just started a tracer
            _monitoring.set_local_events(_tool(), code, _monitoring.events.INSTRUCTION)


def _monitor_calls() -> None:
    if not _monitored:
        _monitoring.set_events(_tool(), 0)
    if _monitored:  # another thread may just have started a tracer
        _monitoring.set_events(_tool(), _monitoring.events.PY_START | _monitoring.events.PY_RESUME)


@functools.cache
def _tool() -> int:
    for tool in 4, 3:  # the others are reserved
        with contextlib.suppress(ValueError):
            _monitoring.use_tool_id(tool, "coordd")
        if _monitoring.get_tool(tool) == "coordd":
            for event, callback in ("PY_START", _on_call), ("PY_RESUME", _on_call), ("INSTRUCTION", _on_instruction):
                _monitoring.register_callback(tool, getattr(_monitoring.events, event), callback)
            return tool
    raise RuntimeError("sys.monitoring tool IDs 3 and 4 are already in use")
