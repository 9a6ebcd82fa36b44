"""Runs and callers of the key "k", for the tests of flights."""

import threading

from support import PATIENCE, Job, until


def never(_):
    raise AssertionError("this function must not run")


def await_callers(client, name, count):
    until(lambda: (call := client._runner.link().flights.get(f"{name}/k")) and len(call.callers) == count
          and (call.grant or all(caller.admitted for caller in call.callers.copy())))


class Run:
    """A caller whose run has begun, and calls the function when the test lets it."""

    def __init__(self, client, name, function, **options):
        def run(hold):
            self.hold = hold
            assert self.proceed.wait(PATIENCE)
            return function(hold)

        self.hold, self.proceed = None, threading.Event()
        self.caller = Job(client.flight(name, **options).do, "k", run)
        until(lambda: self.hold)

    def finish(self):
        self.proceed.set()
        return self.caller.result()
