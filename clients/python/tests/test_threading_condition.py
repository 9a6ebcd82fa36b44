"""The rows of threading.md about Condition."""

import threading
import time

import pytest

import coordd
from support import BRIEF, PATIENCE, Job, assert_blocked, assert_finished, lasts, results, until


def is_held(lock):
    """Report whether another thread fails to acquire the lock."""
    def attempt():
        if not lock.acquire(False):
            return True
        lock.release()
        return False

    return Job(attempt).result()


def start_waiter(condition, wait=None):
    """Start a thread that calls wait under the lock, and return once the call has released the lock."""
    entered = threading.Event()

    def run():
        with condition:
            entered.set()
            result = (wait or condition.wait)()
            assert is_held(condition)
            return result

    job = Job(run)
    assert entered.wait(PATIENCE)
    with condition:
        return job


def test_c1_conditions_share_the_given_lock(both):
    lock = both.Lock()
    first, second = both.Condition(lock), both.Condition(lock)
    with first:
        assert lock.locked() and is_held(second)
    jobs = [start_waiter(first), start_waiter(second)]
    with lock:
        second.notify_all()
    assert jobs[1].result() is True
    assert_blocked(jobs[0])
    with lock:
        first.notify_all()
    assert jobs[0].result() is True


def test_c2_the_kinds_of_lock(client, name):
    for lock in threading.Lock(), threading.RLock():
        with threading.Condition(lock):
            assert is_held(lock)
        with pytest.raises(ValueError):
            client.condition(name, lock)
    with pytest.raises(ValueError):
        client.condition(name, client.lock(name, shared=True))


def test_c3_a_condition_makes_its_own_lock(both):
    first, second = both.Condition(), both.Condition()
    with first:
        assert is_held(first) and not is_held(second)


def test_c4_its_own_lock_is_reentrant(client, name):
    standard = threading.Condition()
    with standard, standard:
        assert is_held(standard)

    condition = client.condition(name)
    with condition:
        with pytest.raises(coordd.ReentrantUse), condition:
            pytest.fail("the lock was acquired twice")
        assert client.lock(name).locked()


def test_c5_acquire_is_that_of_the_lock(both):
    lock = both.Lock()
    condition = both.Condition(lock)
    assert condition.acquire() is True
    assert lock.locked()
    assert Job(condition.acquire, False).result() is False
    assert Job(condition.acquire, True, BRIEF).result() is False


def test_c6_release_is_that_of_the_lock(both):
    lock = both.Lock()
    lock.acquire()
    assert both.Condition(lock).release() is None
    assert lock.acquire() is True


def test_c7_methods_need_the_lock(both):
    condition = both.Condition()
    for call in condition.wait, lambda: condition.wait_for(lambda: False), condition.notify, condition.notify_all:
        with pytest.raises(RuntimeError):
            call()
        with condition, pytest.raises(RuntimeError):
            Job(call).result()


def test_c8_wait_releases_and_acquires(both):
    condition = both.Condition()
    job = start_waiter(condition)
    assert_blocked(job)
    with condition:
        condition.notify()
    assert job.result() is True


def test_c9_wait_with_a_timeout(both):
    condition = both.Condition()
    with condition, lasts(BRIEF):
        assert condition.wait(BRIEF) is False
        assert is_held(condition)
    job = start_waiter(condition, lambda: condition.wait(timeout=PATIENCE))
    with condition:
        condition.notify()
    assert job.result() is True


def test_c10_the_state_may_have_changed(both):
    condition, items = both.Condition(), []
    job = start_waiter(condition, lambda: condition.wait() and list(items))
    with condition:
        items.append("item")
        condition.notify()
        items.clear()
    assert job.result() == []


def test_c11_a_notification_in_time_and_the_lock_too_late(client, name):
    def attempt(condition):
        job = start_waiter(condition, lambda: condition.wait(4 * BRIEF))
        with condition:
            condition.notify()
            time.sleep(8 * BRIEF)
        return job.result()

    # On a slow machine, an attempt may notify too late.
    until(lambda: attempt(threading.Condition()) is True)
    until(lambda: attempt(client.condition(name)) is False)


def test_c12_wait_for_waits_until_the_predicate_is_true(both):
    condition, items = both.Condition(), []
    with condition:
        assert condition.wait_for(lambda: "at once") == "at once"
    job = start_waiter(condition, lambda: condition.wait_for(lambda: items[1:]))
    for item in "first", "second":
        assert_blocked(job)
        with condition:
            items.append(item)
            condition.notify()
    assert job.result() == ["second"]


def test_c13_wait_for_with_a_timeout(both):
    condition = both.Condition()
    with condition, lasts(BRIEF):
        assert condition.wait_for(list, timeout=BRIEF) == []


def test_c14_the_predicate_runs_under_the_lock(both):
    condition, seen = both.Condition(), []
    waiter = start_waiter(condition, lambda: condition.wait_for(lambda: seen.append(is_held(condition)) or seen[1:]))
    with condition:
        condition.notify()
    assert waiter.result()
    assert len(seen) >= 2 and all(seen)


def test_c15_notify_wakes_one(both):
    condition = both.Condition()
    jobs = [start_waiter(condition) for _ in range(2)]
    for count in 1, 2:
        with condition:
            condition.notify()
        assert_finished(count, jobs)
    assert results(jobs) == [True] * 2


def test_c16_notify_wakes_n(both):
    condition = both.Condition()
    jobs = [start_waiter(condition) for _ in range(3)]
    for n, count in (0, 0), (2, 2), (5, 3):
        with condition:
            condition.notify(n=n)
        assert_finished(count, jobs)
    assert results(jobs) == [True] * 3


def test_c17_a_notification_is_not_stored(both):
    condition = both.Condition()
    with condition:
        condition.notify()
        assert condition.wait(BRIEF) is False


@pytest.mark.parametrize("method", ["notify", "notify_all"])
def test_c18_the_notifier_keeps_the_lock(both, method):
    condition = both.Condition()
    job = start_waiter(condition)
    with condition:
        getattr(condition, method)()
        assert_blocked(job)
    assert job.result() is True


def test_c19_notify_all_wakes_all(both):
    condition = both.Condition()
    jobs = [start_waiter(condition) for _ in range(4)]
    with condition:
        condition.notify_all()
    assert results(jobs) == [True] * 4


def test_c22_locked(both):
    condition = both.Condition()
    assert not condition.locked()
    with condition:
        assert condition.locked()
