"""Where a thread is interrupted after a loss, and where it never is."""

import contextlib
import io
import itertools
import logging
import queue
import random
import signal
import sys
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import coordd
from coordd.sync._scope import Scope
from support import BRIEF, PATIENCE, Job, lose, results, until, work


def installed(package, source):
    """Return the members of a module that looks as if pip had installed it."""
    members = {"__name__": f"{package}.module", "lose": lose, "work": work}
    exec(compile(textwrap.dedent(source), f"/opt/venv/site-packages/{package}/module.py", "exec"), members)
    return members


def test_1000_losses_at_random_moments_damage_nothing(connect, operator, name):
    def run(number):
        client, items, mutex, holds = connect(ttl=3600), queue.Queue(), threading.Lock(), queue.SimpleQueue()
        logger, handler = logging.Logger("test"), logging.StreamHandler(io.StringIO())
        logger.addHandler(handler)
        outer, inner, chance = f"{name}/{number}", f"{name}/{number}/inner", random.Random(number)

        def step():
            items.put(1)
            with mutex:
                logger.warning("got %s", items.get())
            mutex.acquire()
            try:
                items.task_done()
            finally:
                mutex.release()

        def block(steps):
            with client.lock(outer) as hold:
                holds.put(hold)
                while True:
                    for _ in range(steps):
                        step()
                    with client.lock(inner):
                        step()

        for _ in range(250):
            job = Job(block, chance.choice([1, 100, 10_000]))
            hold = holds.get(timeout=PATIENCE)
            time.sleep(chance.random() / 200)
            hold._grant.session.lose("the test wants it")
            assert type(job.exception(PATIENCE)) is coordd.HoldLost
            assert not items.mutex.locked() and not mutex.locked() and "unlocked" in repr(handler.lock)
        until(lambda: not operator.holders("lock", outer) and not operator.holders("lock", inner))

    interval = sys.getswitchinterval()
    sys.setswitchinterval(0.000_1)
    try:
        for job in [Job(run, number) for number in range(4)]:
            job.result(3 * PATIENCE)
    finally:
        sys.setswitchinterval(interval)


def many_ways_out(a, b):
    for way in range(6):
        with a, \
                b:
            if way == 0:
                continue
            try:
                [1 / (way - 1) for _ in "ab" if _ == "b"]
            except ZeroDivisionError as error:
                str(error)
        a.acquire()
        try:
            while True:
                with wrapped(b):
                    if way % 2:
                        break
                    way += 1
            if way == 5:
                with b:
                    return max(
                        way, 0)
        except KeyError:
            pass
        else:
            way = 0
        finally:
            if a.locked():
                (lambda: a.release())()


def test_no_line_that_allows_an_interrupt_skips_a_clean_up(client, name, monkeypatch):
    allows = Scope.interrupt_at_line
    monkeypatch.setattr(Scope, "interrupt_at_line", lambda *at: allows(*at) and next(lines) == chosen and allows(*at))
    for chosen in itertools.count():
        a, b, lines, finished = threading.Lock(), threading.Lock(), itertools.count(), False
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
            hold._grant.session.lose("the test wants it")
            finished = many_ways_out(a, b)
        assert not a.locked() and not b.locked(), chosen
        if finished:
            break
    assert chosen > 30


def test_the_line_after_a_blocking_call_does_not_run(client, name):
    written = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        lose(hold)
        written.append("late")
    assert not written


def test_the_line_after_a_call_that_blocks_in_c_does_not_run(client, name):
    holds, proceed, written = queue.SimpleQueue(), queue.SimpleQueue(), []

    def run():
        with client.lock(name) as hold:
            holds.put(hold) or proceed.get()
            written.append("late")

    job = Job(run)
    lose(holds.get())
    proceed.put(True)
    assert type(job.exception(PATIENCE)) is coordd.HoldLost and not written


@pytest.mark.parametrize("loop", ["while True:\n            pass", "for _ in iter(int, 1):\n            _ += 1"])
def test_a_loop_without_calls_is_interrupted(client, name, loop):
    holds = queue.SimpleQueue()
    run = installed("app", f"def run(lock, holds):\n    with lock as hold:\n        holds.put(hold)\n        {loop}")
    job = Job(run["run"], client.lock(name), holds)
    hold = holds.get()
    time.sleep(BRIEF)
    lose(hold)
    assert type(job.exception(PATIENCE)) is coordd.HoldLost


def in_finally(clean_up):
    try:
        time.sleep(0)
    finally:
        clean_up()


def in_except(clean_up):
    try:
        raise KeyError
    except KeyError:
        clean_up()


def in_exit(clean_up):
    class Manager(contextlib.nullcontext):
        def __exit__(self, *_):
            clean_up()

    with Manager():
        pass


def in_signal_handler(clean_up):
    signal.signal(signal.SIGUSR1, lambda *_: (signal.signal(signal.SIGUSR1, signal.SIG_IGN), clean_up()))
    signal.raise_signal(signal.SIGUSR1)


def in_log_handler(clean_up):
    handler = logging.Handler()
    handler.emit = lambda _: clean_up()
    handler.handle(logging.makeLogRecord({}))


@pytest.mark.parametrize("place", [in_finally, in_except, in_exit, in_signal_handler, in_log_handler])
def test_a_handler_runs_to_its_end(client, name, place):
    def clean_up():
        lose(hold)
        done.append(client.lock(name).locked())

    done = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        place(clean_up)
        work()
    assert done == [True]


@pytest.mark.parametrize("package, steps", [("library", ["finished"]), ("app", [])])
def test_only_the_package_with_the_statement_is_interrupted(client, name, package, steps):
    called = installed(package, """
        def step(hold, steps):
            lose(hold)
            steps.append("finished")
    """)
    app = installed("app", """
        def run(lock, step, steps):
            with lock as hold:
                step(hold, steps)
                steps.append("late")
    """)
    seen = []
    with pytest.raises(coordd.HoldLost):
        app["run"](client.lock(name), called["step"], seen)
    assert seen == steps


def test_the_standard_library_is_recognized_by_a_path_with_dots(client, name):
    done = []
    code = compile("lose(hold)\ndone.append(True)", f"/opt/..{textwrap.__file__}", "exec")
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        exec(code, {"lose": lose, "hold": hold, "done": done})
    assert done


def test_a_function_is_interrupted_through_the_decorator_of_a_library(client, name):
    library = installed("library", "def retry(hold, function):\n    lose(hold)\n    function()")
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        library["retry"](hold, work)


@contextlib.contextmanager
def wrapped(lock):
    with lock as hold:
        yield hold


def test_the_blocks_of_wrappers_are_interrupted(client, name):
    lock = client.lock(name)
    with pytest.raises(coordd.HoldLost), wrapped(wrapped(lock)) as hold:
        with pytest.raises(coordd.ReentrantUse):
            lock.acquire()
        lose(hold)
        work()

    @wrapped(lock)
    def decorated():
        lose(lock.hold)
        work()

    with pytest.raises(coordd.HoldLost):
        decorated()


def test_a_block_before_the_yield_of_a_context_manager_is_interrupted(client, name):
    @contextlib.contextmanager
    def set_up():
        with client.lock(name) as hold:
            lose(hold)
            work()
        yield

    with pytest.raises(coordd.HoldLost), set_up():
        pass


def test_a_decorated_helper_acquires_for_its_caller(client, name):
    @wrapped(contextlib.nullcontext())
    def acquire():
        client.lock(name).acquire()

    acquire()
    with pytest.raises(coordd.ReentrantUse):
        acquire()


def test_without_a_statement_the_interrupt_is_the_public_error(client, name):
    stack = contextlib.ExitStack()
    with pytest.raises(coordd.HoldLost):
        lose(stack.enter_context(client.lock(name)))
        pytest.fail("the thread was not interrupted")
    with pytest.raises(coordd.HoldLost):
        stack.close()


def test_a_generator_is_interrupted_and_not_its_consumer(client, name):
    def stream():
        with client.lock(name) as hold:
            yield hold
            work()

    rows = stream()
    hold = next(rows)
    with pytest.raises(coordd.ReentrantUse):
        client.lock(name).acquire()
    lose(hold)
    with pytest.raises(coordd.HoldLost):
        next(rows)


def test_a_client_can_turn_the_interrupt_off(connect, name):
    finished = False
    with pytest.raises(coordd.HoldLost), connect(interrupt=False).lock(name) as hold:
        lose(hold)
        finished = True
    assert finished


def test_a_debugger_gets_its_trace_function_back(client, name):
    def run():
        sys.settrace(debugger := lambda *_: None)
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
            lose(hold)
            work()
        assert sys.gettrace() is debugger

    Job(run).result()


def test_a_function_is_interrupted_before_during_and_after_debugging(client, name):
    def run(debugger):
        sys.settrace(debugger)
        with client.lock(name) as hold:
            holds.put(hold)
            work()

    holds = queue.SimpleQueue()
    for debugger in None, lambda *_: debugger, None:
        job = Job(run, debugger)
        hold = holds.get(timeout=PATIENCE)
        time.sleep(BRIEF)
        lose(hold)
        assert type(job.exception(PATIENCE / 2)) is coordd.HoldLost


def test_a_hold_can_be_lost_after_its_thread_has_ended(client, name):
    holds = []
    thread = threading.Thread(target=lambda: holds.append(client.lock(name).__enter__()))
    thread.start()
    thread.join()
    lose(holds[0])
    with pytest.raises(coordd.HoldLost):
        holds[0].release()


@pytest.mark.parametrize("interrupt", [True, False])
def test_a_thread_of_a_pool_does_not_own_what_it_has_entered(client, name, interrupt):
    first, second = (wrapped(client.lock(name, interrupt=interrupt, timeout=BRIEF)) for _ in range(2))
    with ThreadPoolExecutor(1) as pool:
        hold = pool.submit(first.__enter__).result()
        assert type(pool.submit(second.__enter__).exception()) is coordd.NotAcquired
        lose(hold)
        assert pool.submit(lambda: "another request").result()
        assert type(pool.submit(first.__exit__, None, None, None).exception()) is coordd.HoldLost


def test_a_thread_of_a_pool_does_not_own_what_it_has_acquired(client, name):
    def before_request():
        return client.lock(name).acquire(timeout=BRIEF)

    with ThreadPoolExecutor(1) as pool:
        assert results([pool.submit(before_request) for _ in range(3)]) == [True, False, False]
