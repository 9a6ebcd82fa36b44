"""Workers that receive short jobs in batches (rule K34). test_prefetch_faults.py covers failures, losses and stops."""

import asyncio
import contextvars
import threading
import time

import pytest

from coordd._core import prefetch
from coordd._core.calls import Call
from coordd._core.messages import encode
from coordd._core.operations import describe
from coordd._core.waiting import Deadline
from support import PATIENCE, Job, assert_blocked, async_until, backlog, buffered, in_event_loop, until
from tap import ACK, NACK, RECEIVE

pytestmark = pytest.mark.usefixtures("short_jobs")


def counts(tap):
    return [body["prefetch"] for body in tap.bodies(RECEIVE, "prefetch")]


@pytest.mark.parametrize("concurrency", [1, 20])
def test_a_backlog_is_drained_in_growing_batches(client, name, tap, work, concurrency):
    jobs, seen = backlog(client, name, 3000), []
    work(name, lambda job: seen.append((job.value, job.attempt, job.token)), concurrency)
    values, attempts, tokens = zip(*(seen if concurrency == 1 else sorted(seen)))
    assert values == tuple(range(3000)) and set(attempts) == {1} and list(tokens) == sorted(set(tokens))
    assert counts(tap)[0] == max(16, concurrency) and 512 <= max(counts(tap)) <= 1024
    assert not jobs.full() and not tap.bodies(NACK)


def test_a_batch_shares_a_few_reused_sessions(client, name, tap):
    backlog(client, name, 200).work(lambda job: time.sleep(0.001))
    assert len(tap.bodies("sessions:open")) <= 1 + len(counts(tap)) and not tap.bodies("sessions:close")
    assert not client._runner.link().sessions.are_in_use()


@pytest.mark.parametrize("why", ["option", "small backlog", "slow jobs", "one attempt"])
def test_a_worker_does_not_always_prefetch(client, name, tap, work, monkeypatch, why):
    if why == "slow jobs":
        monkeypatch.setattr(prefetch, "_WINDOW", 0.01)
    if why == "one attempt":
        client.queue(name).set_retry_policy(max_attempts=1, dead_letter=f"{name}/dead")
    backlog(client, name, 8 if why == "small backlog" else 20)
    work(name, lambda _: time.sleep(0.011 if why == "slow jobs" else 0), prefetch=why != "option")
    assert not counts(tap)


def test_nothing_is_prefetched_until_a_job_has_finished(client, name, tap):
    together, before = threading.Barrier(4, lambda: before.append(counts(tap)), PATIENCE), []
    backlog(client, name, 40).work(lambda job: job.value < 4 and together.wait(), 4)
    assert before == [[]] and counts(tap)


def test_the_window_follows_the_duration_of_the_jobs(client, name, tap, monkeypatch):
    monkeypatch.setattr(prefetch, "_WINDOW", 0.1)
    backlog(client, name, 40).work(lambda _: time.sleep(0.02))
    assert 0 < max(counts(tap)) <= 5


def test_one_stall_does_not_end_prefetching(client, name, monkeypatch):
    monkeypatch.setattr(prefetch, "_WINDOW", 0.01)
    prefetcher = prefetch.Prefetcher(client._runner.link(), prefetch.Flag(), prefetch.Backoff(1), 1)
    verdicts = []
    for seconds in 0.001, *[3600] * 5:
        prefetcher.record(seconds)
        verdicts.append(prefetcher._is_worthwhile())
    assert verdicts == [True] * 5 + [False]


@pytest.mark.parametrize("transfer, most", [(3600, range(8, 18)), (1e-6, [2])], ids=["fast", "slow"])
def test_the_window_of_large_elements_follows_the_network(client, name, tap, monkeypatch, transfer, most):
    monkeypatch.setattr(prefetch, "_MAX_TRANSFER", transfer)
    (jobs := client.queue(name)).send_all(["x" * 60_000] * 100)
    jobs.close()
    sizes = []
    jobs.work(lambda job: sizes.append(len(job.value)))
    assert sizes == [60_000] * 100 and counts(tap)[0] == 2 and max(counts(tap)) in most


def test_jobs_that_wait_behind_a_blocking_job_go_to_another_worker(client, name, work, monkeypatch):
    def handle(job):
        if job.value == 2:
            monkeypatch.setattr(prefetch, "_MAX_WAIT", 0.04)  # for the batch that the next job requests
        if job.value == 8:
            blocked.set()
            assert proceed.wait(PATIENCE)  # this also blocks an event loop

    jobs, blocked, proceed = backlog(client, name, 100), threading.Event(), threading.Event()
    worker = Job(work, name, handle)
    assert blocked.wait(PATIENCE)
    until(lambda: buffered(client, name) == 91)
    for value in range(9, 100):
        with jobs.get() as job:
            assert (job.value, job.attempt) == (value, 1)
    until(lambda: client._runner.run(lambda calls: describe(calls, "chan", name))["held"] == "1")  # acknowledged
    proceed.set()
    worker.result()


@in_event_loop
async def test_the_idle_tasks_of_a_blocked_loop_collect_no_jobs(aclient, client, name, monkeypatch):
    async def handle(job):
        if isinstance(job._grant, prefetch.Prefetched) and not blocked:
            blocked.append(job.value)
            until(lambda: buffered(client, name) == 100 - len(begun) - 1)
            time.sleep(0.05)
            blocked.append(buffered(client, name) + len(begun) + 1)
        begun.append(job.value)

    monkeypatch.setattr(prefetch, "_MAX_WAIT", 0.04)
    backlog(client, name, 100)
    begun, blocked = [], []
    await aclient.queue(name).work(handle, 8)
    assert blocked[1:] in ([], [100]) and sorted(begun) == list(range(100))


def test_a_requeue_comes_before_the_next_ordinary_receive(client, name, tap, monkeypatch):
    monkeypatch.setattr(prefetch, "_MAX_WAIT", 0)
    jobs, requeue, values = backlog(client, name, 30), tap.pause(NACK, "unused"), []
    worker = Job(jobs.work, lambda job: values.append(job.value) or job.value and requeue.reached())
    requeue.reached()
    receives = len(tap.bodies(RECEIVE)) - len(counts(tap))
    assert_blocked(worker)
    assert len(tap.bodies(RECEIVE)) - len(counts(tap)) == receives == 1
    requeue.resume()
    worker.result()
    assert values == list(range(30))


def test_a_worker_waits_for_acknowledgements_only_before_it_returns(client, operator, name, tap):
    ack, stop = tap.pause(ACK, "indexes"), threading.Event()
    worker = Job(backlog(client, name, 12).work, lambda job: job.value == 11 and stop.set(), stop=stop)
    assert stop.wait(PATIENCE)
    assert_blocked(worker)
    ack.resume()
    worker.result()
    assert operator.describe("chan", name).get("held", "0") == "0"


def test_an_explicit_acknowledgement_returns_once_it_is_committed(client, operator, name, tap, work):
    def handle(job):
        yield job.ack()
        assert operator.describe("chan", name).get("held", "0") == str(19 - job.value) and not job.lost
        done.append(job.value)

    backlog(client, name, 20)
    done = []
    work(name, handle)
    assert done == list(range(20)) and tap.bodies(ACK, "indexes")


def test_an_invalid_element_affects_no_other(client, name, work):
    jobs, values = client.queue(name), []
    jobs.set_retry_policy(max_attempts=2, dead_letter=f"{name}/dead")
    jobs.send_all(range(5))
    fields = {"name": name, "codec": "json", "element": encode(b"{")}
    client._runner.run(lambda calls: calls.change(Call("", "channels:send", fields, Deadline(0))))
    jobs.send_all(range(5, 30))
    jobs.close()
    work(name, lambda job: values.append((job.value, job.attempt)))
    assert values == [(value, 1) for value in range(30)] and client.queue(f"{name}/dead").qsize() == 1


@in_event_loop
async def test_each_job_has_its_own_task_and_context(aclient, client, name):
    async def handle(job):
        seen.append((asyncio.current_task(), variable.get()))
        variable.set(job.value)
        if job.value % 2:
            await asyncio.sleep(0)

    variable, seen = contextvars.ContextVar("variable", default=None), []
    backlog(client, name, 50)
    await aclient.queue(name).work(handle)
    assert len({task for task, _ in seen}) == 50 and {value for _, value in seen} == {None}


@in_event_loop
async def test_jobs_that_never_wait_let_other_tasks_run(aclient, client, name):
    def handle(job):
        time.sleep(0.002)
        ticks.add(job.value)
        asyncio.get_running_loop().call_soon(ticks.remove, job.value)
        lags.append(len(ticks))

    ticks, lags = set(), []
    backlog(client, name, 30)
    await aclient.queue(name).work(handle)
    await async_until(lambda: not ticks)
    assert set(lags) == {1}


def test_a_job_counts_the_waiting_jobs_exactly(client, name, tap):
    def handle(job):
        if job.value % 25 == 24:
            sizes.append(jobs.qsize())

    jobs, sizes = backlog(client, name, 100), []
    jobs.work(handle)
    assert sizes == [75, 50, 25, 0] and len(counts(tap)) >= 4


def test_another_client_counts_prefetched_jobs_as_waiting(client, connect, name):
    def handle(job):
        if job.value == 5:
            sizes.append(connect().queue(name).qsize())

    sizes = []
    backlog(client, name, 12).work(handle)
    assert 7 <= sizes[0] <= 11  # the finished jobs may not be acknowledged yet


def test_a_job_receives_the_next_element(client, name):
    def handle(job):
        values.append(job.value)
        if job.value % 30 == 5:
            with jobs.get(block=False) as second:
                values.append(second.value)

    jobs, values = backlog(client, name, 100), []
    jobs.work(handle)
    assert values == list(range(100))


def test_finished_jobs_leave_room_for_a_put(client, name, caplog):
    def handle(job):
        if job.value >= 30:
            stop.set()
        elif job.value:
            if job.value % 2:
                assert not jobs.full()
            jobs.put(30 + job.value, block=False)

    jobs, stop = client.queue(name, 30), threading.Event()
    jobs.send_all(range(30))
    jobs.work(handle, stop=stop)
    assert not caplog.text


def test_jobs_that_keep_counting_are_not_prefetched(client, name, tap, monkeypatch):
    monkeypatch.setattr(prefetch, "_WINDOW", 0.01)
    jobs = backlog(client, name, 30)
    jobs.work(lambda _: jobs.qsize())
    assert not counts(tap)
