"""The rows of threading.md about Semaphore and BoundedSemaphore."""

import threading
import time

import pytest

from support import BRIEF, PATIENCE, Job, assert_blocked, assert_finished, lasts, results


def drain(semaphore):
    """Acquire all free permits, and return their number."""
    count = 0
    while semaphore.acquire(blocking=False):
        count += 1
    return count


def exhausted(library, value=1):
    semaphore = library.Semaphore(value)
    assert drain(semaphore) == value
    return semaphore


def test_s1_the_counter(both):
    semaphore = exhausted(both, 3)
    semaphore.release()
    semaphore.release()
    assert semaphore.acquire() and semaphore.acquire()
    assert drain(semaphore) == 0


def test_s2_the_default_value(both):
    assert drain(both.Semaphore()) == drain(both.BoundedSemaphore()) == 1


def test_s3_a_negative_value(both):
    with pytest.raises(ValueError):
        both.Semaphore(value=-1)


def test_s4_the_counter_is_atomic(both):
    semaphore, inside = both.Semaphore(2), []

    def work():
        for _ in range(5):
            with semaphore:
                inside.append(None)
                time.sleep(0.001)  # lets another thread run
                assert len(inside) <= 2
                inside.pop()

    results([Job(work) for _ in range(6)])
    assert semaphore.acquire() and semaphore.acquire()
    assert drain(semaphore) == 0


def test_s5_more_releases_than_acquisitions(client, name):
    for value in 0, 1:
        standard = threading.Semaphore(value)
        standard.release()
        assert drain(standard) == value + 1

    with pytest.raises(ValueError):
        client.semaphore(name, 0)
    with pytest.raises(ValueError):
        client.semaphore(name, 1).release()
    assert drain(client.semaphore(name, 1)) == 1


def test_s6_acquire_takes_a_free_permit(both):
    semaphore = both.Semaphore(3)
    assert semaphore.acquire() is True
    assert drain(semaphore) == 2


def test_s7_acquire_waits_at_zero(both):
    semaphore = exhausted(both)
    job = Job(semaphore.acquire)
    assert_blocked(job)
    semaphore.release()
    assert job.result() is True
    assert drain(semaphore) == 0


def test_s8_acquire_without_blocking(both):
    semaphore = both.Semaphore()
    assert semaphore.acquire(False) is True
    assert semaphore.acquire(blocking=False) is False


def test_s9_acquire_with_a_timeout(both):
    semaphore = exhausted(both)
    with lasts(BRIEF):
        assert semaphore.acquire(timeout=BRIEF) is False
    job = Job(semaphore.acquire, True, PATIENCE)
    assert_blocked(job)
    semaphore.release()
    assert job.result() is True


def test_s10_a_release_wakes_one(both):
    semaphore = exhausted(both, 3)
    jobs = [Job(semaphore.acquire) for _ in range(3)]
    for count in range(3):
        assert_finished(count, jobs)
        semaphore.release()
    assert results(jobs) == [True] * 3


def test_s11_the_order_of_waiters(connect, operator, name):
    def take_turn(semaphore, order, label):
        with semaphore:
            order.append(label)

    labels = ["a1", "a2", "a3", "b1"]
    standard, order = exhausted(threading), []
    jobs = [Job(take_turn, standard, order, label) for label in labels]
    standard.release()
    results(jobs)
    assert sorted(order) == labels

    order, jobs = [], []
    with connect().semaphore(name):
        for label in labels:
            jobs.append(Job(take_turn, connect().semaphore(name, group=label[0]), order, label))
            operator.await_waiters("semaphore", name, len(jobs))
    results(jobs)
    assert order == ["a1", "b1", "a2", "a3"]


def test_s12_release_of_several(both):
    semaphore = exhausted(both, 3)
    jobs = [Job(semaphore.acquire) for _ in range(3)]
    semaphore.release(n=2)
    assert_finished(2, jobs)
    semaphore.release(1)
    assert results(jobs) == [True] * 3


def test_s13_the_bound(both):
    semaphore = both.BoundedSemaphore(2)
    with pytest.raises(ValueError):
        semaphore.release()
    semaphore.acquire()
    with pytest.raises(ValueError):
        semaphore.release(2)
    assert drain(semaphore) == 1
