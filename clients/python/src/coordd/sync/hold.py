"""What a thread holds: a lock, a permit, a leadership or an element of a queue."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from types import TracebackType
from typing import TypeVar

from .._core import operations, shared
from .._core.grant import Grant
from .._core.runner import Runner, wait_for_release
from .._core.waiting import Deadline
from ..errors import ClientClosed, Error, HoldLost, Refused
from ._interrupt import Guard, Interrupted

_Self = TypeVar("_Self", bound="Hold")


class Hold(shared.BaseHold):
    """One acquisition. As a context manager it is released at the end of the block.

    If the hold is lost inside a `with` block, the thread is interrupted at its next Python instruction, and the block
    raises HoldLost. A blocking call such as `time.sleep` ends first; use `sleep` or `on_lost` for those.
    """

    def __init__(
        self, runner: Runner, grant: Grant, interrupt: bool, holdings: shared.Holdings[Hold] | None = None
    ) -> None:
        """Wrap a grant. Programs get holds from the objects of a client."""
        super().__init__(runner, grant, interrupt)
        self._holdings = holdings
        self._guard: Guard | None = None
        self._callbacks: list[Callable[[], None]] = []

    def __enter__(self: _Self) -> _Self:
        """Begin the work under the hold. Raises HoldLost if it is too late."""
        self._grant.begin_work(threading.current_thread())
        if self.lost or self._grant.ended:
            self._release()
            raise self._grant.error()
        self._entered = True
        self._arm()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        """End the hold. Raises HoldLost if it was lost, unless the block has raised something else."""
        try:
            self._entered = False
            outer_is_lost = self._guard.leave(error) if self._guard else False
            self._finish(error)
        finally:
            self._release()
        if outer_is_lost:
            raise error if isinstance(error, Interrupted) else Interrupted()
        if self.lost and (error is None or self._guard and isinstance(error, Interrupted)):
            raise self._grant.error() from error

    def check(self) -> None:
        """Raise HoldLost if the hold is lost or released. Call it just before an action that must not happen late."""
        if self.lost and self._guard and self._guard.guards_caller():
            self._guard.disarm()  # the error ends the work, and an interrupt would hit its clean-up
        self._grant.check()

    def sleep(self, seconds: float) -> None:
        """Sleep like `time.sleep`, but raise HoldLost as soon as the hold is lost."""
        lost, grant = threading.Lock(), self._grant
        lost.acquire()
        grant.listen(lost.release)
        try:
            wait_for_release(lost, Deadline(seconds))
        finally:
            grant.forget(lost.release)
        self.check()

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Call a function in a new thread if the hold is lost, for example to cancel a query or to kill a process."""
        def start() -> None:
            with contextlib.suppress(RuntimeError):  # the interpreter exits
                threading.Thread(target=callback, name="coordd on_lost", daemon=True).start()

        self._callbacks.append(start)
        self._grant.listen(start)

    def release(self) -> None:
        """Release the hold, from any thread. Raises HoldLost if it was lost before. It can be repeated.

        If no node answers within 2 s, the release goes on in the background, and the lease ends at the latest.
        """
        self._release()
        if self.lost:
            raise self._grant.error()

    def _finish(self, error: BaseException | None) -> None:
        """Do what the end of a `with` block needs before the release."""

    def _arm(self) -> None:
        if self._entered and self._interrupt:
            self._guard = Guard(self._grant)
            self._guard.arm()

    def _replace(self, grant: Grant) -> None:
        """Continue with the grant that a condition got for the lock."""
        self._grant = grant
        if self._entered:
            grant.begin_work(threading.current_thread())
        for callback in self._callbacks:
            grant.listen(callback)
        self._arm()

    def _release(self) -> None:
        grant = self._grant
        try:
            if self._guard:
                self._guard.disarm()
        finally:
            if self._holdings and not self._entered:
                self._holdings.remove(self)
            if grant.end():
                with contextlib.suppress(ClientClosed):  # the session is closed, or its lease ends
                    self._runner.run(lambda calls: calls.release(grant), to_the_end=True)


class Leadership(Hold):
    """The leadership of an election. Its token is the term."""

    def proclaim(self, value: str) -> None:
        """Change the value that others see, with at most 4 KiB. Raises HoldLost or OutcomeUnknown."""
        fields = {"leadership": self._grant.request_id, "value": shared.valid_text(value)}
        self._runner.run(lambda calls: calls.change_hold(self._grant, "elections:proclaim", fields))

    def resign(self) -> None:
        """Let the next candidate lead. This is `release`."""
        self.release()


class Delivery(Hold, shared.BaseDelivery):
    """An element of a queue. It goes to another receiver unless this one acknowledges it.

    A `with` block acknowledges it at its end, or rejects it if the block raises an exception.
    """

    def ack(self) -> None:
        """Remove the element for good. Raises HoldLost if another receiver gets it, or OutcomeUnknown."""
        self._settle("acknowledge")

    def nack(self, reason: str = "", *, permanent: bool = False) -> None:
        """Reject the element, which is then delivered again as the retry policy says.

        With `permanent` it moves to the dead-letter queue at once, or Refused is raised if there is none.
        """
        self._settle("nack", reason=shared.failure_reason(reason), permanent=permanent)

    def requeue(self) -> None:
        """Give the element back without counting the attempt, because the program stops. See `release`."""
        self._grant.unused = True
        self.release()

    def _finish(self, error: BaseException | None) -> None:
        if self._grant.ended or self.lost:
            return
        if error is None:
            self.ack()
        elif isinstance(error, Exception):
            with contextlib.suppress(Error):  # the release returns the element too
                self.nack(shared.failure_reason(error))

    def _settle(self, verb: str, **fields: object) -> None:
        if self._guard:
            self._guard.disarm()
        try:
            self._runner.run(lambda calls: operations.settle(calls, self._grant, verb, **fields), to_the_end=True)
        except Refused:
            if self._entered and self._guard:
                self._guard.arm()  # the element is still held
            raise
        except ClientClosed:
            raise HoldLost(f"{self._grant.what}: lost, because the client was closed") from None
