"""Bulk sends. The vectors and test/clients cover batching and cluster faults."""

import asyncio
import contextlib
import dataclasses
import itertools
import queue
import signal
import sqlite3
import time
import types

import pytest

import coordd
from support import BRIEF, Job, assert_ends_quietly, async_until, in_event_loop, lose, until


def take(jobs, count):
    values = []
    for _ in range(count):
        with jobs.get() as job:
            values.append(job.value)
    return values


@contextlib.contextmanager
def fails(kind, sent, unknown=0, match=None):
    with pytest.raises(kind, match=match) as caught:
        yield
    assert coordd.send_progress(caught.value) == (sent, unknown)


def test_a_cursor_is_sent_in_order_through_a_small_queue(client, name):
    jobs = client.queue(name, 7)
    received = Job(take, jobs, 40)
    with contextlib.closing(sqlite3.connect(":memory:")) as database:  # it rejects other threads
        rows = database.execute("WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 40) SELECT i FROM n")
        assert jobs.send_all(rows) == 40
    assert received.result() == [[number] for number in range(40)]


@pytest.mark.parametrize("items", [range(5_000), ["x" * 65_534] * 9, [None], []])
def test_all_items_are_sent(client, name, items):
    assert client.queue(name).send_all(items) == len(items) == client.queue(name).qsize()


def test_the_delay_applies_to_each_item(client, name):
    jobs = client.queue(name, 3)
    jobs.send_all([1, 2, 3], delay=3600)
    assert jobs.full() and jobs.empty()


def test_an_item_does_not_wait_for_the_next_one(client, name):
    def bursts():
        for burst in [1], [2, 3, 4], [5]:
            yield from burst
            assert take(client.queue(name), len(burst)) == burst

    assert client.queue(name).send_all(bursts()) == 5


@pytest.mark.parametrize("size, most", [(1, 2_060), (60_000, 12)])
def test_an_endless_input_is_not_read_far_ahead(client, name, size, most):
    numbers = itertools.count()
    with fails(queue.Full, 3):
        client.queue(name, 3).send_all(("x" * size for _ in numbers), timeout=BRIEF)
    assert next(numbers) <= most


@pytest.mark.parametrize("item, kind", [(object(), TypeError), ("x" * 65_535, ValueError)], ids=["type", "size"])
def test_items_before_an_invalid_one_are_sent(client, name, item, kind):
    with fails(kind, 2):
        client.queue(name, 3).send_all([1, 2, item, 4])
    with fails(queue.Full, 1):
        client.queue(name, 3).send_all([1, 2, item, 4], timeout=0)


def test_an_exception_of_the_iterable_keeps_its_class(client, name):
    @dataclasses.dataclass(frozen=True)
    class Frozen(Exception):
        pass

    def items():
        yield from range(3)
        raise Frozen

    with pytest.raises(Frozen) as caught:
        client.queue(name).send_all(items())
    assert coordd.send_progress(caught.value) == (3, 0)
    assert coordd.send_progress(Frozen()) is None


@in_event_loop
async def test_a_dict_is_not_taken_for_its_keys(client, aclient, name):
    for items in {"to": "ada"}, types.MappingProxyType({"to": "ada"}):
        with fails(TypeError, 0, match="use put"):
            client.queue(name).send_all(items)
        with fails(TypeError, 0, match="use put"):
            await aclient.queue(name).send_all(items)
    assert client.queue(name).send_all(items.keys()) == client.queue(name).send_all(items.items()) == 1


def test_invalid_arguments(client, name):
    for items in "abc", b"abc", bytearray(3), 7, None:
        with fails(TypeError, 0, match="iterable"):
            client.queue(name).send_all(items)
    for options in {"delay": -1}, {"timeout": float("nan")}:
        with fails(ValueError, 0):
            client.queue(name).send_all([1], **options)


def test_closing_the_client_ends_the_call(connect, operator, name):
    client = connect()
    sending = Job(client.queue(name, 3).send_all, itertools.count())
    operator.await_waiters("chan", name)
    client.close()
    with fails((coordd.ClientClosed, coordd.OutcomeUnknown), 3, 1):
        sending.result()
    with fails(coordd.ClientClosed, 0):
        client.queue(name).send_all([1])


def test_a_lost_hold_ends_the_call(client, operator, name):
    with fails(coordd.HoldLost, 3, 1), client.lock(name) as hold:
        Job(lambda: operator.await_waiters("chan", name) and lose(hold))
        client.queue(name, 3).send_all(itertools.count())
    until(lambda: not operator.waiters("chan", name))


def test_ctrl_c(start, operator, name):
    process = start("""
        try:
            client.queue(name, 3).send_all(range(10))
        except KeyboardInterrupt as error:
            assert coordd.send_progress(error) == (3, 1)
    """)
    operator.await_waiters("chan", name)
    process.send_signal(signal.SIGINT)
    assert_ends_quietly(process)


@in_event_loop
async def test_a_failure_cancels_a_waiting_async_iterable(aclient, name):
    jobs, caller = aclient.queue(name), asyncio.current_task()

    async def items():
        assert asyncio.current_task() is caller
        yield 1
        async with jobs.get() as job:
            assert job.value == 1
        await jobs.close()
        yield 2
        await asyncio.Event().wait()

    with fails(coordd.QueueClosed, 1):
        await jobs.send_all(items())
    assert await jobs.empty()


@in_event_loop
async def test_the_progress_survives_wait_for(aclient, operator, name):
    sending = asyncio.ensure_future(aclient.queue(name, 3).send_all(itertools.count()))
    await async_until(lambda: operator.waiters("chan", name))
    with fails(TimeoutError, 3, 1):
        await asyncio.wait_for(sending, BRIEF)
    await async_until(lambda: not operator.waiters("chan", name))


@in_event_loop
async def test_the_progress_survives_a_timeout_that_has_no_cause(aclient, operator, name):
    sending = asyncio.ensure_future(aclient.queue(name, 3).send_all(itertools.count()))
    await async_until(lambda: operator.waiters("chan", name))
    sending.cancel()
    with fails(TimeoutError, 3, 1):
        try:
            await sending
        except asyncio.CancelledError:
            raise TimeoutError  # as some timeout libraries do


@in_event_loop
async def test_a_synchronous_iterable_can_be_cancelled(aclient, name):
    jobs = aclient.queue(name)
    sending = asyncio.ensure_future(jobs.send_all(time.sleep(0.001) for _ in itertools.count()))
    while await jobs.empty():
        pass
    sending.cancel()
    with pytest.raises(asyncio.CancelledError) as caught:
        await sending
    sent, unknown = coordd.send_progress(caught.value)
    assert sent <= await jobs.qsize() <= sent + unknown
