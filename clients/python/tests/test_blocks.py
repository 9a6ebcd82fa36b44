"""The end of a `with` block releases the hold of that block, in whatever thread, task or order it comes."""

import asyncio
import contextlib
import gc
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import coordd
from support import PATIENCE, Job, assert_blocked, in_event_loop, until


class Wrapper:
    """A context manager of the program that passes both calls on."""

    def __init__(self, handle):
        self.handle = handle

    def __enter__(self):
        return self.handle.__enter__()

    def __exit__(self, *error):
        return self.handle.__exit__(*error)

    async def __aenter__(self):
        return await self.handle.__aenter__()

    async def __aexit__(self, *error):
        return await self.handle.__aexit__(*error)


@contextlib.contextmanager
def generator(handle):
    with handle as hold:
        yield hold


@contextlib.asynccontextmanager
async def async_generator(handle):
    async with handle as hold:
        yield hold


# Each form turns a handle into the context manager that an exit stack enters.
FORMS = {
    "exit stack": lambda handle: handle,
    "generator": generator,
    "wrapper": lambda handle: generator(Wrapper(handle)),
}
ASYNC_FORMS = {
    "exit stack": lambda handle: handle,
    "generator": async_generator,
    "wrapper": lambda handle: async_generator(Wrapper(handle)),
}


def held(*holds):
    return [": held," in repr(hold) for hold in holds]


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("shared", [True, False], ids=["one handle", "two handles"])
@pytest.mark.parametrize("threads", ["aaa", "abb", "abc"])
def test_the_first_of_two_blocks_ends(client, name, form, shared, threads):
    handles = [client.semaphore(name, 2, interrupt=False) for _ in range(2)]
    with ThreadPoolExecutor(1) as a, ThreadPoolExecutor(1) as b, ThreadPoolExecutor(1) as c:
        begins_first, begins_second, ends_first = ({"a": a, "b": b, "c": c}[thread] for thread in threads)
        one, two = contextlib.ExitStack(), contextlib.ExitStack()
        first = begins_first.submit(one.enter_context, FORMS[form](handles[0])).result()
        second = begins_second.submit(two.enter_context, FORMS[form](handles[0 if shared else 1])).result()
        ends_first.submit(one.close).result()
    assert held(first, second) == [False, True]
    two.close()
    assert held(second) == [False]


@pytest.mark.parametrize("form", ASYNC_FORMS)
@pytest.mark.parametrize("other_task", [True, False], ids=["two tasks", "one task"])
@in_event_loop
async def test_the_first_of_two_asynchronous_blocks_ends(aclient, name, form, other_task):
    handle = aclient.semaphore(name, 2, interrupt=False)
    one, two = contextlib.AsyncExitStack(), contextlib.AsyncExitStack()
    beginning = one.enter_async_context(ASYNC_FORMS[form](handle))
    first = await (asyncio.create_task(beginning) if other_task else beginning)
    second = await two.enter_async_context(ASYNC_FORMS[form](handle))
    await one.aclose()
    assert held(first, second) == [False, True]
    await two.aclose()
    assert held(second) == [False]


@pytest.mark.parametrize("form", ["exit stack", "generator"])
@pytest.mark.parametrize("kind", ["lock", "condition"])
def test_a_block_that_has_lost_its_lock_leaves_it_to_the_next_block(client, operator, name, form, kind):
    lock = client.lock(name, interrupt=False)
    handle = lock if kind == "lock" else client.condition(name, lock)
    one = contextlib.ExitStack()
    one.enter_context(FORMS[form](handle))
    operator.take_away(client, "lock", name)
    with FORMS[form](handle) as second:
        with pytest.raises(coordd.HoldLost):
            one.close()
        assert held(second) == [True]


@pytest.mark.parametrize("form", ["exit stack", "generator"])
@in_event_loop
async def test_an_asynchronous_block_that_has_lost_its_lock_leaves_it_to_the_next_block(aclient, operator, name, form):
    condition = aclient.condition(name, aclient.lock(name, interrupt=False))
    one = contextlib.AsyncExitStack()
    await one.enter_async_context(ASYNC_FORMS[form](condition))
    operator.take_away(aclient, "lock", name)
    async with ASYNC_FORMS[form](condition) as second:
        with pytest.raises(coordd.HoldLost):
            await one.aclose()
        assert held(second) == [True]


def test_a_wrapped_block_waits_until_a_lost_one_has_ended(client, operator, name):
    def second():
        with Wrapper(lock) as hold:
            return held(hold)

    lock = client.lock(name)
    with pytest.raises(coordd.HoldLost), Wrapper(lock):
        operator.take_away(client, "lock", name)
        assert_blocked(job := Job(second))
    assert job.result() == [True]


def test_a_statement_ends_before_a_block_that_began_in_it(client, name):
    semaphore = client.semaphore(name, 2)
    with contextlib.ExitStack() as stack:
        with semaphore as first:
            second = stack.enter_context(semaphore)
        assert held(first, second) == [False, True]


def test_a_decorated_generator_ends_before_the_function_that_runs_it(client, name):
    semaphore = client.semaphore(name, 2)
    stream = contextlib.ExitStack()
    first = stream.enter_context(generator(semaphore))

    @generator(semaphore)
    def finish():
        stream.close()
        assert held(first, semaphore.hold) == [False, True]

    finish()


def test_an_abandoned_generator_releases_its_own_hold(client, name):
    def stream(cycle):
        with semaphore as hold:
            yield hold

    semaphore, cycle = client.semaphore(name, 2), []
    cycle.append(stream(cycle))
    first = next(cycle[0])
    with semaphore as second:
        del cycle
        gc.collect()
        assert held(first, second) == [False, True]


def test_the_release_of_a_lost_lock_leaves_the_hold_of_another_handle(client, operator, name):
    first, second = client.lock(name), client.lock(name)
    first.acquire()
    operator.take_away(client, "lock", name)
    second.acquire()
    with pytest.raises(coordd.HoldLost):
        first.release()
    assert held(second.hold) == [True]


def test_a_block_can_release_and_acquire_again(client, name):
    semaphore = client.semaphore(name, 2)
    with contextlib.ExitStack() as stack:
        other = Job(stack.enter_context, semaphore).result()
        with semaphore:
            semaphore.release()
            semaphore.acquire()
            again = semaphore.hold
        with pytest.raises(ValueError, match="no hold to release"), semaphore:
            semaphore.release()
        assert held(other, again) == [True, False]


@in_event_loop
async def test_an_exit_that_is_pushed_after_its_enter_ends_the_hold_of_its_task(aclient, name):
    semaphore = aclient.semaphore(name, 2)
    async with contextlib.AsyncExitStack() as stack:
        first = await semaphore.__aenter__()
        stack.push_async_exit(semaphore)
        second = await asyncio.create_task(semaphore.__aenter__())
    assert held(first, second) == [False, True]


def test_direct_calls_in_other_threads_end_a_hold_only_if_it_is_certain(client, name):
    semaphore = client.semaphore(name, 2)
    first, second = (Job(semaphore.__enter__).result() for _ in range(2))
    with pytest.raises(RuntimeError, match="cannot tell which"):
        Job(semaphore.__exit__, None, None, None).result()
    first.release()
    Job(semaphore.__exit__, None, None, None).result()
    assert held(first, second) == [False, False]


def test_an_end_that_was_looked_up_early_releases_no_other_lock(client, name):
    first, second = client.lock(f"{name}/1"), client.lock(f"{name}/2")
    first.__enter__()
    end = first.__exit__
    second.__enter__()
    end(None, None, None)
    assert (first.locked(), second.locked()) == (False, True)
    second.__exit__(None, None, None)


@pytest.mark.parametrize("function", ["end", "__exit__", "claim", "_release", "release", "_send"])
def test_an_exception_of_a_signal_handler_at_the_end_of_a_block_leaks_nothing(client, name, function):
    def alarm(frame, event, _):
        if event == "call" and frame.f_code.co_name == function:
            raise TimeoutError

    with contextlib.suppress(TimeoutError):
        with client.lock(name):
            sys.setprofile(alarm)
        pytest.fail("there was no alarm")
    until(lambda: not client.lock(name).locked())


@pytest.mark.parametrize("function", ["begin_work", "open_block", "__exit__"])
def test_an_exception_of_a_signal_handler_in_a_once_leaks_nothing(client, name, function):
    def alarm(frame, event, _):
        if event == "call" and frame.f_code.co_name == function and "coordd" in frame.f_globals["__name__"]:
            raise TimeoutError

    once = client.once(name)
    sys.setprofile(alarm)
    with pytest.raises(TimeoutError):
        once.do(lambda _: 1 / 0)
    assert once.do(lambda _: "second", timeout=PATIENCE) == "second"


def test_a_stored_exit_that_is_dropped_keeps_its_hold(client, name):
    lock = client.lock(name)
    end = lock.__exit__
    hold = lock.__enter__()
    del end
    assert held(hold) == [True]


def test_an_exit_stack_that_is_dropped_keeps_its_hold(client, name):
    assert held(hold := contextlib.ExitStack().enter_context(client.lock(name))) == [True]
    hold.release()
