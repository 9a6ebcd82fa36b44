"""The rows of threading.md about asyncio and queue."""

import asyncio
import inspect
import queue

import pytest

from support import BRIEF, in_event_loop


@in_event_loop
async def test_a1_methods_that_never_wait(aclient, name):
    methods = {
        "Lock": "release locked", "Semaphore": "release locked", "Event": "set clear is_set",
        "Condition": "release locked notify notify_all", "Queue": "qsize empty full put_nowait",
    }
    for kind, names in methods.items():
        for method in names.split():
            assert not inspect.iscoroutinefunction(getattr(getattr(asyncio, kind)(), method))
            assert inspect.iscoroutinefunction(getattr(getattr(aclient, kind.lower())(name), method))
    with pytest.raises(asyncio.QueueEmpty):
        asyncio.Queue().get_nowait()
    getting = aclient.queue(name).get_nowait()
    with pytest.raises(asyncio.QueueEmpty):
        await getting


@in_event_loop
async def test_a2_the_state_of_a_barrier(aclient, name):
    assert (asyncio.Barrier(2).n_waiting, asyncio.Barrier(2).broken) == (0, False)
    barrier = aclient.barrier(name, 2)
    assert (await barrier.n_waiting(), await barrier.broken()) == (0, False)


@in_event_loop
async def test_a3_timeouts(aclient, client, name):
    with pytest.raises(TypeError):
        asyncio.Lock().acquire(timeout=BRIEF)

    with client.lock(name), client.semaphore(name):
        for wait in aclient.lock(name).acquire, aclient.semaphore(name).acquire, aclient.event(name).wait:
            assert await wait(timeout=0) is False
            assert await wait(timeout=BRIEF) is False
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(wait(), BRIEF)


def test_a4_several_event_loops(aclient, name):
    async def wait_briefly(event):
        await asyncio.wait_for(event.wait(), BRIEF)

    standard = asyncio.Event()
    with pytest.raises(RuntimeError, match="different"):
        for _ in range(2):
            try:
                asyncio.run(wait_briefly(standard))
            except TimeoutError:
                pass

    for _ in range(2):
        with pytest.raises(TimeoutError):
            asyncio.run(wait_briefly(aclient.event(name)))
    lock = aclient.lock(name)
    assert asyncio.run(lock.acquire())
    asyncio.run(lock.release())


def test_q1_get(client, name):
    standard, jobs = queue.Queue(1), client.queue(name, 1)
    standard.put("item")
    assert standard.get() == "item" and not standard.full()

    jobs.put("item")
    delivery = jobs.get()
    assert delivery.value == "item" and jobs.full()
    delivery.release()
    with jobs.get() as again:
        assert again.value == "item"
    assert not jobs.full()


def test_q2_put(client, name):
    standard, jobs, item = queue.Queue(), client.queue(name), {"1": (2, 3)}
    standard.put(item)
    assert standard.get() is item

    jobs.put(item)
    assert jobs.get().value == {"1": [2, 3]}
    with pytest.raises(TypeError):
        jobs.put(object())
    jobs.put("x" * (65_536 - 2))
    with pytest.raises(ValueError, match="store it elsewhere"):
        jobs.put("x" * (65_536 - 1))


def test_q3_no_limit(client, aclient, operator, name):
    standard = queue.Queue(0)
    for item in range(65_537):
        standard.put_nowait(item)
    assert not standard.full()

    client.queue(name, 0).put("item")
    assert int(operator.describe("chan", name)["limit"]) == aclient.queue(name).maxsize == 65_536
