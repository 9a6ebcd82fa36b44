"""Makes a thread call a function before each instruction, as a debugger does when it attaches.

Unlike PyThreadState_SetAsyncExc, this controls exactly where an exception is raised. Python 3.12 and later have
`sys.monitoring` for it. Earlier versions have only `sys.settrace`, which the thread itself must call, and the C
function _PyEval_SetTrace, which makes it do so.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
import weakref
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any

from .._core import native

_CALLS = ("PY_START", "PY_RESUME", "PY_THROW")
_AWAITABLE = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR

# After so many checks in cleanup code, a watcher should stop wanting the frame, which runs about 100 times slower.
LONG_CLEANUP = 1_000

_monitoring: Any = getattr(sys, "monitoring", None)
_local = native.original("_thread", "_local")()
_monitored: weakref.WeakSet[Tracer] = weakref.WeakSet()


def _settrace(*_: object) -> int:
    sys.settrace(_trace_call)
    _trace(sys._getframe(1), "attach", None)  # this call takes the place of an event, which may be the frame's first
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


class Watcher:
    """Receives the events of a traced thread."""

    def wants(self, frame: FrameType, called: bool) -> bool:
        """Report whether the frame needs `check`, which is slow. Unless it was just `called`, any thread may ask."""
        raise NotImplementedError

    def check(self, frame: FrameType) -> None:
        """Run before an instruction, possibly also in unwanted frames. An exception is raised in the frame."""

    def unwinds(self, frame: FrameType, error: BaseException) -> None:
        """Run when an exception reaches a frame. Python 3.12 and later do not call this."""


class Tracer:
    """The tracer of one OS thread."""

    def __init__(self) -> None:
        """Prepare the tracer of the calling thread. Use `current` instead."""
        self.watchers: dict[Watcher, None] = {}
        self.followers: set[Watcher] = set()  # the watchers that need to see every call
        self._displaced: Any = None  # the trace function of a debugger or of coverage
        _local.state = _ThreadState()
        self._state = weakref.proxy(_local.state)

    @staticmethod
    def current() -> Tracer:
        """Return the tracer of the calling thread."""
        tracer: Tracer = vars(_local).get("tracer") or vars(_local).setdefault("tracer", Tracer())
        if (function := sys.gettrace()) is not _trace_call and not tracer.watchers:
            tracer._displaced = function
        return tracer

    def add(self, watcher: Watcher, *, follows_calls: bool = False) -> None:
        """Add a watcher. Unless it follows calls, its only new frames are coroutines and the callees of `__exit__`."""
        self.watchers[watcher] = None
        if follows_calls:
            self.followers.add(watcher)
        else:
            self.followers.discard(watcher)

    def remove(self, watcher: Watcher) -> None:
        """Undo `add`."""
        self.followers.discard(watcher)
        self.watchers.pop(watcher, None)

    def start(self, frames: Callable[[], list[FrameType]]) -> None:
        """Run the watchers in these frames and in all new ones. Any thread may call this."""
        if _monitoring and _tool():
            _monitored.add(self)
            _monitor_calls()
        elif _call_settrace and vars(_local).get("tracer") is self:
            sys.settrace(_trace_call)
        elif _call_settrace:
            ctypes.pythonapi._PyEval_SetTrace(self._state, _call_settrace, None)
        else:
            raise RuntimeError("interrupts require CPython with ctypes")
        for frame in frames():
            if self.wants(frame, called=False):
                _attach(frame)

    def wants(self, frame: FrameType, called: bool) -> bool:
        """Report whether any watcher needs the frame."""
        for watcher in list(self.watchers):
            if watcher.wants(frame, called):
                return True
        return not self.watchers  # the next instruction then stops the tracing

    def update(self) -> None:
        """Stop tracing if no watcher is left. Otherwise resume it, since an exception from a check turns it off."""
        if vars(_local).get("tracer") is not self:
            return
        if self in _monitored and not self.watchers:
            _monitored.discard(self)
            _monitor_calls()
        elif not (_monitoring or self.watchers) and sys.gettrace() in (None, _trace_call):
            sys.settrace(self._displaced)
        if self.watchers:  # including one that another thread has just added
            self.start(native.Stack().frames)


class _Restart:
    """After an exception from a trace function, Python stops tracing and then drops `f_trace`. This resumes it."""

    def __del__(self) -> None:
        sys.settrace(_trace_call)
        _attach(sys._getframe(1))


def _attach(frame: FrameType) -> None:
    if _monitoring:
        # Another tool can silence earlier events, so reset them. With `map`, no thread runs between the two calls.
        set_events = functools.partial(_monitoring.set_local_events, _tool(), frame.f_code)
        list(map(set_events, (0, _monitoring.events.INSTRUCTION)))
    elif not isinstance(frame.f_trace, _Restart):
        frame.f_trace, frame.f_trace_opcodes = _trace, True


def _detach(frame: FrameType) -> None:
    if not _monitoring:
        frame.f_trace = None
    elif len(_monitored) == 1:  # the events of a function apply to all threads
        _monitoring.set_local_events(_tool(), frame.f_code, 0)
        if len(_monitored) > 1:  # another thread has just started a tracer
            _attach(frame)
    if _local.tracer.followers:  # another thread has just added one
        _attach(frame)


def _run_checks(frame: FrameType) -> None:
    tracer = _local.tracer
    if not tracer.watchers:
        tracer.update()
    elif not tracer.followers and not tracer.wants(frame, called=False):
        _detach(frame)
        return
    for watcher in list(tracer.watchers):
        watcher.check(frame)


def _may_be_wanted(frame: FrameType) -> bool:
    """Filter new frames as cheaply as possible."""
    tracer, caller = getattr(_local, "tracer", None), frame.f_back
    return bool(tracer and (tracer.followers or not tracer.watchers or frame.f_code.co_flags & _AWAITABLE
                            or caller and caller.f_code.co_name == "__exit__"))


# While the interpreter exits, it clears the modules' globals. So these callbacks keep `exiting` as an argument.
def _trace_call(frame: FrameType, event: str, _: object, exiting: Callable[[], bool] = sys.is_finalizing) -> None:
    if exiting():
        return
    if _may_be_wanted(frame):
        _trace(frame, event, None)
    elif sys.version_info < (3, 11) and (frame.f_code.co_freevars or frame.f_code.co_cellvars):
        frame.f_locals  # see _trace; later versions make no copy unless it is read


def _trace(frame: FrameType, event: str, argument: Any, exiting: Callable[[], bool] = sys.is_finalizing) -> None:
    try:
        if exiting() or not (tracer := vars(_local).get("tracer")):
            return
        if event == "opcode":
            _run_checks(frame)
        elif event in ("call", "attach") and tracer.wants(frame, called=event == "call"):
            _attach(frame)
        elif event == "exception":
            for watcher in list(tracer.watchers):
                watcher.unwinds(frame, argument[1])
    except BaseException:
        frame.f_trace = _Restart()  # type: ignore[assignment]
        raise
    finally:
        frame.f_locals  # Python writes its copy back, which would undo what other threads stored in cells


def _on_call(code: CodeType, *_: object, exiting: Callable[[], bool] = sys.is_finalizing) -> None:
    if exiting():
        return
    frame = sys._getframe(1)
    if _may_be_wanted(frame) and _local.tracer in _monitored and _local.tracer.wants(frame, called=True):
        _monitoring.set_local_events(_tool(), code, _monitoring.events.INSTRUCTION)


def _on_instruction(code: CodeType, _: int, exiting: Callable[[], bool] = sys.is_finalizing) -> None:
    if exiting():
        return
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
        _monitoring.set_events(_tool(), sum(getattr(_monitoring.events, event) for event in _CALLS))


@functools.cache
def _tool() -> int:
    for tool in 4, 3:  # the others are reserved
        with contextlib.suppress(ValueError):
            _monitoring.use_tool_id(tool, "coordd")
        if _monitoring.get_tool(tool) == "coordd":
            _monitoring.register_callback(tool, _monitoring.events.INSTRUCTION, _on_instruction)
            for event in _CALLS:
                _monitoring.register_callback(tool, getattr(_monitoring.events, event), _on_call)
            return tool
    raise RuntimeError("sys.monitoring tool IDs 3 and 4 are already in use")
