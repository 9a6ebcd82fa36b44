"""Fixtures of all tests. The node and the first client come from the plugin that users get."""

import contextlib
import itertools
import signal
import threading

import pytest

import coordd
from support import PATIENCE, Operator

pytest_plugins = ["coordd.pytest_plugin", "pytester"]

numbers = itertools.count(1)


@pytest.fixture(autouse=True)
def time_limit():
    """Fail a test that hangs, with the traceback of the place."""
    previous = signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the test hangs"))
    signal.alarm(3 * PATIENCE)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, previous)


@pytest.fixture
def name():
    """Return a name that no other test uses."""
    return f"test/{next(numbers)}"


@pytest.fixture
def operator(coordd_endpoints):
    return Operator(coordd_endpoints)


@pytest.fixture
def connect(coordd_endpoints):
    """Return a function that makes another client, which stands for another process."""
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(coordd.Client(coordd_endpoints, cluster="", **options))


class Counterparts:
    """Has the classes of threading under their names, but makes objects of coordd, each with a new name."""

    def __init__(self, client):
        def named(make):
            return lambda *args, **kwargs: make(f"test/{next(numbers)}", *args, **kwargs)

        self.Lock = named(client.lock)
        self.Condition = named(client.condition)
        self.Semaphore = self.BoundedSemaphore = named(client.semaphore)
        self.Event = named(client.event)
        self.Barrier = named(client.barrier)


@pytest.fixture(params=["threading", "coordd"])
def both(request):
    """Run the test once with the module threading, and once with its counterparts."""
    return threading if request.param == "threading" else Counterparts(request.getfixturevalue("coordd_client"))


@pytest.fixture
def client(coordd_client):
    return coordd_client


@pytest.fixture
def aclient(coordd_async_client):
    return coordd_async_client
