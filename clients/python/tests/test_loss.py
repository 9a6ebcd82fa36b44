"""What a thread sees when it loses a hold."""

import itertools
import queue

import pytest

import coordd
from support import PATIENCE, Job, renew_now, until, work


def test_a_revoked_hold_stays_until_the_work_has_ended(connect, client, operator, name):
    holders_in_clean_up, entered = [], []

    def run():
        with connect(ttl=10).lock(name):
            try:
                entered.append(True)
                work()
            finally:
                holders_in_clean_up.extend(operator.holders("lock", name))

    job = Job(run)
    until(lambda: entered)
    operator.revoke(operator.holders("lock", name)[0], now=False)
    with pytest.raises(coordd.HoldLost, match=f"lock {name}: lost because its session was revoked"):
        job.result()
    assert len(holders_in_clean_up) == 1
    assert client.lock(name).acquire(timeout=PATIENCE)


def test_a_thread_can_be_interrupted_again(client, operator, name):
    for _ in range(2):
        with pytest.raises(coordd.HoldLost), client.lock(name):
            operator.take_away(client, "lock", name)
            work()


def test_an_error_of_the_clean_up_is_not_replaced(client, operator, name):
    with pytest.raises(KeyError), client.lock(name):
        try:
            operator.take_away(client, "lock", name)
            work()
        finally:
            raise KeyError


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
        with pytest.raises(coordd.HoldLost, match="inner"), client.lock(f"{name}/inner"):
            operator.take_away(client, "lock", f"{name}/inner")
            work()
        outer.check()
        assert client.lock(name).locked()


@pytest.mark.parametrize("lost", [["outer"], ["outer", "inner"]], ids="+".join)
def test_the_loss_of_an_outer_hold_ends_both_blocks(client, operator, name, lost):
    with pytest.raises(coordd.HoldLost, match="outer"), client.lock(f"{name}/outer"):
        try:
            with client.lock(f"{name}/inner"):
                operator.take_away(client, "lock", *(f"{name}/{which}" for which in lost))
                work()
        except coordd.HoldLost:
            pytest.fail("the work goes on under the outer hold")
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
        work()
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


def test_a_lost_leader_is_interrupted(client, operator, name):
    with pytest.raises(coordd.HoldLost), client.election(name).campaign("a") as leadership:
        operator.take_away(client, "election", name)
        work()
    with pytest.raises(coordd.HoldLost):
        leadership.proclaim("b")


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


def test_a_lost_block_without_interrupt_passes_on_that_of_an_outer_hold(client, operator, name):
    with pytest.raises(coordd.HoldLost, match="outer"), client.lock(f"{name}/outer"):
        try:
            with client.lock(f"{name}/inner", interrupt=False):
                operator.take_away(client, "lock", f"{name}/outer", f"{name}/inner")
                work()
        except coordd.HoldLost:
            pytest.fail("the work goes on under the outer hold")


def test_a_check_in_another_thread_does_not_prevent_the_interrupt(client, name):
    def expire_and_check():
        hold._grant.session.renewed.monotonic -= 3600
        with pytest.raises(coordd.HoldLost):
            hold.check()

    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        Job(expire_and_check).result()
        work()


def test_a_delivery_is_still_guarded_after_a_refused_nack(client, operator, name):
    client.queue(name).put("mail")
    with pytest.raises(coordd.HoldLost), client.queue(name).get() as job:
        with pytest.raises(coordd.Refused):
            job.nack(permanent=True)
        operator.take_away(client, "chan", name)
        work()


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


def test_a_hold_that_is_acquired_in_a_clean_up_is_guarded(client, operator, name):
    with pytest.raises(coordd.HoldLost, match="first"), client.lock(f"{name}/first"):
        try:
            operator.take_away(client, "lock", f"{name}/first")
            work()
        finally:
            with pytest.raises(coordd.HoldLost, match="second"), client.lock(f"{name}/second"):
                operator.take_away(client, "lock", f"{name}/second")
                work()


def test_a_loss_in_the_last_operation_of_a_block_leaves_later_holds_guarded(client, operator, name):
    started, proceed = [], queue.SimpleQueue()
    steps = itertools.chain(map(started.append, [True]), iter(proceed.get, None))

    def run():
        with pytest.raises(coordd.HoldLost, match="lost"), client.lock(name):
            [*steps]  # blocks without a call, so that the interpreter may first look for an interrupt in __exit__
        with pytest.raises(coordd.HoldLost), client.lock(name):
            operator.take_away(client, "lock", name)
            work()

    job = Job(run)
    until(lambda: started)
    operator.take_away(client, "lock", name)
    proceed.put(None)
    job.result(2 * PATIENCE)
