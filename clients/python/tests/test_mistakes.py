"""Mistakes with `acquire` and `release` are refused or logged, and similar correct programs are unaffected."""

import asyncio
import contextlib
import contextvars
from concurrent.futures import ThreadPoolExecutor

import pytest

from coordd import NotAcquired, Refused
from support import Job, in_event_loop, until

NOT_HELD = RuntimeError, ValueError


@pytest.fixture
def logged(caplog, name):
    """Return a function that counts how often a client has logged a text about the test's object."""
    def count(client, text):
        until(lambda: not client._runner.link().log.is_busy())
        return sum(f"{name}: {text}" in message for message in caplog.messages)

    return count


@pytest.mark.parametrize("kind", ["lock", "semaphore", "condition"])
@pytest.mark.parametrize("shared", [True, False], ids=["one handle", "two handles"])
def test_a_thread_cannot_release_the_block_of_another(client, name, kind, shared):
    winner = getattr(client, kind)(name)
    loser = winner if shared else getattr(client, kind)(name)
    with winner as hold:
        with pytest.raises(NOT_HELD, match="another thread's `with` block"):
            Job(loser.release).result()
        with pytest.raises(NOT_HELD):
            Job(lambda: loser.__exit__(None, None, None)).result()
        hold.check()


@in_event_loop
async def test_a_task_cannot_release_the_block_of_another(aclient, name):
    async with (lock := aclient.lock(name)) as hold:
        with pytest.raises(RuntimeError, match="another task's"):
            await asyncio.create_task(lock.release())
        hold.check()


def test_a_pool_thread_cannot_release_the_block_of_an_earlier_request(client, name):
    def dependency():
        with lock as hold:
            yield hold

    lock = client.lock(name)
    with ThreadPoolExecutor(1) as pool, contextlib.closing(dependency()) as request:
        hold = pool.submit(contextvars.Context().run, next, request).result()
        with pytest.raises(RuntimeError):
            pool.submit(lock.release).result()
        hold.check()


def test_a_thread_that_inherits_a_block_cannot_release_it(client, name):
    with (lock := client.lock(name)) as hold:
        with pytest.raises(RuntimeError):
            Job(contextvars.copy_context().run, lock.release).result()
        hold.check()


def test_a_release_takes_a_plain_permit_instead_of_that_of_a_block(client, name):
    semaphore = client.semaphore(name, 2)
    semaphore.acquire()
    with semaphore as hold:
        Job(semaphore.release).result()
        assert Job(lambda: semaphore.hold).result() is hold


@pytest.mark.parametrize("kind", ["lock", "semaphore", "condition"])
def test_a_handle_sees_only_its_own_holds(client, name, kind):
    first, second = getattr(client, kind)(name), getattr(client, kind)(name)
    first.acquire()
    for call in second.release, lambda: second.__exit__(None, None, None), lambda: client.lock(name).hold:
        with pytest.raises(NOT_HELD):
            call()
    Job(first.release).result()
    assert not first.locked()


@pytest.mark.parametrize("kind", ["lock", "semaphore", "condition"])
def test_a_failed_acquire_cannot_release_the_hold_of_another_handle(client, name, kind):
    winner, loser = getattr(client, kind)(name), getattr(client, kind)(name)
    assert winner.acquire()
    assert not loser.acquire(blocking=False)
    with pytest.raises(NOT_HELD, match="only after a successful acquire"):
        loser.release()
    assert not winner.acquire(blocking=False)
    winner.release()


def generator(_):
    yield


async def async_generator(_):
    yield


@pytest.mark.parametrize("function", [generator, async_generator])
@pytest.mark.parametrize("threads", [True, False], ids=["threads", "asyncio"])
def test_a_generator_function_is_not_taken_for_a_finished_job(client, aclient, name, logged, function, threads):
    user, finish = (client, lambda _: None) if threads else (aclient, asyncio.run)
    jobs = client.queue(name)
    jobs.set_retry_policy(max_attempts=1, dead_letter=f"{name}/dead")
    jobs.put("mail")
    jobs.close()
    for call in user.queue(name).work, user.election(name).run, user.once(name).do:
        with pytest.raises(TypeError, match="is a generator function"):
            finish(call(function))
    finish(user.queue(name).work(lambda job: function(job)))
    assert logged(user, "the job returned a generator") == 1
    assert client.queue(f"{name}/dead").qsize() == 0


@in_event_loop
async def test_an_event_of_the_asynchronous_client_is_refused_as_a_stop(aclient, name):
    with pytest.raises(TypeError, match="stop must be a local event"):
        await aclient.queue(name).work(print, stop=aclient.event(name))


def test_a_limiter_refuses_a_token_count_in_place_of_blocking(client, name):
    assert client.limiter(name, 1, 10).acquire(1)
    with pytest.raises(TypeError, match="tokens=5"):
        client.limiter(name, 1, 10).acquire(5)


def test_a_refusal_gives_no_advice_about_request_ids(client, name):
    with client.semaphore(name, 2), pytest.raises(Refused) as refusal:
        client.semaphore(name, 3).acquire()
    assert "request_id" not in str(refusal.value)


@pytest.mark.parametrize("kind", ["lock", "semaphore"])
def test_acquire_applies_the_timeout_of_the_object(client, connect, name, kind):
    handle = getattr(client, kind)(name, timeout=0.001)
    with getattr(connect(), kind)(name):
        assert not handle.acquire(blocking=False) and not handle.acquire(timeout=0.001)
        with pytest.raises(NotAcquired, match="not acquired within 0.001 s"):
            handle.acquire()
    assert handle.acquire() is True


@in_event_loop
async def test_a_task_gets_the_timeout_of_the_object_too(client, aclient, name):
    with client.lock(name), pytest.raises(NotAcquired):
        await aclient.lock(name, timeout=0).acquire()
