"""The rows of threading.md about Event."""

import threading

from support import BRIEF, PATIENCE, Job, assert_blocked, lasts, results, until


def test_e1_a_new_event(connect, name):
    threading.Event().set()
    assert not threading.Event().is_set()

    with connect() as client:
        assert not client.event(name).is_set()
        client.event(name).set()
    assert connect().event(name).is_set()


def test_e2_is_set(both):
    event = both.Event()
    for change, flag in (event.clear, False), (event.set, True), (event.set, True), (event.clear, False):
        change()
        assert event.is_set() is flag


def test_e3_set_wakes_all(both):
    event = both.Event()
    jobs = [Job(event.wait) for _ in range(4)]
    assert_blocked(*jobs)
    event.set()
    assert results(jobs) == [True] * 4


def test_e4_clear_makes_wait_block(both):
    event = both.Event()
    event.set()
    event.clear()
    job = Job(event.wait)
    assert_blocked(job)
    event.set()
    assert job.result() is True


def test_e5_wait_returns_while_the_flag_is_true(both):
    event = both.Event()
    event.set()
    assert event.wait() is True and event.wait(0) is True


def test_e6_wait_with_a_timeout(both):
    event = both.Event()
    with lasts(BRIEF):
        assert event.wait(BRIEF) is False
    job = Job(event.wait, timeout=PATIENCE)
    assert_blocked(job)
    event.set()
    assert job.result() is True


def test_e7_wait_sees_a_flag_that_is_cleared_again(both, operator):
    event = both.Event()
    job = Job(event.wait)
    if both is threading:
        until(lambda: event._cond._waiters)  # nothing public shows that a wait has begun
    else:
        operator.await_waiters("once", event.name)
    event.set()
    event.clear()
    assert job.result() is True
    assert not event.is_set()
