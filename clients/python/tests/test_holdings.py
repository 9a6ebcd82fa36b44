"""Which hold `release` and `hold` mean on an object that threads or tasks share."""

import asyncio
import contextlib
import contextvars
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import coordd
from support import PATIENCE, Job, assert_blocked, in_event_loop, lose, results, until

SHARED = {
    "semaphore": lambda client, name: client.semaphore(name, 8),
    "read lock": lambda client, name: client.lock(name, shared=True),
}


@pytest.fixture(params=SHARED)
def shared(request, client, name):
    return SHARED[request.param](client, name)


def is_held(hold):
    return ": held," in repr(hold)


def unseen(handle):
    """Return the handle's holds without giving them to the program."""
    return list(handle._holdings.pending(handle._target, handle))


@pytest.mark.parametrize("first", [0, 1])
def test_each_thread_releases_its_own_hold(shared, first):
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as another:
        threads = [one, another]
        holds = [thread.submit(lambda: shared.acquire() and shared.hold).result() for thread in threads]
        assert threads[first].submit(lambda: shared.hold).result() is holds[first]
        threads[first].submit(shared.release).result()
    assert [is_held(hold) for hold in holds] == [first == 1, first == 0]


@pytest.mark.parametrize("helper", [lambda call: call, asyncio.shield], ids=["direct", "helper"])
@in_event_loop
async def test_each_task_releases_its_own_hold(aclient, name, helper):
    async def use(finish):
        await helper(semaphore.acquire())
        holds[finish] = semaphore.hold
        await finish.wait()
        assert semaphore.hold is holds[finish]
        await semaphore.release()
        assert not is_held(holds[finish])

    semaphore, holds = aclient.semaphore(name, 3), {}
    tasks = {finish: asyncio.create_task(use(finish)) for finish in [asyncio.Event() for _ in range(3)]}
    while len(holds) < 3:
        await asyncio.sleep(0.005)
    assert {hold.slot for hold in holds.values()} == {0, 1, 2}
    for finish in reversed(list(holds)):
        finish.set()
        await tasks[finish]


@pytest.mark.parametrize("reads_hold", [False, True])
@pytest.mark.parametrize("hands_over", [False, True])
def test_overlapping_threads_leak_no_permit(shared, reads_hold, hands_over):
    def use(seed):
        choices = random.Random(seed)
        for _ in range(20):
            shared.acquire()
            hold = shared.hold if reads_hold else None
            if not (hands_over and choices.random() < 0.5):
                assert not hold or is_held(hold)
                shared.release()
            else:
                Job(hold.release if hold else shared.release).result()

    results([Job(use, seed) for seed in range(6)])
    until(lambda: not shared.holders())


def test_a_thread_can_pass_each_of_its_holds_on(shared):
    holds = [shared.acquire(False) and shared.hold for _ in range(3)]
    assert len(set(holds)) == 3
    results([Job(hold.release) for hold in holds])
    assert not shared.holders()


def test_interchangeable_holds_are_released_lost_ones_first(shared):
    for _ in range(3):
        Job(shared.acquire).result()
    holds = unseen(shared)
    lose(holds[1])
    with pytest.raises(coordd.HoldLost):
        shared.release()
    assert [is_held(hold) for hold in holds] == [True, False, True]


def test_a_call_that_could_free_a_slot_in_use_is_refused(shared):
    with ThreadPoolExecutor(1) as pool:
        holds = [pool.submit(lambda: shared.acquire() and shared.hold).result() for _ in range(2)]
        for call in shared.release, lambda: shared.hold:
            for job in pool.submit(call), Job(call):
                with pytest.raises(RuntimeError, match="has 2 holds, and cannot tell which"):
                    job.result()
    assert all(map(is_held, holds))


def test_a_release_spares_the_slot_in_use(shared):
    shared.acquire()
    in_use = shared.hold
    Job(shared.acquire).result()
    Job(shared.release).result()
    assert unseen(shared) == [in_use]


def test_a_stranger_is_not_given_the_slot_of_a_running_thread(shared):
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as another:
        assert one.submit(shared.acquire).result() and another.submit(shared.acquire).result()
        with pytest.raises(RuntimeError, match="cannot tell which"):
            shared.hold


def test_a_lock_object_stays_locked_until_its_lost_hold_is_released(client, connect, operator, name):
    lock = client.lock(name)
    lock.acquire()
    operator.take_away(client, "lock", name)
    assert lock.locked() and not Job(lock.acquire, False).result()
    with pytest.raises(coordd.ReentrantUse, match="has lost it; release it"):
        lock.acquire()
    assert_blocked(waiter := Job(lock.acquire))
    with connect().lock(name):  # the waiter does not keep other clients out
        pass
    with pytest.raises(coordd.HoldLost):
        lock.release()
    assert waiter.result() and is_held(lock.hold)


def test_a_plain_acquire_waits_for_a_lost_block(client, operator, name):
    with pytest.raises(coordd.HoldLost), (lock := client.lock(name)):
        operator.take_away(client, "lock", name)
        assert_blocked(waiter := Job(lock.acquire))
    assert waiter.result()


@in_event_loop
async def test_a_request_that_has_timed_out_cannot_release_the_lock_of_another(aclient, name):
    winner, loser = aclient.lock(name), aclient.lock(name)
    await asyncio.wait_for(winner.acquire(), PATIENCE)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.create_task(loser.acquire()), 0.01)
    with pytest.raises(RuntimeError):
        await loser.release()
    assert is_held(winner.hold)


def test_reentry_is_refused_under_the_threads_own_statement(client, name):
    def nest(make):
        with make(name), pytest.raises(coordd.ReentrantUse):
            client.lock(name).acquire()

    Job(nest, client.lock).result()
    Job(nest, client.condition).result()


@in_event_loop
async def test_reentry_is_refused_in_a_task(aclient, name):
    await aclient.lock(name).acquire()
    with pytest.raises(coordd.ReentrantUse):
        await aclient.lock(name).acquire()


@in_event_loop
async def test_a_task_that_has_only_read_the_hold_waits_for_the_lock(aclient, name):
    await asyncio.create_task((lock := aclient.lock(name)).acquire())
    assert is_held(lock.hold) and not await lock.acquire(timeout=0.01)


@pytest.mark.parametrize("form", ["acquire", "enter", "generator"])
@pytest.mark.parametrize("copies_context", [False, True])
def test_a_pool_thread_waits_for_a_lock_that_it_acquired_for_someone_else(client, name, form, copies_context):
    @contextlib.contextmanager
    def dependency():
        with lock:
            yield

    lock, request = client.lock(name), dependency()
    call = {"acquire": lock.acquire, "enter": lock.__enter__, "generator": request.__enter__}[form]
    with ThreadPoolExecutor(1) as pool:
        pool.submit(*[contextvars.copy_context().run] * copies_context, call).result()
        assert not pool.submit(lock.acquire, True, 0.01).result()


@pytest.mark.parametrize("kind", ["lock", "semaphore", "condition"])
def test_a_stored_exit_can_be_reused_from_any_thread(client, name, kind):
    handle = getattr(client, kind)(name)
    enter, leave = handle.__enter__, handle.__exit__
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as another:
        for _ in range(3):
            hold = one.submit(enter).result(PATIENCE)
            another.submit(leave, None, None, None).result(PATIENCE)
            assert not is_held(hold)


def test_simultaneous_releases_free_different_permits(shared):
    together = threading.Barrier(8, timeout=PATIENCE)
    assert all(shared.acquire(False) for _ in range(8))
    results([Job(lambda: (together.wait(), shared.release())) for _ in range(8)])
    assert not shared.holders()
