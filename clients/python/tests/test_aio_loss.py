"""What a task sees when it loses a hold. A loss cancels nothing, unless the program asks for it with `wait_for`."""

import asyncio

import pytest

import coordd
from coordd._core.waiting import Flag
from coordd._core.watchdog import watchdog
from support import BRIEF, async_until, in_event_loop, lose, until


async def outlast(hold, steps):
    lose(hold)
    await asyncio.sleep(BRIEF)
    steps.append("finished")


@pytest.mark.parametrize("interrupt", [True, False])
@in_event_loop
async def test_a_loss_does_not_cancel_a_block(aclient, name, interrupt):
    steps = []
    with pytest.raises(coordd.HoldLost):
        async with aclient.lock(name, interrupt=interrupt) as hold:
            await outlast(hold, steps)
    assert steps == ["finished"]


@pytest.mark.parametrize("kind", ["job", "job of a leader", "leader", "flight", "once"])
@in_event_loop
async def test_a_loss_does_not_cancel_a_function(aclient, name, kind):
    async def function(hold):
        if not steps:
            await outlast(outer or hold, steps)

    steps, outer, jobs = [], None, aclient.queue(name)
    await jobs.put("mail")
    await jobs.close()
    if kind == "job of a leader":
        with pytest.raises(coordd.HoldLost):
            async with aclient.election(name).campaign() as outer:
                await jobs.work(function, grace=0)
    elif kind == "once":
        with pytest.raises(coordd.HoldLost):
            await aclient.once(name).do(function)
    elif kind == "flight":
        await aclient.flight(name).do("key", function)
    else:
        await (jobs.work if kind == "job" else aclient.election(name).run)(function)
    assert await async_until(lambda: steps) == ["finished"]


@in_event_loop
async def test_a_loss_does_not_cancel_the_input_of_a_bulk_send(aclient, name):
    async def items():
        await outlast(hold, steps)
        yield 1

    steps = []
    with pytest.raises(coordd.HoldLost):
        async with aclient.lock(name) as hold:
            await aclient.queue(name).send_all(items())
    assert steps == ["finished"] and await aclient.queue(name).empty()


@in_event_loop
async def test_a_loss_ends_the_waiting_calls_of_the_block(aclient, operator, name):
    async def revoke():
        await async_until(lambda: operator.waiters("chan", name) and operator.waiters("once", name))
        operator.take_away(aclient, "lock", name)

    with pytest.raises(coordd.HoldLost):
        async with aclient.lock(name) as hold:
            *errors, _ = await asyncio.gather(
                aclient.queue(name).get(), aclient.event(name).wait(), hold.sleep(3600), revoke(),
                return_exceptions=True)
    assert [type(error) for error in errors] == [coordd.HoldLost] * 3
    until(lambda: not operator.waiters("chan", name))


@in_event_loop
async def test_a_callback_can_use_the_client(aclient, name):
    with pytest.raises(coordd.HoldLost):
        async with aclient.lock(name) as hold:
            hold.on_lost(aclient.event(name).set)
            hold._grant.session.lose("the test wants it")
            await asyncio.sleep(BRIEF)
    assert await aclient.event(name).wait()


@in_event_loop
async def test_wait_for_returns_the_result_or_raises_the_error(aclient, name):
    async with aclient.lock(name) as hold:
        assert await hold.wait_for(asyncio.sleep(0, "result")) == "result"
        with pytest.raises(ZeroDivisionError):
            await hold.wait_for(asyncio.to_thread(lambda: 1 / 0))


@pytest.mark.parametrize("lost", ["outer", "inner"])
@pytest.mark.parametrize("swallows", [False, True])
@in_event_loop
async def test_wait_for_cancels_and_waits_for_the_cleanup(aclient, name, lost, swallows):
    async def work():
        lose(outer if lost == "outer" else inner)
        try:
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            await asyncio.sleep(BRIEF)
            steps.append("cleaned up")
            if not swallows:
                raise

    steps = []
    with pytest.raises(coordd.HoldLost, match=lost):
        async with aclient.lock(f"{name}/outer") as outer, aclient.lock(f"{name}/inner") as inner:
            await inner.wait_for(work())
            pytest.fail("the work continues")
    assert steps == ["cleaned up"]
    assert asyncio.current_task().cancelling() == 0


@pytest.mark.parametrize("end", ["lost", "released"])
@in_event_loop
async def test_wait_for_starts_nothing_without_the_hold(aclient, name, end):
    async def work():
        pytest.fail("the work has begun")

    await (lock := aclient.lock(name)).acquire()
    hold = lock.hold
    lose(hold) if end == "lost" else await hold.release()
    with pytest.raises(coordd.HoldLost):
        await hold.wait_for(work())


@pytest.mark.parametrize("loses", [False, True])
@pytest.mark.parametrize("kind", ["wait_for", "leader"])
@in_event_loop
async def test_a_cancellation_by_the_program_waits_for_the_work_and_is_not_hidden(aclient, operator, name, loses, kind):
    async def work(hold):
        if loses:
            lose(hold)
        task.cancel()
        try:
            await asyncio.sleep(3600)
        finally:
            await asyncio.sleep(BRIEF)
            seen.extend(operator.holders("election", name))

    async def run():
        async with aclient.election(name).campaign() as leadership:
            await leadership.wait_for(work(leadership))

    seen, task = [], asyncio.create_task(run() if kind == "wait_for" else aclient.election(name).run(work))
    with pytest.raises(asyncio.CancelledError):
        await task
    assert seen


@in_event_loop
async def test_a_wait_that_fails_after_its_block_has_ended_is_not_watched(aclient, name, monkeypatch):
    async def fail(calls, _name, _lock, held, _deadline):
        held.abandon()
        await left.wait()
        raise coordd.Unavailable

    left = Flag()
    monkeypatch.setattr("coordd._core.operations.await_signal", fail)
    async with (condition := aclient.condition(name)) as hold:
        waiter = asyncio.create_task(condition.wait())
        await async_until(lambda: hold._grant.ended)
    left.set()
    with pytest.raises(coordd.Unavailable):
        await waiter
    assert hold._grant not in watchdog._watched and not hold.lost


@in_event_loop
async def test_a_session_lost_in_a_wait_is_a_wake_up_with_the_lock(aclient, operator, name):
    async def revoke():
        operator.revoke((await async_until(lambda: operator.waiters("cond", name)))[0])

    async with (condition := aclient.condition(name)) as hold:
        assert await asyncio.gather(condition.wait(), revoke()) == [True, None]
        hold.check()
