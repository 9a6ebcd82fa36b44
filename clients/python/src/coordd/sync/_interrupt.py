"""Interrupts the thread that works under a lost hold, as Ctrl-C interrupts the main thread.

The interpreter raises the exception before the thread's next instruction. A thread has at most one interrupt under
way, so that the loss of several holds does not interrupt its `finally` blocks too. Only a hold that
begins after the interrupt can cause another one.
"""

from __future__ import annotations

import ctypes
import threading

from .._core.grant import Grant


class Interrupted(BaseException):
    """A hold is lost. `except Exception` does not catch this, and the hold's `with` block turns it into HoldLost."""

    def __str__(self) -> str:
        """Explain the exception. A program sees it if it is raised just as the block begins or ends."""
        return "a hold of coordd was lost at the start or the end of its `with` block; somebody else may have it now"


class _ThreadState:
    def __init__(self) -> None:
        self.thread = threading.current_thread()
        self.mutex = threading.RLock()
        self.guards: list[Guard] = []  # those that may interrupt, the outermost first
        self.cause: Guard | None = None  # the guard whose interrupt is under way


_local = threading.local()


class Guard:
    """Interrupts the thread that made it when a grant is lost."""

    def __init__(self, grant: Grant) -> None:
        """Prepare the guard of the present thread."""
        self._grant = grant
        self._state: _ThreadState = vars(_local).setdefault("state", _ThreadState())
        with self._state.mutex:  # an earlier interrupt is set aside while this guard's block runs
            self._earlier_cause = self._state.cause
            self._state.cause = None

    def guards_caller(self) -> bool:
        """Report whether the present thread is the one that the guard would interrupt."""
        return self._state.thread is threading.current_thread()

    def arm(self) -> None:
        """Allow the interrupt."""
        with self._state.mutex:
            self._state.guards.append(self)
        self._grant.listen(self._fire)

    def disarm(self) -> None:
        """Prevent the interrupt. One that was sent just before may be raised here."""
        with self._state.mutex:
            if self in self._state.guards:
                self._state.guards.remove(self)
        self._grant.forget(self._fire)

    def leave(self, error: BaseException | None) -> bool:
        """End the guarded block, which has raised `error`. Report whether an interrupt must go on to an outer block."""
        try:
            self.disarm()
        except Interrupted as late:
            error = late
            self.disarm()
        state = self._state
        with state.mutex:
            if state.cause is self:
                state.cause = next((outer for outer in state.guards if outer._grant.loss()), None)
                goes_on = state.cause is not None
            else:
                goes_on = state.cause is not None and isinstance(error, Interrupted)
            state.cause = state.cause or self._earlier_cause
            return goes_on

    def _fire(self) -> None:
        state = self._state
        with state.mutex:
            # The id of a thread that has ended may belong to another one. Only CPython has this function.
            if self in state.guards and not state.cause and state.thread.is_alive() and hasattr(ctypes, "pythonapi"):
                state.cause = self
                state.guards.remove(self)
                thread_id = ctypes.c_ulong(state.thread.ident or 0)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread_id, ctypes.py_object(Interrupted))
