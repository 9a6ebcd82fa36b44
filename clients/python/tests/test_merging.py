"""Queued puts, limiter calls and permits that share their requests (rule K33)."""

import asyncio
import base64
import json
import queue

import pytest

import coordd
from coordd._core.merging import Merger
from support import PATIENCE, Job, assert_blocked, async_until, in_event_loop, results, until

SEND, SEND_ALL, TAKE, ACQUIRE = "channels:send", "channels:sendall", "limiters:take", "semaphores:acquire"


def queued(client):
    lines = [line() for line in list(client._runner.link()._queues.values())]
    return sum(len(line._queue) for line in lines if isinstance(line, Merger))


def line_up(client, tap, path, first, *others):
    """Start the calls in order, while the first one's request is paused. Return their jobs and that pause."""
    pause = tap.pause(path)
    jobs = [Job(first)]
    pause.reached()
    for count, call in enumerate(others, 1):
        jobs.append(Job(call))
        until(lambda: queued(client) == count)
    return jobs, pause


def puts(jobs, *values, **options):
    return [lambda value=value: jobs.put(value, **options) for value in values]


def batches(tap):
    return [[json.loads(base64.b64decode(each)) for each in body["elements"]] for body in tap.bodies(SEND_ALL)]


def drain(jobs):
    values = []
    while not jobs.empty():
        with jobs.get() as job:
            values.append(job.value)
    return values


def test_queued_puts_share_a_request_and_keep_their_order(client, name, tap):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, *range(5)))
    with pytest.raises(TypeError):
        jobs.put(object())
    pause.resume()
    results(calls)
    assert batches(tap) == [[1, 2, 3, 4]] and drain(jobs) == [0, 1, 2, 3, 4]


def test_only_consecutive_puts_with_equal_settings_are_merged(client, name, tap):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, 0, 1, 2), *puts(jobs, 3, 4, delay=3600),
                           *puts(client.queue(name, 7), 5, 6), lambda: jobs.send_all([7]), *puts(jobs, 8))
    pause.resume()
    assert [getattr(call.exception(PATIENCE), "reason", "") for call in calls] == [""] * 5 + ["MISMATCH"] * 2 + [""] * 2
    assert batches(tap) == [[1, 2], [3, 4], [5, 6]] and drain(jobs) == [0, 1, 2, 7, 8]


@in_event_loop
async def test_merged_puts_respect_the_limits_of_a_batch(aclient, client, name, tap):
    await asyncio.gather(*map(aclient.queue(name).put, [*range(3000), *["x" * 60_000] * 7]))
    sizes = [body["elements"] for body in tap.bodies(SEND_ALL)]
    assert max(map(len, sizes)) <= 1024 and max(sum(map(len, each)) for each in sizes) <= 240 << 10
    assert client.queue(name).qsize() == 3007


def test_the_puts_that_do_not_fit_stay_queued(client, name, tap):
    jobs = client.queue(name, 3)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, *range(8)))
    pause.resume()
    results(calls[:3])
    assert_blocked(*calls[3:])
    for value in range(8):
        with jobs.get() as job:
            assert job.value == value
    results(calls)


@pytest.mark.parametrize("in_doubt, error", [(True, coordd.OutcomeUnknown), (False, coordd.Unavailable)])
@pytest.mark.parametrize("kind", ["put", "limiter"])
def test_the_failure_of_a_merged_call_is_that_of_all_its_callers(client, name, tap, kind, in_doubt, error):
    call = (lambda: client.queue(name).put(1)) if kind == "put" else client.limiter(name, 0, 100).acquire
    calls, pause = line_up(client, tap, SEND if kind == "put" else TAKE, *[call] * 4)
    merged = tap.pause(SEND_ALL if kind == "put" else TAKE, after=in_doubt)
    pause.resume()
    merged.resume(coordd.Unavailable("no node"))
    errors = [each.exception(PATIENCE) for each in calls[1:]]
    assert {type(each) for each in errors} == {error} and len(set(errors)) == 3
    assert kind != "put" or client.queue(name).qsize() == (4 if in_doubt else 1)


def test_each_caller_gets_its_own_refusal(client, name, tap):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, *range(4)))
    jobs.close()
    pause.resume()
    assert {type(call.exception(PATIENCE)) for call in calls} == {coordd.QueueClosed}


def test_puts_that_exceed_a_quota_only_together_succeed(client, name, tap):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, *range(4)))
    tap.pause(SEND_ALL).resume(coordd.Refused("too many bytes", reason="LIMIT"))
    pause.resume()
    results(calls)
    assert drain(jobs) == [0, 1, 2, 3]


@pytest.mark.parametrize("in_doubt", [True, False])
@pytest.mark.parametrize("victim", [1, 2])
@in_event_loop
async def test_a_cancelled_put_affects_no_other(aclient, client, name, tap, victim, in_doubt):
    first, merged = tap.pause(SEND), tap.pause(SEND_ALL, after=in_doubt)
    tasks = [asyncio.create_task(aclient.queue(name).put(value)) for value in range(4)]
    await async_until(lambda: queued(aclient) == 3)
    first.resume()
    await asyncio.to_thread(merged.reached)
    tasks[victim].cancel()
    await asyncio.wait([tasks.pop(victim)])
    if in_doubt:  # otherwise the client withdraws the request
        merged.resume()
    await asyncio.gather(*tasks)
    assert drain(client.queue(name)) == [value for value in range(4) if in_doubt or value != victim]


def test_a_put_that_times_out_in_the_queue_affects_no_other(client, name, tap):
    jobs = client.queue(name, 1)
    jobs.put(0)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, 1, 2))
    with pytest.raises(queue.Full):
        jobs.put("late", timeout=0.05)
    pause.resume()
    for value in range(3):
        with jobs.get() as job:
            assert job.value == value
    assert results(calls) and jobs.empty()


@pytest.mark.parametrize("in_doubt", [True, False])
def test_a_timeout_in_a_merged_call_affects_no_other(client, name, tap, monkeypatch, in_doubt):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, 0, 1), *puts(jobs, 2, timeout=3600), *puts(jobs, 3))
    [line] = [line() for line in client._runner.link()._queues.values()]
    timed = list(line._queue)[1]
    merged = tap.pause(SEND_ALL, after=in_doubt)
    pause.resume()
    merged.reached()
    if in_doubt:
        monkeypatch.setattr("coordd._core.calls._GRACE", 0)
    client._runner.link().keeper.spawn(line._go_ahead(timed))  # as at its deadline
    if in_doubt:
        assert type(calls.pop(2).exception(PATIENCE)) is coordd.OutcomeUnknown
        monkeypatch.undo()
        merged.resume()
    results(calls)
    assert sorted(drain(jobs)) == [0, 1, 2, 3]


def test_a_close_tells_sent_puts_from_queued_ones(client, name, tap):
    jobs = client.queue(name)
    calls, pause = line_up(client, tap, SEND, *puts(jobs, 0, 1, 2), *puts(jobs, 3, delay=1))
    merged = tap.pause(SEND_ALL, after=True)
    pause.resume()
    merged.reached()
    calls[0].result()
    client.close()
    assert [type(call.exception(PATIENCE)) for call in calls[1:]] == [coordd.OutcomeUnknown] * 2 + [coordd.ClientClosed]


@in_event_loop
async def test_a_blocked_event_loop_holds_up_no_queued_put(aclient, client, name, tap):
    pause = tap.pause(SEND)
    puts = asyncio.gather(*map(aclient.queue(name).put, range(5)))
    await async_until(lambda: queued(aclient) == 4)
    pause.resume()
    Job(asyncio.run, aclient.queue(name).put(5)).result()
    await puts
    assert drain(client.queue(name)) == list(range(6))


@pytest.mark.parametrize("burst, counts, granted", [(10, [1, 9], 4), (9, [1, 9, 2, 7, 3, 4], 3)])
def test_a_limiter_takes_the_queued_tokens_at_once_or_in_order(client, name, tap, burst, counts, granted):
    limiter = client.limiter(name, 0, burst)
    calls, pause = line_up(client, tap, TAKE, *(lambda n=n: limiter.acquire(tokens=n) for n in (1, 2, 3, 4)))
    pause.resume()
    assert all(results(calls[:granted]))
    until(lambda: len(tap.bodies(TAKE)) >= len(counts))
    assert_blocked(*calls[granted:])
    assert [body["count"] for body in tap.bodies(TAKE)] == counts
    assert not limiter.acquire(blocking=False)


def test_too_many_tokens_fail_only_their_own_call(client, name, tap):
    limiter = client.limiter(name, 0, 5)
    calls, pause = line_up(client, tap, TAKE, *(lambda n=n: limiter.acquire(tokens=n) for n in (1, 1, 6, 1, 2)))
    pause.resume()
    assert isinstance(calls.pop(2).exception(PATIENCE), coordd.Refused) and all(results(calls))
    assert not limiter.acquire(blocking=False)


def test_a_semaphore_tries_side_by_side_and_serves_its_callers_in_order(client, operator, name, tap):
    permits = client.semaphore(name, 6)
    calls, pause = line_up(client, tap, ACQUIRE, *[permits.acquire] * 9)
    pause.resume()
    results(calls[:6])
    operator.await_waiters("semaphore", name)
    assert_blocked(*calls[6:])
    assert ["try" in body for body in tap.bodies(ACQUIRE)] == [False, *[True] * (2 + 4), False]
    for call in calls[6:]:
        permits.release()
        call.result()
    assert len(operator.holders("semaphore", name)) == 6


def test_a_contended_semaphore_rarely_tries(client, operator, name, tap):
    permits = client.semaphore(name, 2)
    permits.acquire()
    calls, pause = line_up(client, tap, ACQUIRE, *[permits.acquire] * 17)
    pause.resume()
    for call in calls[1:]:
        operator.await_waiters("semaphore", name)
        permits.release()
        call.result()
    assert sum("try" in body for body in tap.bodies(ACQUIRE)) == 2 * 4  # after 0, 1, 3 and 7 waiting calls


@pytest.mark.parametrize("victims", [[1], [1, 2]])
@in_event_loop
async def test_the_permit_of_a_cancelled_caller_is_released(aclient, operator, name, tap, victims):
    first = tap.pause(ACQUIRE)
    tasks = [asyncio.create_task(aclient.semaphore(name, 3).acquire()) for _ in range(3)]
    await async_until(lambda: queued(aclient) == 2)
    merged = tap.pause(ACQUIRE, after=True)
    first.resume()
    await asyncio.to_thread(merged.reached)
    for victim in victims:
        tasks[victim].cancel()
        await asyncio.wait([tasks[victim]])
    merged.resume()
    await asyncio.wait(tasks)
    until(lambda: len(operator.holders("semaphore", name)) == 3 - len(victims))


def test_many_threads_lose_and_duplicate_nothing(client, name):
    jobs, limiter, permits, inside = client.queue(name), client.limiter(name, 0, 320), client.semaphore(name, 5), set()

    def run(thread):
        for step in range(20):
            jobs.put([thread, step])
            limiter.acquire()
            with permits as hold:
                assert hold.slot not in inside
                inside.add(hold.slot)
                inside.remove(hold.slot)

    results([Job(run, thread) for thread in range(16)])
    jobs.close()
    values = []
    jobs.work(lambda job: values.append(job.value))
    assert sorted(values, key=lambda value: value[0]) == [[thread, step] for thread in range(16) for step in range(20)]
    assert not limiter.acquire(blocking=False)
