"""Locks, queues, elections and limiters in threads: what threading.md does not cover."""

import math
import os
import queue

import pytest

import coordd
from support import BRIEF, PATIENCE, Job, assert_blocked, lasts, results, until


def test_tokens_grow_and_holders_are_named(connect, client, name):
    with client.lock(name) as first:
        pass
    with connect(name="deploy.py").lock(name, note="release 7") as second:
        assert second.token > first.token > 0
        with pytest.raises(coordd.NotAcquired, match=r"deploy.py on .*\(release 7\)") as caught:
            with client.lock(name, timeout=BRIEF):
                pytest.fail("two clients hold the lock")
    [holder] = caught.value.holders
    assert (holder.name, holder.pid, holder.token) == ("deploy.py", os.getpid(), second.token)
    assert not second.lost
    with pytest.raises(coordd.HoldLost, match="no longer held"):
        second.check()


def test_shared_locks_exclude_only_exclusive_ones(client, connect, name):
    with client.lock(name, shared=True) as hold, connect().lock(name, shared=True):
        assert hold.token == 0
        assert [holder.shared for holder in client.lock(name).holders()] == [True, True]
        writer = Job(client.lock(name).acquire)
        assert_blocked(writer)
    assert writer.result()
    assert not client.lock(name, shared=True).acquire(blocking=False)


@pytest.mark.parametrize("outer_shared", [False, True])
@pytest.mark.parametrize("inner_shared", [False, True])
def test_reentrant_use_is_refused_and_keeps_the_hold(client, name, outer_shared, inner_shared):
    with client.lock(name, shared=outer_shared) as hold:
        inner = client.lock(name, shared=inner_shared)
        with pytest.raises(coordd.ReentrantUse, match="pass the hold"), inner:
            pytest.fail("the lock was acquired twice")
        with pytest.raises(coordd.ReentrantUse):
            inner.acquire(timeout=PATIENCE)
        hold.check()
        assert len(inner.holders()) == 1


def test_a_client_cannot_release_what_another_holds(client, connect, name):
    with (lock := client.lock(name)) as hold, client.semaphore(name):
        with pytest.raises(RuntimeError):
            connect().lock(name).release()
        with pytest.raises(ValueError):
            connect().semaphore(name).release()
        assert lock.hold is hold


def test_permits_have_different_slots(client, name):
    semaphore = client.semaphore(name, 3)
    with semaphore as a, semaphore as b, semaphore as c:
        assert {a.slot, b.slot, c.slot} == {0, 1, 2}


def test_an_idle_semaphore_vanishes(client, operator, name):
    with client.semaphore(name, idle_timeout=1):
        assert operator.describe("semaphore", name)["stored"]
    until(lambda: not operator.describe("semaphore", name).get("stored"))


def test_a_queue_keeps_order_and_size(client, name):
    jobs = client.queue(name, 2)
    assert (jobs.qsize(), jobs.empty(), jobs.full()) == (0, True, False)
    for get in jobs.get_nowait, lambda: jobs.get(timeout=BRIEF):
        with pytest.raises(queue.Empty):
            get()
    jobs.put({"id": 2**63})
    jobs.put_nowait(None)
    assert (jobs.qsize(), jobs.empty(), jobs.full()) == (2, False, True)
    for put in jobs.put_nowait, lambda item: jobs.put(item, timeout=BRIEF):
        with pytest.raises(queue.Full):
            put("refused")
    third = Job(jobs.put, "é")
    for expected in {"id": 2**63}, None, "é":
        with jobs.get() as job:
            assert (job.value, job.attempt) == (expected, 1)
    third.result()
    assert jobs.empty()


def test_a_failed_element_is_tried_again_and_then_given_up(client, operator, name):
    jobs = client.queue(name)
    jobs.set_retry_policy(max_attempts=2, dead_letter=f"{name}.dead")
    jobs.put("mail")
    tokens = []
    for attempt in 1, 2:
        with pytest.raises(KeyError), jobs.get() as job:
            tokens.append(job.token)
            assert job.attempt == attempt
            raise KeyError("mailbox")
    assert tokens[0] < tokens[1] and jobs.empty()
    assert operator.describe("chan", f"{name}.dead")["dead_letters"][0]["reason"] == "KeyError: 'mailbox'"
    assert client.queue(f"{name}.dead").get().value == "mail"


def test_a_delivery_is_settled_once(client, name):
    jobs = client.queue(name)
    jobs.put("mail")
    with jobs.get() as job:
        with pytest.raises(coordd.Refused):
            job.nack(permanent=True)  # there is no dead-letter queue
        job.nack("later")
    job = jobs.get()
    job.ack()
    with pytest.raises(coordd.HoldLost):
        job.nack()
    assert job.attempt == 2 and jobs.empty()


def test_requeue_costs_no_attempt(client, name):
    jobs = client.queue(name)
    jobs.set_retry_policy(max_attempts=1, dead_letter=f"{name}.dead")
    jobs.put("mail")
    with jobs.get() as job:
        job.requeue()
    with jobs.get(timeout=PATIENCE) as job:
        assert (job.value, job.attempt) == ("mail", 1)


def test_a_delayed_element_comes_later(client, name):
    jobs = client.queue(name)
    jobs.put("much later", delay=10 * PATIENCE)
    with lasts(2 * BRIEF):
        jobs.put("soon", delay=2 * BRIEF)
        assert jobs.get().value == "soon"
    assert jobs.empty()


def test_workers_get_each_element_once_until_the_queue_is_closed(connect, client, name):
    def work():
        values = []
        for delivery in connect().queue(name, 4):
            with delivery:
                values.append(delivery.value)
        return values

    workers, jobs = [Job(work) for _ in range(3)], client.queue(name, 4)
    for number in range(30):
        jobs.put(number)
    jobs.close()
    jobs.close()
    assert sorted(sum(results(workers), [])) == list(range(30))
    for call in jobs.get, lambda: jobs.put(1):
        with pytest.raises(coordd.QueueClosed):
            call()


def test_iteration_ends_only_when_all_elements_are_acknowledged(client, name):
    jobs = client.queue(name)
    jobs.put("last")
    jobs.close()
    with jobs.get():
        rest = Job(list, jobs)
        assert_blocked(rest)
    assert rest.result() == []


def test_an_election(client, connect, name):
    election, rival = client.election(name), connect().election(name)
    assert election.leader() is None
    with election.campaign("a:80") as first:
        with pytest.raises(coordd.NotAcquired) as caught:
            rival.campaign("b:80", timeout=BRIEF)
        assert caught.value.holders[0].value == "a:80"
        following = Job(rival.campaign, "b:80")
        first.proclaim("a:81")
        leader = rival.leader()
        assert (leader.value, leader.token) == ("a:81", first.token)
    second = following.result()
    assert second.token > first.token and election.leader().value == "b:80"
    with pytest.raises(coordd.HoldLost):
        first.proclaim("a:82")
    second.resign()
    until(lambda: election.leader() is None)


def test_clients_share_the_burst_of_a_limiter(client, connect, name):
    first, second = (each.limiter(name, rate=0.001, burst=5) for each in (client, connect()))
    assert first.acquire(tokens=3)
    assert not second.acquire(blocking=False, tokens=3)
    with second:
        assert second.acquire(blocking=False)
    assert not first.acquire(timeout=BRIEF)


def test_a_limiter_keeps_its_rate(client, name):
    limiter = client.limiter(name, rate=1 / BRIEF)
    with lasts(4 * BRIEF):
        assert results([Job(limiter.acquire) for _ in range(5)]) == [True] * 5


@pytest.mark.parametrize("use", [
    lambda client, name, size: client.semaphore(name, size).acquire(),
    lambda client, name, size: client.queue(name, size).put(1),
    lambda client, name, size: client.limiter(name, 1, size).acquire(),
], ids=["semaphore", "queue", "limiter"])
def test_another_size_is_refused(client, name, use):
    use(client, name, 2)
    with pytest.raises(coordd.Refused) as caught:
        use(client, name, 3)
    assert caught.value.reason == "MISMATCH"


def test_close_ends_holds_and_waits(connect, client, operator, name):
    closing = connect(ttl=10 * PATIENCE)
    lock = closing.lock(name)
    lock.acquire()
    hold, waiter = lock.hold, Job(closing.event(name).wait)
    operator.await_waiters("once", name)
    closing.close()
    closing.close()
    assert hold.lost and client.lock(name).acquire(timeout=PATIENCE)
    for call in waiter.result, lock.acquire, closing.lock(name).locked:
        with pytest.raises(coordd.ClientClosed):
            call()


BAD_ARGUMENTS = {
    "empty name": (ValueError, lambda client: client.lock("")),
    "long name": (ValueError, lambda client: client.event("é" * 129)),
    "long name of a barrier": (ValueError, lambda client: client.barrier("x" * 232, 2)),
    "control character": (ValueError, lambda client: client.election("a\nb")),
    "surrogate": (ValueError, lambda client: client.queue("\ud800")),
    "bytes as a name": (TypeError, lambda client: client.semaphore(b"name")),
    "negative timeout": (ValueError, lambda client: client.lock("x").acquire(timeout=-2)),
    "NaN as a timeout": (ValueError, lambda client: client.event("x").wait(math.nan)),
    "text as a timeout": (TypeError, lambda client: client.semaphore("x").acquire(timeout="1")),
    "infinite timeout": (OverflowError, lambda client: client.lock("x").acquire(timeout=math.inf)),
    "timeout without blocking": (ValueError, lambda client: client.semaphore("x").acquire(False, 1)),
    "negative timeout of a queue": (ValueError, lambda client: client.queue("x").get(timeout=-1)),
    "negative timeout of a block": (ValueError, lambda client: client.lock("x", timeout=-1).__enter__()),
    "fraction of a permit": (TypeError, lambda client: client.semaphore("x", 1.5)),
    "short idle timeout": (ValueError, lambda client: client.semaphore("x", idle_timeout=0.5)),
    "release of nothing": (ValueError, lambda client: client.semaphore("x").release(0)),
    "no parties": (ValueError, lambda client: client.barrier("x", 0)),
    "large queue": (ValueError, lambda client: client.queue("x", 1_048_577)),
    "NaN as an item": (ValueError, lambda client: client.queue("x").put(math.nan)),
    "negative delay": (ValueError, lambda client: client.queue("x").put(1, delay=-1)),
    "negative rate": (ValueError, lambda client: client.limiter("x", -1)),
    "no tokens": (ValueError, lambda client: client.limiter("x", 1).acquire(tokens=0)),
    "more tokens than the burst": (coordd.Refused, lambda client: client.limiter("x", 1, 2).acquire(tokens=3)),
    "long value": (coordd.Refused, lambda client: client.election("x").campaign("v" * 5000)),
    "short ttl": (ValueError, lambda client: coordd.Client("127.0.0.1:1", ttl=0.1)),
    "URL as an endpoint": (ValueError, lambda client: coordd.Client("http://127.0.0.1:1")),
    "no endpoint": (ValueError, lambda client: coordd.Client([])),
}


@pytest.mark.parametrize("error, call", BAD_ARGUMENTS.values(), ids=BAD_ARGUMENTS)
def test_a_bad_argument_is_refused_and_the_client_goes_on(client, name, error, call):
    with pytest.raises(error):
        call(client)
    assert client.lock(name).acquire(blocking=False)


def test_the_longest_names_work(client, name):
    unusual = f"{name} ?&#%+é"
    longest = unusual + "x" * (256 - len(unusual.encode()))
    with client.lock(longest):
        assert client.lock(longest).locked()
    assert client.barrier(longest[:-25], 1).wait() == 0
