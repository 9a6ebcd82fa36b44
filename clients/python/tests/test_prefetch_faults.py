"""Prefetched jobs that fail, are lost, or are running when their worker stops (rule K34)."""

import asyncio
import contextlib
import threading
import time

import pytest

import coordd
from coordd._core.batches import Prefetched
from support import PATIENCE, Job, assert_ends_quietly, backlog, buffered, in_event_loop, needs, renew_now, until
from support import work as until_lost
from tap import ACK, NACK, RECEIVE

pytestmark = pytest.mark.usefixtures("short_jobs")

SHORT_JOBS = "from coordd._core import prefetch; prefetch._WINDOW = prefetch._MAX_WAIT = 3600"


def rest(jobs):
    """Return the values and attempts that are left in a closed queue."""
    left = []
    jobs.work(lambda job: left.append((job.value, job.attempt)), prefetch=False)
    return left


def unharmed(*bounds):
    return [(value, 1) for value in range(*bounds)]


@pytest.mark.parametrize("how, again", [
    ("raise", [(5, 2)]), ("nack", [(5, 2)]), ("release", [(5, 2)]), ("requeue", [(5, 1)]), ("limit", [(5, 1)]),
    ("reject", []),
])
def test_a_job_decides_only_its_own_outcome(client, name, work, how, again):
    def handle(job):
        runs.append((job.value, job.attempt))
        if len(runs) == 6:
            assert isinstance(job._grant, Prefetched)
            yield {
                "raise": lambda: 1 / 0, "nack": job.nack, "release": job.release, "requeue": job.requeue,
                "limit": lambda: job.nack(coordd.Refused("", reason="LIMIT")),
                "reject": lambda: job.nack("bad", permanent=True),
            }[how]()

    client.queue(name).set_retry_policy(max_attempts=3, dead_letter=f"{name}/dead")
    backlog(client, name, 40)
    runs = []
    work(name, handle)
    assert sorted(runs) == sorted(unharmed(40) + again)
    assert client.queue(f"{name}/dead").qsize() == (how == "reject")
    assert how != "requeue" or runs[5:8] == [(5, 1), (5, 1), (6, 1)]


def test_a_failure_requeues_the_other_jobs_first_and_starts_the_backoff(client, name, tap, monkeypatch):
    def handle(job):
        if job.value == 8:  # half of the window has started, so the second batch is on its way
            second.reached()
            threading.Timer(0.05, second.resume).start()
        if job.value == 1:
            tap.pauses.append(second)
        if job.value >= 8:
            raise OSError("the database is down")

    monkeypatch.setattr("coordd._core.backoff.FIRST_INTERVAL", 3600)
    second, stop = tap.pause(RECEIVE, "prefetch", after=True), threading.Event()
    tap.pauses.clear()
    worker = Job(backlog(client, name, 50).work, handle, stop=stop, max_worker_backoff=3600)
    until(lambda: len(tap.bodies(NACK, "reason")) == 42)
    stop.set()
    worker.result()
    assert ["unused" in body for body in tap.bodies(NACK)[:3]] == [True, True, False]
    assert len(tap.bodies(RECEIVE, "prefetch")) == 2


def test_a_failure_at_a_quota_suspends_prefetching(client, name, tap):
    def handle(job):
        if job.value == 3 and not failed:
            failed.append(job)
            raise coordd.Refused("2 of 2 sessions", reason="LIMIT")

    failed = []
    backlog(client, name, 40).work(handle)
    assert len(tap.bodies(RECEIVE, "prefetch")) == 1


def test_a_prefetch_at_a_quota_is_not_repeated(client, name, tap):
    tap.pause(RECEIVE, "prefetch").resume(coordd.Refused("2 of 2 sessions", reason="LIMIT"))
    backlog(client, name, 40).work(lambda _: None)
    assert len(tap.bodies(RECEIVE, "prefetch")) == 1


def test_a_refused_rejection_leaves_the_job_held(client, name, work):
    def handle(job):
        if job.value == 5:
            with pytest.raises(coordd.Refused):  # the queue has no dead-letter queue
                yield job.nack(permanent=True)
            job.check()
        runs.append((job.value, job.attempt))

    backlog(client, name, 30)
    runs = []
    work(name, handle)
    assert runs == unharmed(30)


@pytest.mark.parametrize("error", [coordd.Refused("no", reason="INVALID"), coordd.Unavailable("no node")])
@pytest.mark.parametrize("after", [False, True])
def test_a_failed_prefetch_costs_no_attempt(client, name, tap, caplog, error, after):
    tap.pause(RECEIVE, "prefetch", after=after).resume(error)
    runs = []
    backlog(client, name, 30).work(lambda job: runs.append((job.value, job.attempt)))
    assert sorted(runs) == unharmed(30) and not caplog.text


def test_a_failed_acknowledgement_is_logged_and_holds_no_job_forever(client, name, tap, caplog):
    tap.pause(ACK, "indexes").resume(coordd.Unavailable("no node"))
    runs = []
    backlog(client, name, 30).work(lambda job: runs.append((job.value, job.attempt)))
    assert set(runs) == set(unharmed(30)) and len(runs) == 30 + len(tap.bodies(ACK, "indexes")[0]["indexes"])
    until(lambda: "could not acknowledge" in caplog.text)


def test_an_unknown_outcome_is_reported_and_harms_no_running_neighbour(client, name, tap):
    def handle(job):
        if isinstance(job._grant, Prefetched) and job._grant.index == 0 and not outcomes:
            assert running.wait(PATIENCE)
            tap.pause(ACK, "indexes", after=True).resume(coordd.Unavailable("no node"))
            outcomes.append(Job(job.ack).exception(PATIENCE))
        elif isinstance(job._grant, Prefetched) and not outcomes:
            running.set()
            until(lambda: outcomes)
            renewed = job._grant.session.renewed
            renew_now(client)
            outcomes.append(job.lost or job._grant.session.renewed is renewed)

    running, outcomes = threading.Event(), []
    backlog(client, name, 30).work(handle, 2)
    assert type(outcomes[0]) is coordd.OutcomeUnknown and outcomes[1:] == [False]


def test_a_requeue_that_gets_no_response_is_made_when_the_session_closes(client, name, tap, monkeypatch):
    monkeypatch.setattr(client._runner.link().sessions, "requeue_wait", iter([0.05, PATIENCE]).__next__)
    tap.pause(NACK, "unused")
    jobs, stop = backlog(client, name, 30), threading.Event()
    jobs.work(lambda job: job.value == 3 and stop.set(), stop=stop)
    assert tap.bodies("channels:giveback") and jobs.qsize() == 26
    monkeypatch.undo()
    assert rest(jobs) == unharmed(4, 30)


@pytest.mark.parametrize("found_by", ["renewal", "deadline"])
def test_a_lost_batch_gives_notice_and_starts_no_further_job(client, operator, name, work, found_by):
    def handle(job):
        runs.append((job.value, job.attempt))
        if len(runs) == 4:
            until(lambda: operator.describe("chan", name)["held"] == "27")
            session = job._grant.session
            if found_by == "renewal":
                operator.revoke(session.lease, now=False)
                renew_now(job)
                notices.append(job._grant.lost.is_set)
            else:
                session.renewing, session._lifetime = False, 0
                notices.append(job.lost)
            notices.append(operator.describe("chan", name)["unacknowledged"])

    backlog(client, name, 30)
    runs, notices = [], []
    work(name, handle)
    assert notices[0] and (found_by == "renewal" or int(notices[1]))
    assert sorted(runs) == sorted([*unharmed(30), (3, 1)])


@pytest.mark.parametrize("how", ["stop", "grace", "shutdown", "close"])
def test_a_stop_requeues_the_jobs_that_have_not_started(client, name, work, how):
    def handle(job):
        if job.value == 3:
            running.set()
            until(lambda: buffered(client, name) == 26)  # while this job is running
            if how in ("grace", "close"):
                until_lost(job)

    jobs, stop, running = backlog(client, name, 30), threading.Event(), threading.Event()
    worker = Job(work, name, handle, stop=stop, grace=0 if how == "grace" else 3600)
    assert running.wait(PATIENCE)
    ending = {"shutdown": lambda: work.client.shutdown(3600), "close": work.client.close}.get(how, stop.set)()
    if asyncio.iscoroutine(ending):
        asyncio.run(ending)
    assert type(worker.exception(PATIENCE)) is (coordd.ClientClosed if how == "close" else type(None))
    until(lambda: buffered(client, name) == (27 if how in ("grace", "close") else 26))
    assert rest(jobs) == unharmed(3 if how in ("grace", "close") else 4, 30)


def test_a_stop_withdraws_a_prefetch_that_is_on_its_way(client, name, tap):
    jobs, stop, fetch = backlog(client, name, 30), threading.Event(), tap.pause(RECEIVE, "prefetch", after=True)
    worker = Job(jobs.work, lambda _: None, stop=stop)
    fetch.reached()
    stop.set()
    worker.result()
    assert jobs.qsize() == 29 and rest(jobs) == unharmed(1, 30)


def test_a_shutdown_inside_a_prefetched_job_lets_it_finish(client, connect, name):
    jobs, other = backlog(client, name, 30), connect()
    other.queue(name).work(lambda job: job.value == 3 and other.shutdown(3600))
    assert rest(jobs) == unharmed(4, 30)


def test_the_loss_of_an_enclosing_hold_stops_prefetched_jobs(client, operator, name):
    def handle(job):
        if job.value == 3:
            operator.take_away(client, "election", name)
            until_lost(job)

    jobs = backlog(client, name, 30)
    with pytest.raises(coordd.HoldLost), client.election(name).campaign():
        jobs.work(handle)
    assert sorted(rest(jobs)) == unharmed(3, 30)


@in_event_loop
async def test_the_end_of_the_grace_period_cancels_a_prefetched_job(aclient, client, name):
    async def handle(job):
        if job.value == 3:
            worker.cancel()
            await asyncio.sleep(3600)

    jobs = backlog(client, name, 30)
    worker = asyncio.create_task(aclient.queue(name).work(handle, grace=0))
    with pytest.raises(asyncio.CancelledError):
        await worker
    assert rest(jobs) == unharmed(3, 30)


@in_event_loop
async def test_a_job_that_is_cancelled_while_it_acknowledges_harms_no_neighbour(aclient, client, name, tap, caplog):
    async def handle(job):
        runs.append((job.value, job.attempt))
        if job.value == 1:
            pause, task = tap.pause(ACK, "indexes"), asyncio.create_task(job.ack())
            await asyncio.to_thread(pause.reached)
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            pause.resume()
            await job.release()

    backlog(client, name, 30)
    runs = []
    await aclient.queue(name).work(handle)
    assert runs == unharmed(30) and not caplog.text


def test_prefetched_jobs_that_are_running_at_exit_lose_no_attempt(start, client, name):
    jobs = backlog(client, name, 30)
    assert_ends_quietly(start(f"""
        {SHORT_JOBS}
        stop = threading.Event()
        client.queue(name).work(lambda job: job.value == 3 and (stop.set() or time.sleep(3600)), stop=stop, grace=0)
    """))
    assert rest(jobs) == unharmed(3, 30)


@pytest.mark.parametrize("host", ["asyncio", "gevent"])
def test_a_signal_in_a_prefetched_job_stops_the_worker(start, client, name, host):
    needs(host)
    jobs = backlog(client, name, 30)
    assert_ends_quietly(start(f"""
        {SHORT_JOBS}
        import logging
        logging.getLogger("asyncio").disabled = True
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        def handle(job):
            if job.value == 3:
                signal.raise_signal(signal.SIGTERM)
        if {host == "gevent"}:
            import gevent.monkey
            gevent.monkey.patch_all(ssl=False)
            client.queue(name).work(handle)
        else:
            asyncio.run(aclient.queue(name).work(handle))
    """))
    left = rest(jobs)
    assert [each for each in left if each[0] > 3] == unharmed(4, 30) and 3 in dict(left)


@pytest.mark.parametrize("call", ["client.queue(name).work(handle)", "asyncio.run(aclient.queue(name).work(handle))"])
def test_a_job_that_kills_its_workers_takes_no_neighbour_with_it(start, client, operator, name, call):
    client.queue(name).set_retry_policy(max_attempts=2, dead_letter=f"{name}/dead")
    backlog(client, name, 60)
    runs, status = [], 1
    while status:
        worker = start(f"""
            {SHORT_JOBS}
            def handle(job):
                print(job.value, job.attempt)
                if job.value == 20:
                    os.kill(os.getpid(), signal.SIGKILL)
            {call}
        """)
        runs += [tuple(map(int, line.split())) for line in worker.stdout]
        status = worker.wait()
        time.sleep(0.05)  # a prefetch might still be on its way
        for holder in {each["session_id"]: each for each in operator.holders("chan", name)}.values():
            operator.revoke(holder)
    assert [attempt for value, attempt in runs if value == 20] == [1, 1, 2]
    assert set(runs) == {*unharmed(60), (20, 2)}
    with client.queue(f"{name}/dead").get() as job:
        assert job.value == 20
