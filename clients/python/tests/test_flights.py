"""Flights (rules K20 and K21). test_flight_faults.py has their losses, outages and stops."""

import asyncio
import contextlib
import contextvars
import gc
import math
import os
import signal
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest

import coordd
from coordd._core import flights, operations
from flight_runs import Run, await_callers, never
from support import BRIEF, PATIENCE, Job, async_until, in_event_loop, results, until, vectors

VECTORS = vectors("flights")


def test_all_who_wait_share_one_run_and_get_their_own_copies(client, connect, operator, name):
    run, other = Run(client, name, lambda _: ("token", 7)), connect()
    jobs = [Job(each.flight(name).do, "k", never) for each in [client, other] * 4]
    await_callers(client, name, 5)
    await_callers(other, name, 4)
    operator.await_waiters("once", f"{name}/k", 1)
    assert other.flight(name).do("", lambda _: "another key") == "another key"
    values = [run.finish(), *results(jobs)]
    assert values == [["token", 7]] * 9 and len(set(map(id, values))) == 9
    assert client.flight(name).do("k", lambda hold: hold.token) > run.hold.token > 0


def test_a_value_is_kept_for_its_time(client, connect, name):
    assert client.flight(name, 3600).do("long", lambda _: None) is None
    assert connect().flight(name).do("long", never) is None
    assert len(client.flight(name, BRIEF).do("brief", lambda _: "x" * 65_524)) == 65_524
    until(lambda: client.flight(name).do("brief", lambda _: "new") == "new")


def raising(error):
    def function(_):
        raise error
    return function


@pytest.mark.parametrize("function, kind", [
    (raising(KeyError("\ud800" + "é" * 2_000)), KeyError), (raising(SystemExit(3)), SystemExit),
    (raising(StopIteration()), StopIteration), (raising(coordd.HoldLost("another hold")), coordd.HoldLost),
    (lambda _: math.nan, ValueError), (lambda _: {1}, TypeError), (lambda _: "\ud800", ValueError),
    (lambda _: "x" * 65_525, ValueError),
])
def test_an_error_is_shared_and_never_kept(client, connect, operator, name, function, kind):
    run = Run(client, name, function, keep=3600)
    near, far = (Job(each.flight(name).do, "k", never) for each in (client, connect()))
    await_callers(client, name, 2)
    operator.await_waiters("once", f"{name}/k")
    with pytest.raises(kind) as raised:
        run.finish()
    assert near.exception() is raised.value
    assert isinstance(far.exception(), coordd.FlightError) and far.exception().text.startswith(f"{kind.__name__}: ")
    assert client.flight(name).do("k", lambda _: "again") == "again"


def test_the_results_of_the_vectors(client, name):
    def read(vector):
        key = vector["result"].encode().hex()
        client._runner.run(lambda calls: operations.Once("", f"{name}/{key}").store(calls, vector["result"].encode()))
        return client.flight(name).do(key, never)

    for vector in VECTORS["values"]:
        assert read(vector) == vector["value"]
    for vector in VECTORS["errors"]:
        assert pytest.raises(coordd.FlightError, read, vector).value.text == vector["text"]
    for vector in VECTORS["mismatches"]:
        assert pytest.raises(coordd.Refused, read, vector).value.reason == "MISMATCH"
    for vector in VECTORS["cuts"]:
        result = flights.format_error(vector["character"] * vector["count"])
        error = pytest.raises(coordd.FlightError, flights.parse_result, name, result).value
        assert error.text == vector["character"] * vector["kept"]


def test_wrong_arguments_are_refused(client):
    for arguments in [""], ["n" * 256], ["n", -1], ["n", math.nan], ["n", math.inf], ["n", 1e-9]:
        pytest.raises(ValueError, client.flight, *arguments)
    flight = client.flight("n")
    for arguments in ["é" * 128, never], ["\n", never], ["\udc80", never], ["k", never, 0], ["k", never, math.nan]:
        pytest.raises(ValueError, flight.do, *arguments)
    for arguments in [7, never], [b"k", never], ["k", None], ["k", asyncio.sleep]:
        pytest.raises(TypeError, flight.do, *arguments)
    assert flight.do("é" * 127, lambda _: 1) == 1


def test_a_function_cannot_wait_for_itself(client, name):
    flight = client.flight(name)
    assert flight.do("a", lambda _: flight.do("b", lambda _: 1)) == 1
    with pytest.raises(coordd.ReentrantUse, match=f"{name}/a"):
        flight.do("a", lambda _: flight.do("b", lambda _: client.flight(name).do("a", never)))


def test_a_function_that_releases_its_hold_is_not_repeated(client, name):
    with pytest.raises(coordd.Error, match="released its hold"):
        client.flight(name).do("k", lambda hold: hold.release())


def test_a_timeout_ends_only_the_wait(client, connect, name):
    run = Run(client, name, lambda _: "late")
    with pytest.raises(coordd.NotAcquired, match="still running in this process"):
        client.flight(name).do("k", never, timeout=BRIEF)
    with pytest.raises(coordd.NotAcquired, match="timeout$"):
        connect().flight(name).do("k", never, timeout=BRIEF)
    assert run.finish() == "late"


@in_event_loop
async def test_a_function_outlasts_its_callers_and_its_error_is_logged(aclient, name, caplog):
    begun, proceed = asyncio.Event(), asyncio.Event()

    async def function(_):
        begun.set()
        await proceed.wait()
        await aclient.flight(name).do("k", never)

    caller = asyncio.ensure_future(aclient.flight(name).do("k", function))
    await begun.wait()
    caller.cancel()
    await asyncio.wait([caller])
    proceed.set()
    await async_until(lambda: "after all callers had stopped waiting" in caplog.text)
    assert "ReentrantUse" in caplog.text


@in_event_loop
async def test_the_call_stays_until_its_last_caller_leaves(client, aclient, operator, name):
    run = Run(client, name, lambda _: 1)
    callers = [asyncio.ensure_future(aclient.flight(name).do("k", never)) for _ in range(2)]
    [waiter] = await async_until(lambda: operator.waiters("once", f"{name}/k"))
    for caller in callers:
        await asyncio.sleep(BRIEF)
        assert [each["session_id"] for each in operator.waiters("once", f"{name}/k")] == [waiter["session_id"]]
        caller.cancel()
    await async_until(lambda: not operator.waiters("once", f"{name}/k"))
    run.finish()


@in_event_loop
async def test_a_grant_that_crosses_a_cancellation_goes_to_a_caller_that_waits(aclient, name, monkeypatch):
    user = contextvars.ContextVar("user")

    async def call(who, function):
        user.set(who)
        return await aclient.flight(name).do("k", function)

    first = asyncio.ensure_future(call("first", never))
    with monkeypatch.context() as patch:  # the grant must not arrive before the task waits
        patch.setattr("coordd._core.flights.SharedCall.start", lambda _: None)
        await asyncio.sleep(0)
    (shared := aclient._runner.link().flights[f"{name}/k"]).start()
    until(lambda: shared._decisions)  # the loop is blocked meanwhile
    first.cancel()
    assert await call("second", lambda _: user.get()) == "second"


@in_event_loop
async def test_a_cancellation_inside_the_function_does_not_cancel_the_callers(aclient, name):
    with pytest.raises((RuntimeError, coordd.Error), match="was cancelled"):
        await aclient.flight(name).do("k", raising(asyncio.CancelledError()))


def test_the_holds_of_a_caller_count_for_deadlocks_only_while_it_waits(connect, operator, name):
    def take_lock(_):
        with runner.lock(name):
            return "no deadlock"

    runner, waiter = connect(detect_deadlocks=True), connect(detect_deadlocks=True)
    run = Run(runner, name, take_lock)
    with waiter.lock(name):
        outside = Job(contextvars.Context().run, waiter.flight(name).do, "k", never)
        pytest.raises(coordd.NotAcquired, waiter.flight(name).do, "k", never, BRIEF)
        until(lambda: not waiter._runner.link().sessions._ending and len(waiter._runner.link().nodes.waiting) == 1)
        operator.await_waiters("once", f"{name}/k", 1)
        run.proceed.set()
        operator.await_waiters("lock", name)
        pytest.raises(coordd.Deadlock, waiter.flight(name).do, "k", never)
    assert run.finish() == outside.result() == "no deadlock"


@pytest.mark.parametrize("kind", ["client", "aclient"])
def test_nothing_is_left_after_many_keys(request, operator, name, kind):
    """FLIGHT_KEYS=100000 python3 -m pytest -s -k many_keys runs this at full size."""
    client, count = request.getfixturevalue(kind), int(os.environ.get("FLIGHT_KEYS", 96))
    flight, link, holds, began = client.flight(name), client._runner.link(), weakref.WeakSet(), time.monotonic()
    signal.alarm(3 * PATIENCE + count // 10)

    def function(hold):
        holds.add(hold._grant)
        return 1 / (hold.token % 3)

    def in_thread(first):
        for key in range(first, count, 16):
            with contextlib.suppress(ZeroDivisionError):
                flight.do(str(key), function)

    async def in_task(first):
        for key in range(first, count, 16):
            with contextlib.suppress(ZeroDivisionError):
                await flight.do(str(key), function)

    async def in_tasks():
        await asyncio.gather(*map(in_task, range(16)))
        await async_until(lambda: len(asyncio.all_tasks()) == 1)

    if kind == "client":
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(in_thread, range(16)))
    else:
        asyncio.run(in_tasks())
    print(f"{kind}: {count / (time.monotonic() - began):.0f} runs a second")
    assert not link.flights
    until(lambda: not operator.request(f"/v1/objects?kind=once&prefix={name}/")["objects"])
    until(lambda: all(thread.name != "coordd flight" for thread in threading.enumerate()))
    until(lambda: set(link.sessions._live) == set(link.sessions._idle))
    until(lambda: not gc.collect() and len(holds) <= 8)  # the client's thread refers to its last few jobs
