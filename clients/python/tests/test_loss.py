"""What a thread sees when it loses a hold."""

import contextvars
import threading

import pytest

import coordd
from support import PATIENCE, Job, renew_now, until, work


def test_a_revoked_hold_stays_until_the_work_has_ended(connect, client, operator, name):
    holders_in_clean_up, entered = [], []

    def run():
        with connect(ttl=10).lock(name) as hold:
            try:
                entered.append(True)
                work(hold)
            finally:
                holders_in_clean_up.extend(operator.holders("lock", name))

    job = Job(run)
    until(lambda: entered)
    operator.revoke(operator.holders("lock", name)[0], now=False)
    with pytest.raises(coordd.HoldLost, match=f"lock {name}: lost because its session was revoked"):
        job.result()
    assert len(holders_in_clean_up) == 1
    assert client.lock(name).acquire(timeout=PATIENCE)


def test_the_programs_own_code_runs_to_its_end(client, operator, name):
    steps = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        operator.take_away(client, "lock", name)
        until(lambda: steps.append(hold.lost) or len(steps) == 10)
    assert steps == [True] * 10


def test_an_error_of_the_clean_up_is_not_replaced(client, operator, name):
    with pytest.raises(KeyError), client.lock(name) as hold:
        try:
            operator.take_away(client, "lock", name)
            work(hold)
        finally:
            raise KeyError


CALLS = {
    "put": lambda client, name: client.queue(name).put(1),
    "send_all": lambda client, name: client.queue(name).send_all([1, 2]),
    "set": lambda client, name: client.map(name).set("key", 1),
    "flight": lambda client, name: client.flight(name).do("key", pytest.fail),
    "work": lambda client, name: client.queue(name).work(pytest.fail),
}


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_a_call_in_a_lost_block_is_not_made(client, operator, name, call):
    with pytest.raises(coordd.HoldLost), client.lock(name):
        operator.take_away(client, "lock", name)
        with pytest.raises(coordd.HoldLost, match=f"lock {name}"):
            call(client, name)
    assert client.queue(name).empty() and not client.map(name).copy()


def test_calls_outside_of_the_block_are_unaffected(client, connect, operator, name):
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        inherited = contextvars.copy_context()
        hold.on_lost(client.event(name).set)
        operator.take_away(client, "lock", name)
        assert connect().event(name).wait(PATIENCE)
    assert inherited.run(client.event(name).is_set)


def test_releases_go_through_in_a_lost_block(client, operator, name):
    permit = client.semaphore(name)
    with pytest.raises(coordd.HoldLost), client.lock(name):
        permit.acquire()
        operator.take_away(client, "lock", name)
        permit.release()
        until(lambda: not operator.holders("semaphore", name))


def test_a_loss_ends_a_wait_for_a_flight(client, connect, operator, name):
    def run():
        with client.lock(name):
            client.flight(name).do("key", pytest.fail)

    proceed = threading.Event()
    first = Job(connect().flight(name).do, "key", lambda _: proceed.wait(PATIENCE))
    until(lambda: operator.holders("once", f"{name}/key"))
    job = Job(run)
    operator.await_waiters("once", f"{name}/key")
    operator.take_away(client, "lock", name)
    with pytest.raises(coordd.HoldLost):
        job.result()
    proceed.set()
    assert first.result()


def test_without_interrupt_the_block_runs_to_its_end(client, operator, name):
    told, finished = [], False
    with pytest.raises(coordd.HoldLost), client.lock(name, interrupt=False) as hold:
        hold.on_lost(lambda: told.append("before"))
        sleeper = Job(hold.sleep, 10 * PATIENCE)
        operator.take_away(client, "lock", name)
        hold.on_lost(lambda: told.append("after"))
        for call in hold.check, sleeper.result:
            with pytest.raises(coordd.HoldLost):
                call()
        until(lambda: sorted(told) == ["after", "before"])
        finished = True
    assert finished and hold.lost


def test_the_loss_of_an_inner_hold_leaves_the_outer_one(client, operator, name):
    with client.lock(name) as outer:
        with pytest.raises(coordd.HoldLost, match="inner"), client.lock(f"{name}/inner") as inner:
            operator.take_away(client, "lock", f"{name}/inner")
            work(inner)
        outer.check()
        assert client.lock(name).locked()


def await_callback(hold):
    hold.on_lost((told := threading.Event()).set)
    assert told.wait(PATIENCE)


def test_the_callbacks_of_a_released_hold_ignore_an_outer_loss(client, operator, name):
    told = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as outer:
        with client.semaphore(name) as inner:
            inner.on_lost(lambda: told.append(True))
        operator.take_away(client, "lock", name)
        await_callback(outer)
        assert not inner.lost and not told


@pytest.mark.parametrize("interrupt", [True, False])
@pytest.mark.parametrize("wait", [
    work, lambda hold: hold.sleep(3600), await_callback, lambda hold: until(lambda: hold.lost),
], ids=["check", "sleep", "on_lost", "lost"])
def test_an_inner_hold_reports_the_loss_of_an_outer_one(client, operator, name, interrupt, wait):
    with pytest.raises(coordd.HoldLost, match="outer"), client.lock(f"{name}/outer"):
        with client.lock(f"{name}/inner", interrupt=interrupt) as inner:
            Job(operator.take_away, client, "lock", f"{name}/outer")
            wait(inner)
    until(lambda: not operator.holders("lock", f"{name}/inner"))


def test_a_loss_ends_a_wait_for_another_lock(client, connect, operator, name):
    def run():
        with client.lock(name), client.lock(f"{name}/busy"):
            pytest.fail("two clients hold the lock")

    with connect().lock(f"{name}/busy"):
        job = Job(run)
        operator.await_waiters("lock", f"{name}/busy")
        operator.take_away(client, "lock", name)
        with pytest.raises(coordd.HoldLost):
            job.result()
        until(lambda: not operator.waiters("lock", f"{name}/busy"))


def test_a_session_lost_in_a_wait_is_a_wake_up_with_the_lock(client, operator, name):
    condition = client.condition(name)

    def run():
        with condition as hold:
            before = hold.token
            assert condition.wait() is True
            assert [holder.token for holder in client.lock(name).holders()] == [hold.token] != [before]

    job = Job(run)
    operator.revoke(operator.await_waiters("cond", name)[0])
    job.result()


def test_the_hold_is_guarded_again_after_a_wait(client, operator, name):
    condition, told = client.condition(name), []
    with pytest.raises(coordd.HoldLost), condition as hold:
        hold.on_lost(lambda: told.append(True))
        condition.wait(0)
        assert not told
        operator.take_away(client, "lock", name)
        work(hold)
    until(lambda: told)


def test_the_loss_of_an_outer_hold_ends_a_wait_for_a_condition(client, operator, name):
    def run():
        with client.lock(f"{name}/outer"), client.condition(name):
            client.condition(name).wait()

    job = Job(run)
    operator.await_waiters("cond", name)
    operator.take_away(client, "lock", f"{name}/outer")
    with pytest.raises(coordd.HoldLost, match="outer"):
        job.result()
    until(lambda: not operator.holders("lock", name) and not operator.waiters("cond", name))


def test_a_lost_hold_can_neither_wait_nor_notify(client, operator, name):
    condition = client.condition(name)
    condition.acquire()
    operator.take_away(client, "lock", name)
    for call in condition.wait, condition.notify, condition.release:
        with pytest.raises(coordd.HoldLost):
            call()
    assert condition.acquire()


def test_a_lost_delivery_goes_to_the_next_receiver(client, operator, name):
    jobs = client.queue(name)
    jobs.put("mail")
    with pytest.raises(coordd.HoldLost), jobs.get():
        operator.revoke(operator.holders("chan", name)[0])  # the acknowledgement finds out
    job = jobs.get()
    assert (job.value, job.attempt) == ("mail", 2)


def test_a_lost_leader_is_told(client, operator, name):
    with pytest.raises(coordd.HoldLost), client.election(name).campaign("a") as leadership:
        operator.take_away(client, "election", name)
        work(leadership)
    with pytest.raises(coordd.HoldLost):
        leadership.proclaim("b")


def test_a_revoked_waiter_is_not_granted(connect, client, operator, name):
    def acquire():
        with connect(ttl=3600).lock(name, interrupt=False):  # no renewal tells it of the revocation
            return operator.holders("lock", name)[0]["session_id"]

    with client.lock(name):
        job = Job(acquire)
        [waiter] = operator.await_waiters("lock", name)
        operator.revoke(waiter, now=False)
    assert job.result() != waiter["session_id"]


def test_a_party_that_loses_its_lease_breaks_the_barrier(client, operator, name):
    barrier = client.barrier(name, 2)
    job = Job(barrier.wait)
    until(lambda: barrier.n_waiting == 1)
    operator.revoke(operator.holders("semaphore", f"{name}/barrier")[0])
    renew_now(client)
    with pytest.raises(RuntimeError, match="broken"):
        job.result()
    assert barrier.broken


def test_the_end_of_a_block_releases_its_own_inner_permit(client, operator, name):
    semaphore = client.semaphore(name, 2, interrupt=False)
    with semaphore as outer:
        with pytest.raises(coordd.HoldLost), client.semaphore(name, 2, note="inner", interrupt=False):
            operator.revoke(next(holder for holder in operator.holders("semaphore", name) if holder["note"]))
            renew_now(client)
        outer.check()


def test_a_delivery_is_still_guarded_after_a_refused_nack(client, operator, name):
    client.queue(name).put("mail")
    with pytest.raises(coordd.HoldLost), client.queue(name).get() as job:
        with pytest.raises(coordd.Refused):
            job.nack(permanent=True)
        operator.take_away(client, "chan", name)
        work(job)


def test_a_release_after_a_failed_wait_reports_the_loss(client, operator, name):
    condition = client.condition(name)

    def run():
        condition.acquire()
        with pytest.raises(coordd.ClientClosed):
            condition.wait()
        with pytest.raises(coordd.HoldLost, match="waiting on its condition failed"):
            condition.release()

    job = Job(run)
    operator.await_waiters("cond", name)
    client.close()
    job.result()
