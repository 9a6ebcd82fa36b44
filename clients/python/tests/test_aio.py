"""The objects of AsyncClient."""

import asyncio
import time

import pytest

import coordd
from coordd._core.calls import Calls
from support import BRIEF, PATIENCE, async_until, in_event_loop, lasts, until


@in_event_loop
async def test_tasks_exclude_each_other(aclient, name):
    tokens = []

    async def run():
        async with aclient.lock(name) as hold:
            before = len(tokens)
            await asyncio.sleep(0.001)
            assert len(tokens) == before
            tokens.append(hold.token)

    await asyncio.gather(*(run() for _ in range(20)))
    assert tokens == sorted(set(tokens)) and len(tokens) == 20


@in_event_loop
async def test_reentrant_use_is_refused_but_another_task_waits(aclient, name):
    lock = aclient.lock(name)
    async with lock as hold:
        with pytest.raises(coordd.ReentrantUse, match="this task"):
            async with aclient.lock(name):
                pytest.fail("the lock was acquired twice")
        assert await asyncio.create_task(lock.acquire(timeout=BRIEF)) is False
        assert [holder.token for holder in await lock.holders()] == [hold.token]
    with pytest.raises(RuntimeError):
        await lock.release()


@in_event_loop
async def test_a_timeout_of_with_names_the_holder(aclient, client, name):
    with client.lock(name, note="backup"), pytest.raises(coordd.NotAcquired, match="backup"):
        async with aclient.lock(name, timeout=BRIEF):
            pytest.fail("two clients hold the lock")


@in_event_loop
async def test_a_blocked_event_loop_does_not_stop_the_renewals(coordd_endpoints, operator, name):
    def since_renewal():
        return float(operator.holders("lock", name)[0]["renewed"].rstrip("s"))

    async with coordd.AsyncClient(coordd_endpoints, ttl=10, cluster="") as client, client.lock(name):
        start = time.monotonic()
        until(lambda: time.monotonic() - start > 1 + since_renewal())


@in_event_loop
async def test_5000_tasks_wait_for_a_semaphore_in_order(aclient, operator, name, monkeypatch):
    """Tasks that hold permits at the same time can resume in any order, so this records the order of the grants."""
    semaphore, slots, numbers, grants, grant = aclient.semaphore(name, 8), set(), {}, [], Calls.grant
    monkeypatch.setattr(Calls, "grant", lambda *args: grants.append(new := grant(*args)) or new)

    async def run(number):
        async with semaphore as permit:
            assert permit.slot in range(8) and permit.slot not in slots
            slots.add(permit.slot)
            numbers[permit._grant] = number
            await asyncio.sleep(0)
            slots.remove(permit.slot)

    # Each turn takes two writes of the cluster, so only the first tasks get theirs.
    tasks = [asyncio.create_task(run(number)) for number in range(5000)]
    await asyncio.gather(*tasks[:300])
    assert len(operator.waiters("semaphore", name)) <= 1
    for task in reversed(tasks):
        task.cancel()
    ends = await asyncio.gather(*tasks, return_exceptions=True)
    assert all(end is None or isinstance(end, asyncio.CancelledError) for end in ends)
    assert [numbers[each] for each in grants[:300]] == list(range(300))
    until(lambda: not operator.holders("semaphore", name) and not operator.waiters("semaphore", name))


@in_event_loop
async def test_a_semaphore_is_bounded(aclient, name):
    semaphore = aclient.semaphore(name, 2)
    assert await semaphore.acquire() and not await semaphore.locked()
    assert await semaphore.acquire() and await semaphore.locked()
    with pytest.raises(ValueError):
        await semaphore.release(3)
    await semaphore.release(2)
    assert await semaphore.acquire() and await semaphore.acquire()


@in_event_loop
async def test_an_event_is_that_of_the_threads(aclient, client, name):
    event = aclient.event(name)
    waiters = asyncio.gather(*(event.wait() for _ in range(3)))
    assert not await event.is_set()
    await event.set()
    assert await waiters == [True] * 3 and client.event(name).is_set()
    await event.clear()
    assert not await event.is_set()


@in_event_loop
async def test_a_condition(aclient, operator, name):
    condition, items = aclient.condition(name), []

    async def take():
        return items and items.pop()

    async def consume():
        async with condition:
            return await condition.wait_for(take)

    for call in condition.wait, condition.notify, condition.notify_all:
        with pytest.raises(RuntimeError):
            await call()
    consumers = [asyncio.create_task(consume()) for _ in range(3)]
    await async_until(lambda: len(operator.waiters("cond", name)) == 3)
    async with condition:
        items.append("a")
        await condition.notify()
    assert await consumers[0] == "a"
    async with condition:
        assert await condition.wait_for(lambda: items, BRIEF) == []
        items.extend("bc")
        await condition.notify_all()
    assert sorted(await asyncio.gather(*consumers[1:])) == ["b", "c"]


@in_event_loop
async def test_a_barrier(aclient, name):
    actions = []

    async def action():
        actions.append(await barrier.broken())

    async def cross():
        async with barrier as index:
            return index

    barrier = aclient.barrier(name, 3, action)
    assert sorted(await asyncio.gather(*(cross() for _ in range(6)))) == [0, 0, 1, 1, 2, 2]
    assert actions == [False, False]
    with pytest.raises(coordd.aio.BrokenBarrierError):
        await barrier.wait(BRIEF)
    await barrier.reset()
    assert not await barrier.broken()
    await barrier.abort()
    assert await barrier.broken()


@in_event_loop
async def test_a_queue(aclient, name):
    jobs = aclient.queue(name, 2)
    await jobs.set_retry_policy(dead_letter=f"{name}.dead")
    await jobs.put("bad")
    await jobs.put_nowait("good")
    assert (await jobs.qsize(), await jobs.empty(), await jobs.full()) == (2, False, True)
    with pytest.raises(asyncio.QueueFull):
        await jobs.put("refused", timeout=BRIEF)
    await (await asyncio.create_task(jobs.get())).nack("malformed", permanent=True)
    with pytest.raises(KeyError):
        async with jobs.get():
            raise KeyError
    await jobs.close()
    seen = []
    async for delivery in jobs:
        async with delivery:
            seen.append((delivery.value, delivery.attempt))
    assert seen == [("good", 2)]
    assert (await aclient.queue(f"{name}.dead", 2).get()).value == "bad"
    with pytest.raises(coordd.QueueClosed):
        await jobs.put("late")


@in_event_loop
async def test_an_election(aclient, name):
    election = aclient.election(name)
    assert await election.leader() is None
    async with election.campaign("a") as first:
        with pytest.raises(coordd.NotAcquired):
            await election.campaign("b", timeout=0)
        following = asyncio.create_task(election.campaign("b"))
        await first.proclaim("a2")
        assert (await election.leader()).value == "a2"
    second = await following
    assert (await election.leader()).token == second.token > first.token
    await second.resign()
    assert await election.campaign("c", timeout=PATIENCE)


@in_event_loop
async def test_a_limiter(aclient, name):
    slow = aclient.limiter(f"{name}/slow", rate=0.001, burst=3)
    assert await slow.acquire(tokens=2)
    async with slow:
        assert not await slow.acquire(timeout=0)
    with lasts(4 * BRIEF):
        assert all(await asyncio.gather(*(aclient.limiter(name, 1 / BRIEF).acquire() for _ in range(5))))


@in_event_loop
async def test_close_ends_holds_and_waits(aclient, operator, name):
    async def work():
        async with aclient.lock(name) as hold:
            entered.set()
            await hold.sleep(PATIENCE)

    entered = asyncio.Event()
    holder, waiter = asyncio.create_task(work()), asyncio.create_task(aclient.queue(name).get())
    await async_until(lambda: operator.waiters("chan", name))
    await entered.wait()
    await aclient.close()
    with pytest.raises(coordd.HoldLost, match="the client was closed"):
        await holder
    with pytest.raises(coordd.ClientClosed):
        await waiter
