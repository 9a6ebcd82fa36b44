"""What happens to a block that reaches no safe point after a loss."""

import asyncio
import contextlib
import io
import itertools
import logging
import queue
import random
import sched
import socketserver
import sys
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from wsgiref.handlers import SimpleHandler

import pytest

import coordd
from coordd._core import grant
from coordd.sync import _interrupt, _scope
from support import BRIEF, PATIENCE, Job, lose, needs, until, work
from test_interrupt import installed, many_ways_out, wrapped


@pytest.fixture(autouse=True)
def short_delay(monkeypatch, long_force_delay):
    monkeypatch.setattr(grant, "_MAX_FORCE_DELAY", BRIEF)


@pytest.fixture
def no_first_stage(monkeypatch):
    monkeypatch.setattr(_scope.Scope, "interrupt_at_line", lambda *_: None)


def expire(hold):
    """Lose a hold with no time left, which begins the second stage at once."""
    hold._grant.session.lose("the test wants it", over=True)


def serve_forever(step):
    with socketserver.TCPServer(("127.0.0.1", 0), None) as server:
        server.service_actions = step
        server.serve_forever(0.001)


def background_task(step):
    async def repeat():
        while True:
            step()

    async def main():
        task = asyncio.create_task(repeat())
        task.add_done_callback(asyncio.Task.exception)
        await asyncio.Event().wait()

    asyncio.run(main())


def event_loop(step):
    async def main():
        while True:
            await asyncio.sleep(0.001, step())

    asyncio.run(main())


def scheduler(step):
    def repeat():
        plan.enter(0, 0, repeat)
        step()

    plan = sched.scheduler()
    repeat()
    plan.run()


def executor(step):
    with ThreadPoolExecutor(1) as pool:
        while True:
            list(pool.map(lambda _: step(), range(200)))


def except_clause(step):
    try:
        raise KeyError
    except KeyError:
        while True:
            step()


def finally_clause(step):
    try:
        time.sleep(0)
    finally:
        while True:
            step()


def bare_except(step):
    with contextlib.suppress(BaseException):
        while True:
            step()
    work()


def swallowing_loop(step):
    while True:
        try:
            while True:
                step()
        except BaseException:
            pass


def busy_server(step):
    """Serve requests with the standard WSGI handler, which catches every exception."""
    while True:
        SimpleHandler(io.BytesIO(), io.BytesIO(), io.StringIO(), {"SERVER_PROTOCOL": "HTTP/1.0"}).run(
            lambda *_: except_clause(step))


def one_line(step):
    step()
    [0 for number in itertools.count() if number < 0]


library = installed("shop", "def library(step):\n    step()\n    while True: pass")["library"]

PROGRAMS = [serve_forever, background_task, event_loop, scheduler, executor, except_clause, finally_clause, bare_except,
            swallowing_loop, busy_server, one_line, library]


@pytest.mark.parametrize("frozen", [False, True], ids=["source", "frozen"])
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_is_stopped(client, name, program, frozen, monkeypatch):
    def run():
        with client.lock(name) as hold:
            program(lambda: holds.put(hold) or time.sleep(0.001))

    if frozen:
        monkeypatch.setattr("coordd._tracing.frames._STANDARD_DIRECTORY", "")
    if program is bare_except:  # it must get the first stage first
        monkeypatch.setattr(grant, "_MAX_FORCE_DELAY", PATIENCE)
    holds = queue.SimpleQueue()
    job = Job(run)
    lose(hold := holds.get(timeout=PATIENCE))
    if program is bare_except:
        until(lambda: hold._guard._raised)
        hold._grant.overdue.set()
    assert type(job.exception(PATIENCE)) is coordd.HoldLost


def test_a_leader_in_an_event_loop_campaigns_again(client, name):
    terms, stop = queue.SimpleQueue(), threading.Event()
    job = Job(client.election(name).run, lambda term: event_loop(lambda: terms.put(term)), stop=stop)
    lose(first := terms.get(timeout=PATIENCE))
    while terms.get(timeout=PATIENCE) is first:
        pass
    stop.set()
    assert job.result() is None


def test_an_exit_stack_with_a_retry_loop_is_stopped(client, name):
    with pytest.raises(coordd.HoldLost), contextlib.ExitStack() as stack:
        hold = stack.enter_context(client.lock(name))
        try:
            lose(hold)
            time.sleep(0)
        except Exception:
            pass
        work()


def test_the_consumer_of_a_generator_is_stopped(client, name):
    def rows():
        with client.lock(name) as hold:
            yield hold

    def consume():
        for hold in rows():
            lose(hold)
            until(lambda: False)

    assert type(Job(consume).exception(PATIENCE)) is coordd.HoldLost


def test_the_main_thread_is_stopped_after_a_hook_has_entered_the_block(client, name):
    hook, block = installed("framework", "def call(function): return function()")["call"], wrapped(client.lock(name))
    hold = hook(block.__enter__)
    with pytest.raises(coordd.HoldLost):
        lose(hold)
        until(lambda: False)
    with pytest.raises(coordd.HoldLost):
        block.__exit__(None, None, None)


def test_a_thread_of_a_pool_is_not_forced_in_other_work(client, name):
    block = wrapped(client.lock(name))
    with ThreadPoolExecutor(1) as pool:
        expire(pool.submit(block.__enter__).result())
        assert pool.submit(lambda: time.sleep(BRIEF) or str("another request")).result()
        assert type(pool.submit(block.__exit__, None, None, None).exception()) is coordd.HoldLost


def test_a_block_that_is_never_exited_does_not_slow_its_thread_forever(client, name):
    with ThreadPoolExecutor(1) as pool:
        expire(hold := pool.submit(client.lock(name).__enter__).result())
        assert not pool.submit(_interrupt.Tracer.current).result().watchers
    with pytest.raises(coordd.HoldLost):
        hold.release()


def test_a_call_of_the_client_in_an_except_clause_is_stopped(client, name):
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        except_clause(lambda: lose(hold) or client.event(name).wait())


def test_the_rest_of_a_line_does_not_run_after_the_lease(client, name):
    written = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        written.append(expire(hold))
    assert not written


@pytest.mark.parametrize("error", [None, KeyError, KeyboardInterrupt])
def test_a_cleanup_that_is_unwinding_is_not_forced(client, name, error):
    done = []
    with pytest.raises(error or coordd.HoldLost), client.lock(name) as hold:
        try:
            if error:
                raise error
            lose(hold)
            work()
        finally:
            lose(hold)
            until(lambda: hold._grant.overdue.is_set)
            time.sleep(BRIEF)
            done.append(client.lock(name).locked())
    assert done == [True]


def test_a_swallowed_interrupt_is_repeated_after_the_cleanup(client, name):
    done = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            expire(hold)
            work()
        except BaseException:
            done.append("handled")
        finally:
            time.sleep(BRIEF)
            done.append(client.lock(f"{name}/other").locked())
        done.append("late")
    assert done == ["handled", False]


def test_the_cleanup_of_a_task_in_the_blocks_event_loop_runs_to_its_end(client, name):
    async def main():
        try:
            expire(hold)
            work()
        finally:
            done.append(await asyncio.sleep(BRIEF, True))

    done = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        asyncio.run(main())
    assert done


def test_a_long_cleanup_is_not_traced_and_the_block_is_still_stopped(client, name, monkeypatch):
    checks, check = itertools.count(), _interrupt.Guard.check
    monkeypatch.setattr(_interrupt.Guard, "check", lambda *arguments: (next(checks), check(*arguments)))
    monkeypatch.setattr(_interrupt, "_PAUSE", 3600)
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            expire(hold)
            work()
        except BaseException:
            for _ in range(100_000):
                pass
            assert next(checks) < 10_000
            assert hold._guard._trace in hold._grant.watchdog._timers
            hold._grant.watchdog.schedule(hold._guard._trace, BRIEF)
        work()


def test_a_swallowing_loop_directly_in_the_block_is_stopped(client, name):
    def run():
        with client.lock(name) as hold:
            while True:
                try:
                    expire(hold)
                    work()
                except BaseException:
                    time.sleep(0.001)

    assert type(Job(run).exception(PATIENCE)) is coordd.HoldLost


def test_check_does_not_disarm_the_interrupt(client, name, no_first_stage):
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        with contextlib.suppress(coordd.HoldLost):
            lose(hold)
            hold.check()
        work()


def test_a_failed_wait_does_not_disarm_the_interrupt(client, operator, name):
    condition, handled = client.condition(name), []
    job = Job(lambda: operator.await_waiters("cond", name) and client.close())
    with pytest.raises(coordd.HoldLost), condition:
        try:
            condition.wait()
        except coordd.Error:
            handled.append(True)
        work()
    job.result()
    assert handled


def test_an_interrupt_that_python_discards_does_not_count(client, name, monkeypatch):
    discarded = []
    monkeypatch.setattr(sys, "unraisablehook", discarded.append)
    with pytest.raises(coordd.HoldLost) as caught, client.lock(name) as hold:
        weakref.finalize(set(), lambda: expire(hold) or work())
        work()
    assert len(discarded) == 1 and isinstance(caught.value.__cause__, _interrupt.Interrupted)


def test_without_interrupt_nothing_is_forced(client, name):
    with pytest.raises(coordd.HoldLost), client.lock(name, interrupt=False) as hold:
        expire(hold)
        finished = not time.sleep(BRIEF)
    assert finished


def test_callbacks_start_first_and_are_not_awaited(client, name):
    proceed = threading.Event()
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            hold.on_lost(lambda: proceed.wait(PATIENCE))
            expire(hold)
            work()
        finally:
            threads = [thread.name for thread in threading.enumerate()]
    proceed.set()
    assert "coordd on_lost" in threads


def leaks_by_point(client, name, monkeypatch, function):
    """Force the interrupt at each possible point of a function. Yield whether that has left one of its locks held."""
    is_fragile = _interrupt.is_fragile
    monkeypatch.setattr(_interrupt, "_CLEANUP_TIME", PATIENCE)
    monkeypatch.setattr(_interrupt, "is_fragile", lambda frames: is_fragile(frames) or next(points) < chosen)
    for chosen in itertools.count():
        a, b, points, finished = threading.Lock(), threading.Lock(), itertools.count(), False
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
            expire(hold)
            finished = function(a, b)
        yield a.locked() or b.locked()
        if finished:
            return


def test_a_forced_interrupt_skips_no_with_statement_or_finally_clause(client, name, monkeypatch, no_first_stage):
    leaks = list(leaks_by_point(client, name, monkeypatch, many_ways_out))
    assert len(leaks) > 30 and not any(leaks)


def test_a_forced_interrupt_can_leave_an_unprotected_lock_held(client, name, monkeypatch, no_first_stage):
    def unprotected(a, _):
        a.acquire()
        return not a.release()

    assert any(leaks_by_point(client, name, monkeypatch, unprotected))


def test_300_forced_interrupts_leave_the_standard_library_and_the_client_intact(
    client, operator, name, monkeypatch, no_first_stage
):
    def block():
        with client.lock(name) as hold:
            holds.put(hold)
            while True:
                for _ in range(steps):
                    items.put(1)
                    logger.warning("got %s", items.get())
                with client.lock(f"{name}/inner"):
                    pass

    items, holds, chance = queue.Queue(), queue.SimpleQueue(), random.Random(1)
    logger, handler = logging.Logger("test"), logging.StreamHandler(io.StringIO())
    logger.addHandler(handler)
    for steps in chance.choices([1, 1_000], k=300):
        job = Job(block)
        hold = holds.get(timeout=PATIENCE)
        time.sleep(chance.random() / 500)
        expire(hold)
        assert type(job.exception(PATIENCE)) is coordd.HoldLost
        assert not items.mutex.locked() and "unlocked" in repr(handler.lock)
    until(lambda: not operator.holders("lock", f"{name}/inner"))


@pytest.mark.parametrize("age, delays", [(0, [1, 9.8]), (9, [0.25, 0.8]), (20, [0.1])])
def test_the_deadlines_come_before_the_end_of_the_lease(connect, name, monkeypatch, age, delays):
    scheduled = []
    monkeypatch.setattr(grant, "_MAX_FORCE_DELAY", 1)
    with pytest.raises(coordd.HoldLost), connect(ttl=3600).lock(name, interrupt=False) as hold:
        hold._grant.watchdog.schedule = lambda _, seconds: not scheduled.append(seconds)
        hold._grant.session.lease_left = lambda: 10 - age
        lose(hold)
    assert scheduled == pytest.approx(delays) and hold._grant.overdue.is_set == (age > 10)


STUCK = {
    "thread": """
        with coordd.Client(endpoints, cluster="", exit_on_overrun=EXITS).lock(name) as hold:
            stuck(hold)
    """,
    "greenlet": """
        import warnings
        warnings.simplefilter("ignore")
        import gevent.monkey
        gevent.monkey.patch_all()
        with coordd.Client(endpoints, cluster="", exit_on_overrun=EXITS).lock(name, interrupt=False) as hold:
            stuck(hold)
    """,
    "task": """
        async def stuck():
            async with coordd.AsyncClient(endpoints, cluster="", exit_on_overrun=EXITS).lock(name) as hold:
                try:
                    hold._grant.session.lose("the test wants it", over=True)
                    await asyncio.sleep(3600)
                finally:
                    await asyncio.sleep(3600)
        asyncio.run(stuck())
    """,
}


@pytest.mark.parametrize("exits", [False, True], ids=["logs", "exits"])
@pytest.mark.parametrize("kind", STUCK)
def test_a_block_that_cannot_be_stopped_is_reported_by_default(start, name, kind, exits):
    if kind == "greenlet":
        needs("gevent")
    program = start(f"""
        EXITS = {exits}
        def stuck(hold):
            try:
                hold._grant.session.lose("the test wants it", over=True)
                raise KeyError
            finally:
                time.sleep(3600)
    """ + STUCK[kind])
    log = "".join(itertools.takewhile(lambda line: "in stuck" not in line, itertools.chain(program.stderr, [None])))
    if exits:
        assert program.wait(PATIENCE) == 79 and "exiting with status 79" in log
    else:
        assert f"lock {name} was lost because the test wants it" in log and "its block is still running" in log
        assert program.poll() is None


def test_a_failure_to_interrupt_is_logged(start):
    program = start("""
        def forbid(event, _):
            if event in ("sys.settrace", "sys.monitoring.register_callback"):
                raise PermissionError(event)

        sys.addaudithook(forbid)
        try:
            with client.lock(name) as hold:
                hold._grant.session.lose("the test wants it")
        except coordd.HoldLost:
            pass
    """)
    assert "cannot be interrupted" in program.communicate(timeout=PATIENCE)[1] and program.returncode == 0
