"""Mistakes with arguments, `acquire` and `release` are refused, and similar correct programs are unaffected."""

import asyncio
import contextlib
import contextvars
import enum
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

import coordd
from coordd import NotAcquired, Refused
from support import Job, in_event_loop

NOT_HELD = RuntimeError, ValueError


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
@in_event_loop
async def test_a_generator_function_is_refused_before_the_call(client, aclient, name, function):
    for user in client, aclient:
        for call in user.queue(name).work, user.election(name).run, user.once(name).do:
            with pytest.raises(TypeError, match="is a generator function"):
                await call(function)


@pytest.mark.parametrize("callback", [None, generator, asyncio.sleep])
def test_a_callback_that_would_not_run_is_refused_before_the_loss(client, name, callback):
    with client.lock(name) as hold, pytest.raises(TypeError):
        hold.on_lost(callback)


def test_a_value_in_place_of_block_is_refused(client, name):
    jobs = client.queue(name)
    for call in lambda: jobs.put("mail", {"to": "ada"}), lambda: jobs.get(5), lambda: client.lock(name).acquire(0.5):
        with pytest.raises(TypeError, match="whether to block"):
            call()
    pytest.raises(TypeError, client.semaphore(name).acquire, 5)
    assert jobs.empty() and client.lock(name).acquire(1) and client.semaphore(name).acquire(0)


def test_arguments_that_would_be_changed_or_ignored_are_refused(client, name):
    pytest.raises(ValueError, client.once, name, keep=True)
    pytest.raises(ValueError, client.election(name).campaign, "\udc80")
    pytest.raises(ValueError, coordd.Client, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ca_file="ca.pem")


def test_a_member_of_a_string_enum_names_the_object_of_its_value(client, name):
    member = enum.Enum("Names", {"ORDERS": name}, type=str).ORDERS
    client.map(member).set("k", 1)
    client.queue(member).put(1)
    client.event(member).set()
    client.barrier(member, 2).abort()
    assert client.map(member).get("k") == client.queue(member).qsize() == 1
    assert client.event(member).is_set() and client.barrier(name, 2).broken
    with client.lock(member), client.election(member).campaign():
        assert client.lock(member).locked() and client.election(member).leader()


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
