"""The rows of threading.md about Barrier."""

import threading

import pytest

from support import BRIEF, PATIENCE, Job, assert_blocked, lasts, results, until


def start_waiters(barrier, count):
    jobs = [Job(barrier.wait) for _ in range(count)]
    until(lambda: barrier.n_waiting == count)
    return jobs


def cross(barrier):
    return results([Job(barrier.wait) for _ in range(barrier.parties)])


def assert_broken(jobs):
    for job in jobs:
        with pytest.raises(threading.BrokenBarrierError):
            job.result()


def test_b1_all_wait_for_the_last(both):
    barrier = both.Barrier(3)
    jobs = start_waiters(barrier, 2)
    assert_blocked(*jobs)
    barrier.wait()
    assert len(results(jobs)) == 2


def test_b2_it_can_be_used_again(both):
    barrier, arrivals = both.Barrier(3), []

    def run():
        for turn in range(5):
            arrivals.append(turn)
            barrier.wait()

    results([Job(run) for _ in range(3)])
    assert arrivals == sorted([0, 1, 2, 3, 4] * 3)


def test_b3_one_thread_runs_the_action_first(both):
    callers, proceed = [], threading.Event()

    def action():
        callers.append(threading.get_ident())
        assert proceed.wait(PATIENCE)

    def run():
        barrier.wait()
        return threading.get_ident()

    barrier = both.Barrier(3, action)
    jobs = [Job(run) for _ in range(3)]
    until(lambda: callers)
    assert_blocked(*jobs)
    proceed.set()
    assert callers[0] in results(jobs) and len(callers) == 1


def test_b4_the_default_timeout(both):
    with lasts(BRIEF), pytest.raises(threading.BrokenBarrierError):
        both.Barrier(2, timeout=BRIEF).wait()


def test_b5_the_timeout_of_wait_comes_first(both):
    assert_broken([Job(both.Barrier(2, timeout=10 * PATIENCE).wait, BRIEF)])
    barrier = both.Barrier(2, timeout=BRIEF / 10)
    job = Job(barrier.wait, timeout=PATIENCE)
    assert_blocked(job)
    assert {barrier.wait(PATIENCE), job.result()} == {0, 1}


@pytest.mark.parametrize("parties", [1, 4])
def test_b6_each_thread_gets_its_number(both, parties):
    assert sorted(cross(both.Barrier(parties))) == list(range(parties))


def test_b7_a_failed_action_breaks_it(both):
    barrier = both.Barrier(3, action=lambda: 1 / 0)
    jobs = [Job(barrier.wait) for _ in range(3)]
    errors = sorted(type(job.exception(PATIENCE)).__name__ for job in jobs)
    assert errors == ["BrokenBarrierError", "BrokenBarrierError", "ZeroDivisionError"]
    assert barrier.broken


def test_b8_a_timeout_breaks_it(both):
    barrier = both.Barrier(3)
    assert_broken(start_waiters(barrier, 1) + [Job(barrier.wait, BRIEF)])
    assert barrier.broken


def test_b9_reset_makes_it_usable(both):
    barrier = both.Barrier(2)
    barrier.abort()
    barrier.reset()
    assert not barrier.broken and barrier.n_waiting == 0
    assert sorted(cross(barrier)) == [0, 1]


def test_b10_reset_ends_the_waits(both):
    barrier = both.Barrier(3)
    jobs = start_waiters(barrier, 2)
    barrier.reset()
    assert_broken(jobs)
    assert sorted(cross(barrier)) == [0, 1, 2]


def test_b11_abort(both):
    barrier = both.Barrier(3)
    jobs = start_waiters(barrier, 2)
    barrier.abort()
    assert_broken(jobs)
    assert_broken([Job(barrier.wait)])


def test_b12_parties(both):
    assert both.Barrier(parties=7).parties == 7


def test_b13_n_waiting(both):
    barrier = both.Barrier(3)
    assert barrier.n_waiting == 0
    jobs = start_waiters(barrier, 2)
    barrier.wait()
    results(jobs)
    assert barrier.n_waiting == 0


def test_b14_broken(both):
    barrier = both.Barrier(2)
    assert barrier.broken is False
    barrier.abort()
    assert barrier.broken is True


def test_b15_the_error_is_a_runtime_error(both):
    with pytest.raises(RuntimeError) as caught:
        both.Barrier(2).wait(0)
    assert isinstance(caught.value, threading.BrokenBarrierError)
