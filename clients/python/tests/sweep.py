"""Loses a hold at each line of a transaction, and then runs another transaction on the same connection.

The first must be committed entirely or not at all, and the second entirely. Each line of the program meets every
scenario. Library lines take turns with the scenarios: by default 60 evenly spaced ones, or as many as SWEEP_LINES says.
"""

import asyncio
import contextlib
import inspect
import itertools
import os
import sys
import threading

import coordd
from support import PATIENCE

jobs = itertools.count(1)


def early_loss(grant, _):
    grant.session.lose("the test wants it")


def expiry(grant, _):
    grant.session.lose("the test wants it", over=True)


def end_of_grace(grant, stop):
    stop.set()
    grant.cancel()


def after_grace(grant, stop):
    end_of_grace(grant, stop)
    grant.overdue.set()


SCENARIOS = [
    *itertools.product(["lock"], [early_loss, expiry]),
    *itertools.product(["election", "queue"], [early_loss, expiry, end_of_grace, after_grace]),
]


class Trial:
    """One transaction that meets a fault before a line."""

    def __init__(self, idiom, db, point, fault):
        self.idiom, self.db, self.point, self.fault = idiom, db, point, fault
        self.job, self.stop = -next(jobs), threading.Event()
        self.lines = []  # the file and number of each line before the fault
        self.errors = []

    def transact(self, hold):
        with self.tracing(hold):
            self.idiom(self.db, self.job)

    async def transact_async(self, hold):
        with self.tracing(hold):
            await self.idiom(self.db, self.job)

    @contextlib.contextmanager
    def tracing(self, hold):
        def strike():
            sys.settrace(None)
            pending.pop()(hold._grant, self.stop)

        def trace(frame, event, _):
            if not pending or frame.f_globals.get("__name__", "").startswith(("coordd", __name__)):
                return None
            if event == "line":
                self.lines.append((frame.f_code.co_filename, frame.f_lineno))
                if len(self.lines) > self.point:
                    return strike()
            return trace

        pending = [self.fault]
        sys.settrace(trace)
        try:
            yield
        except Exception as error:
            self.errors.append(error)
        finally:
            if pending:
                strike()
            self.stop.set()

    def under_lock(self, lock):
        with contextlib.suppress(coordd.HoldLost), lock as hold:
            self.transact(hold)

    async def under_async_lock(self, lock):
        with contextlib.suppress(coordd.HoldLost):
            async with lock as hold:
                await self.transact_async(hold)

    def run(self, client, kind, wait):
        handle, is_async = getattr(client, kind)(f"sweep/{self.job}"), inspect.iscoroutinefunction(self.idiom)
        function = self.transact_async if is_async else self.transact
        if kind == "lock":
            wait(self.under_async_lock(handle) if is_async else self.under_lock(handle))
        elif kind == "election":
            wait(handle.run(function, stop=self.stop, grace=PATIENCE))
        else:
            wait(handle.put(0))
            wait(handle.work(function, stop=self.stop, grace=PATIENCE))
            again = wait(handle.get(timeout=PATIENCE))
            assert again.attempt == 1 or self.fault in (early_loss, expiry), "the shutdown counted as an attempt"
            wait(again.ack())


def sweep(client, idiom, db, count, wait=lambda result: result):
    """Yield a description of each violation. `count` returns a job's rows, as another connection sees them."""
    wait(idiom(db, 0))  # fills the library's caches
    survey = Trial(idiom, db, sys.maxsize, early_loss)
    survey.run(client, "lock", wait)
    own = [point for point, (file, _) in enumerate(survey.lines) if file == idiom.__code__.co_filename]
    other = [point for point in range(len(survey.lines)) if point not in own]
    other = other[::len(other) // int(os.environ.get("SWEEP_LINES", 60)) + 1]
    outcomes = set()
    for point, (kind, fault) in [*itertools.product(own, SCENARIOS), *zip(other, itertools.cycle(SCENARIOS))]:
        trial = Trial(idiom, db, point, fault)
        trial.run(client, kind, wait)
        try:
            wait(idiom(db, -trial.job))
        except Exception as error:
            trial.errors.append(error)
        outcomes.add(rows := (count(trial.job), count(-trial.job)))
        if trial.errors or rows not in [(0, 2), (2, 2)]:
            yield f"{kind}, {fault.__name__} at {trial.lines[-1]}: {rows} rows, errors {trial.errors}"
    assert (0, 2) in outcomes, "no transaction was interrupted"


@contextlib.contextmanager
def event_loop():
    """Yield a `wait` function for the sweep of a coroutine."""
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        yield loop.run_until_complete
