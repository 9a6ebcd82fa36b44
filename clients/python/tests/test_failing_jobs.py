"""The backoff of workers, failures at a limit, and stops during an outage. clients/vectors/workers.json has more."""

import threading

import pytest

import coordd
from coordd._core import arguments, backoff, nodes, operations
from coordd._core.waiting import Deadline
from support import PATIENCE, Job, assert_ends_quietly, until

LIMIT = coordd.Refused("5 of 5 waits", reason="LIMIT")


@pytest.fixture
def long_interval(monkeypatch):
    """Return the options of a worker whose first interval outlasts the test."""
    monkeypatch.setattr(backoff, "FIRST_INTERVAL", 3600)
    return {"max_worker_backoff": 3600}


def test_the_interval_doubles_with_each_probe_and_restarts_after_a_retry():
    state = backoff.Backoff(0.3)
    state.failed(1, False)
    for interval, attempt, fresh_only in [(0.1, 1, True), (0.2, 1, False), (0.3, 2, True), (0.3, 2, False)]:
        state.end = Deadline(0)
        assert state.admit(attempt, fresh_only) and state.interval == interval
    end = state.end = Deadline(3600)
    assert state.admit(1, False) and not state.admit(2, False)
    state.failed(1, False)
    assert state.end is end
    state.failed(2, False)
    assert state.end is not end and state.interval == 0.3


@pytest.mark.parametrize("attempts, interval", [
    ([1, 1], 0.105), ([1, 1, 1], 0.2), ([2] * 23, 0.105), ([2] * 24, 0.2), ([3] * 100, 0.105),
])
def test_the_interval_grows_slowly_after_a_success_until_many_jobs_fail(attempts, interval):
    state = backoff.Backoff(10)
    state.succeeded()
    for attempt in attempts:
        state.failed(attempt, False)
    state.end = Deadline(0)
    assert state.admit(2, False) and state.interval == pytest.approx(interval)


@pytest.mark.parametrize("concurrency", [1, 4])
def test_a_burst_of_failures_does_not_delay_a_fresh_job(client, name, long_interval, concurrency):
    def handle(job):
        runs.append(job.value)
        return stop.set() if job.value == "valid" else 1 / 0

    jobs, stop, runs = client.queue(name), threading.Event(), []
    jobs.send_all(range(20))
    worker = Job(jobs.work, handle, concurrency, stop=stop, **long_interval)
    until(lambda: len(runs) >= 20)
    jobs.put("valid")
    worker.result()
    assert sorted(runs[:20]) == list(range(20)) and runs[20] == "valid"


def test_a_burst_may_last_long_after_the_interval(client, name, monkeypatch):
    def ended_long_ago(_):
        deadline = Deadline(0)
        deadline._end -= 3600
        return deadline

    monkeypatch.setattr(backoff, "Deadline", ended_long_ago)
    jobs, stop = client.queue(name), threading.Event()
    jobs.send_all(["bad", "valid"])
    Job(jobs.work, lambda job: stop.set() if job.value == "valid" else 1 / 0, stop=stop).result()


def test_a_success_ends_the_wait_for_a_fresh_job(client, operator, name, long_interval):
    def handle(job):
        if job.value == "slow":
            assert proceed.wait(PATIENCE)
        elif job.attempt == 1:
            failed.set()
            raise OSError("the database is down")

    jobs, failed, proceed = client.queue(name), threading.Event(), threading.Event()
    jobs.send_all(["slow", "retried"])
    jobs.close()
    worker = Job(jobs.work, handle, 2, **long_interval)
    assert failed.wait(PATIENCE)
    operator.await_waiters("chan", name)
    proceed.set()
    worker.result()


def test_a_worker_does_not_spin_if_a_failed_job_arrives_as_fresh(client, name, long_interval, monkeypatch):
    async def ignore_field(channel, calls, deadline, priority, *, fresh_only):
        grant = await get(channel, calls, deadline, priority)
        attempts.append(grant.answer["attempt"])
        return grant

    jobs, stop, attempts, get = client.queue(name), threading.Event(), [], operations.Channel.get
    jobs.put("mail")
    with monkeypatch.context() as patch:
        patch.setattr(operations.Channel, "get", ignore_field)
        worker = Job(jobs.work, lambda _: 1 / 0, stop=stop, **long_interval)
        until(lambda: len(attempts) >= 2)
        threading.Timer(0.3, stop.set).start()
        worker.result()
    assert attempts == ["1", "2"]
    with jobs.get() as job:
        assert job.attempt == 2


def chained(**links):
    error = RuntimeError("the cluster is low on patience")
    for link, other in links.items():
        setattr(error, f"__{link}__", other or error)
    return error


@pytest.mark.parametrize("error, is_over_limit", [
    (LIMIT, True),
    (chained(cause=chained(context=LIMIT)), True),
    (chained(cause=OSError(), context=LIMIT), True),
    (ExceptionGroup("tasks", [OSError(), ExceptionGroup("inner", [chained(cause=LIMIT)])]), True),
    (chained(cause=None), False),
    (chained(cause=coordd.Refused("LIMIT", reason="FORBIDDEN")), False),
])
@pytest.mark.parametrize("how", ["nack", "block"])
def test_only_a_limit_error_saves_the_attempt(client, name, error, is_over_limit, how):
    jobs = client.queue(name)
    jobs.put("mail")
    if how == "nack":
        jobs.get().nack(error)
    else:
        with pytest.raises(type(error)), jobs.get():
            raise error
    with jobs.get() as job:
        assert job.attempt == (1 if is_over_limit else 2)
    assert arguments.limit_error(str(error)) is None


@pytest.mark.parametrize("job", ["", "mail"], ids=["receive", "job"])
def test_an_exit_waits_for_a_slow_requeue(start, client, operator, name, job):
    process = start("""
        from coordd._core import lifetime, nodes, waiting
        async def send_late(self, request, send=nodes.Nodes.send):
            await waiting.sleep(0.5 if request.path == "channels:giveback" else 0)
            return await send(self, request)
        nodes.Nodes.send, lifetime.RELEASE_WAIT, lifetime._BLOCK_WAIT = send_late, 0, 0
        def handle(_):
            print("running")
            time.sleep(3600)
        threading.excepthook = lambda _: None  # the worker raises ClientClosed
        threading.Thread(target=client.queue(name).work, args=[handle], daemon=True).start()
        sys.stdin.read()
    """)
    jobs = client.queue(name)
    if job:
        jobs.put(job)
        assert process.stdout.readline() == "running\n"
    else:
        operator.await_waiters("chan", name)
    assert_ends_quietly(process)
    if not job:
        jobs.put("mail")
    with jobs.get_nowait() as delivery:
        assert delivery.attempt == 1


def test_a_receive_that_cannot_be_withdrawn_is_reported(connect, operator, name, monkeypatch, caplog):
    async def lose_requeue(self, request):
        return await (nodes.Flag().wait() if request.path == "channels:giveback" else send(self, request))

    client, send = connect(), nodes.Nodes.send
    monkeypatch.setattr("coordd._core.sessions._MAX_REQUEUE_WAIT", 0.05)
    monkeypatch.setattr(nodes.Nodes, "send", lose_requeue)
    Job(client.queue(name).get)
    operator.await_waiters("chan", name)
    client.close()
    until(lambda: "could not requeue a job or withdraw a receive" in caplog.text)


def test_a_queue_can_be_larger_than_the_default(client, operator, name):
    client.queue(name, 1_048_576).put("mail")
    assert operator.describe("chan", name)["limit"] == "1048576"
