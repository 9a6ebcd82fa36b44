"""What a task holds: a lock, a permit, a leadership or an element of a queue."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Generator
from types import TracebackType
from typing import Any, TypeVar

from .._core import operations, shared
from .._core.grant import Grant
from .._core.runner import Runner, call_in_loop
from ..errors import ClientClosed, Error, HoldLost, Refused
from ._cancel import Guard

_Self = TypeVar("_Self", bound="Hold")


class Hold(shared.BaseHold):
    """One acquisition. As an asynchronous context manager it is released at the end of the block.

    If the hold is lost inside the block, the task is cancelled, and the block raises HoldLost.
    """

    def __init__(
        self, runner: Runner, grant: Grant, interrupt: bool, holdings: shared.Holdings[Hold] | None = None
    ) -> None:
        """Wrap a grant. Programs get holds from the objects of a client."""
        super().__init__(runner, grant, interrupt)
        self._holdings = holdings
        self._task: asyncio.Task[Any] | None = None  # that runs the `async with` block
        self._guard: Guard | None = None
        self._callbacks: list[Callable[[], None]] = []

    async def __aenter__(self: _Self) -> _Self:
        """Begin the work under the hold. Raises HoldLost if it is too late."""
        self._grant.begin_work(asyncio.current_task())
        if self.lost or self._grant.ended:
            await self._release()
            raise self._grant.error()
        self._entered, self._task = True, asyncio.current_task()
        self._arm()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        """End the hold. Raises HoldLost if it was lost, unless the block has raised something else."""
        cancelled_by_loss = self._guard.leave() if self._guard else False
        self._entered = False
        try:
            await self._finish(error)
        finally:
            await self._release()
        if self.lost and (error is None or cancelled_by_loss and isinstance(error, asyncio.CancelledError)):
            raise self._grant.error() from error

    def check(self) -> None:
        """Raise HoldLost if the hold is lost or released. Call it just before an action that must not happen late."""
        if self.lost and self._guard and self._guard.guards_caller():
            self._guard.disarm()  # the error ends the work, and a cancellation would hit its clean-up
        self._grant.check()

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Call a function in the running event loop if the hold is lost, for example to cancel other tasks."""
        loop = asyncio.get_running_loop()

        def start() -> None:
            call_in_loop(loop, callback)

        self._callbacks.append(start)
        self._grant.listen(start)

    async def release(self) -> None:
        """Release the hold, from any task. Raises HoldLost if it was lost before. It can be repeated.

        If no node answers within 2 s, the release goes on in the background, and the lease ends at the latest.
        """
        await self._release()
        if self.lost:
            raise self._grant.error()

    async def _finish(self, error: BaseException | None) -> None:
        """Do what the end of an `async with` block needs before the release."""

    def _arm(self) -> None:
        if self._entered and self._interrupt and self._task:
            self._guard = Guard(self._grant, self._task)

    def _replace(self, grant: Grant) -> None:
        """Continue with the grant that a condition got for the lock."""
        self._grant = grant
        if self._entered:
            grant.begin_work(self._task)
        for callback in self._callbacks:
            grant.listen(callback)
        self._arm()

    async def _release(self) -> None:
        grant = self._grant
        if self._guard:
            self._guard.disarm()
        if self._holdings and not self._entered:
            self._holdings.remove(self)
        if grant.end():
            with contextlib.suppress(ClientClosed):  # the session is closed, or its lease ends
                await self._runner.run_async(lambda calls: calls.release(grant), to_the_end=True)


class Leadership(Hold):
    """The leadership of an election. Its token is the term."""

    async def proclaim(self, value: str) -> None:
        """Change the value that others see, with at most 4 KiB. Raises HoldLost or OutcomeUnknown."""
        fields = {"leadership": self._grant.request_id, "value": shared.valid_text(value)}
        await self._runner.run_async(lambda calls: calls.change_hold(self._grant, "elections:proclaim", fields))

    async def resign(self) -> None:
        """Let the next candidate lead. This is `release`."""
        await self.release()


class Delivery(Hold, shared.BaseDelivery):
    """An element of a queue. It goes to another receiver unless this one acknowledges it.

    An `async with` block acknowledges it at its end, or rejects it if the block raises an exception.
    """

    async def ack(self) -> None:
        """Remove the element for good. Raises HoldLost if another receiver gets it, or OutcomeUnknown."""
        await self._settle("acknowledge")

    async def nack(self, reason: str = "", *, permanent: bool = False) -> None:
        """Reject the element, which is then delivered again as the retry policy says.

        With `permanent` it moves to the dead-letter queue at once, or Refused is raised if there is none.
        """
        await self._settle("nack", reason=shared.failure_reason(reason), permanent=permanent)

    async def requeue(self) -> None:
        """Give the element back without counting the attempt, because the program stops. See `release`."""
        self._grant.unused = True
        await self.release()

    async def _finish(self, error: BaseException | None) -> None:
        if self._grant.ended or self.lost:
            return
        if error is None:
            await self.ack()
        elif isinstance(error, Exception):
            with contextlib.suppress(Error):  # the release returns the element too
                await self.nack(shared.failure_reason(error))

    async def _settle(self, verb: str, **fields: object) -> None:
        if self._guard:
            self._guard.disarm()
        try:
            await self._runner.run_async(
                lambda calls: operations.settle(calls, self._grant, verb, **fields), to_the_end=True)
        except Refused:
            self._arm()  # the element is still held
            raise
        except ClientClosed:
            raise HoldLost(f"{self._grant.what}: lost, because the client was closed") from None


class PendingHold(Coroutine[Any, Any, _Self]):
    """A coroutine that returns a hold. `async with` awaits it, and then enters the hold."""

    def __init__(self, acquisition: Coroutine[Any, Any, _Self]) -> None:
        """Wrap a coroutine."""
        self._acquisition = acquisition

    async def __aenter__(self) -> _Self:
        """Wait for the hold, and begin the work under it."""
        self._hold = await self._acquisition
        return await self._hold.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None
    ) -> None:
        """End the hold."""
        await self._hold.__aexit__(kind, error, at)

    def __await__(self) -> Generator[Any, None, _Self]:
        """Wait for the hold."""
        return self._acquisition.__await__()

    def send(self, value: Any) -> Any:
        """Resume the coroutine."""
        return self._acquisition.send(value)

    def throw(self, *error: Any) -> Any:
        """Raise an exception in the coroutine."""
        return self._acquisition.throw(*error)

    def close(self) -> None:
        """Close the coroutine."""
        self._acquisition.close()
