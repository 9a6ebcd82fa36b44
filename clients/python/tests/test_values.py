"""Onces and maps."""

import asyncio
import itertools

import pytest

import coordd
from coordd._core import watch
from coordd._core.calls import Call
from coordd._core.messages import encode
from coordd._core.waiting import Deadline
from support import BRIEF, Job, in_event_loop, lose, results, until, work


def test_one_caller_runs_the_function_and_all_get_its_value(connect, name):
    runs = []
    jobs = [Job(connect().once(name).do, lambda hold: runs.append(hold.token) or ("schema", 7)) for _ in range(4)]
    assert results(jobs) == [["schema", 7]] * 4 and len(runs) == 1 and connect().once(name).done()


def test_a_once_stores_only_a_success(client, name):
    once = client.once(name)
    for function, error in [(lambda _: 1 / 0, ZeroDivisionError), (lambda _: (row for row in ()), TypeError),
                            (lambda hold: lose(hold) or work(hold), coordd.HoldLost),
                            (lambda _: once.do(print, timeout=BRIEF), coordd.NotAcquired)]:
        with pytest.raises(error):
            once.do(function)
    assert once.do(lambda _: None) is None and once.do(lambda _: "again") is None


@pytest.mark.parametrize("value, kind", [(object(), TypeError), ({1: 2}, TypeError), ("x" * 65_535, ValueError)],
                         ids=["type", "key", "size"])
@in_event_loop
async def test_a_once_whose_value_is_refused_never_runs_again(client, aclient, name, value, kind):
    for once in client.once(f"{name}/threads"), aclient.once(f"{name}/asyncio"):
        with pytest.raises(kind, match="is done and will not run again"):
            await once.do(lambda _: value)
        assert client.once(once.name).do(lambda _: "again") is None


def test_a_once_whose_value_the_cluster_refuses_never_runs_again(client, name, monkeypatch):
    monkeypatch.setattr("coordd._core.codec._MAX_SIZE", 1 << 20)
    with pytest.raises(coordd.Refused, match="is done and will not run again"):
        client.once(name).do(lambda _: "x" * 70_000)
    assert client.once(name).do(lambda _: "again") is None


def test_no_call_stores_integer_keys(client, name):
    entries, counts = client.map(name), {42: 1}
    entries.set("k", {})
    for call in (lambda: entries.set("k", counts), lambda: entries.setdefault("new", counts),
                 lambda: entries.compare_and_swap("k", {}, counts), lambda: client.queue(name).put(counts),
                 lambda: client.queue(name).send_all([counts]), lambda: client.flight(name).do("k", lambda _: counts)):
        with pytest.raises(TypeError, match="key 42"):
            call()
    assert entries.copy() == {"k": {}} and client.queue(name).empty()


@pytest.mark.parametrize("data", [b"1e400", b"\xff"])
def test_a_value_that_cannot_be_read_is_not_lost(client, name, data):
    entries, jobs = client.map(name), client.queue(name)
    entries._update("STORE", key="", value=encode(data))
    assert pytest.raises(ValueError, entries.pop, "").value.doc.encode(errors="surrogateescape") == data
    client._runner.run(lambda calls: jobs._channel.send(calls, [encode(data)], 0, Deadline(None)))
    with pytest.raises(ValueError), jobs.get() as job:
        print(job.value)
    with jobs.get() as job:
        assert job.attempt == 2


@in_event_loop
async def test_the_value_of_a_once_can_expire(aclient, client, name):
    once = aclient.once(name, keep=BRIEF)
    assert await once.do(lambda _: asyncio.sleep(0, "old")) == "old"
    until(lambda: not client.once(name).done())
    assert await once.do(lambda _: "new") == "new"


def test_a_map_is_like_a_dict(client, name):
    entries = client.map(name)
    assert (entries.copy(), entries.get("a", 5), entries.pop("a", 6)) == ({}, 5, 6)
    entries.set("ü?>>&", None)
    assert [entries.setdefault("", value) for value in (0, 1)] == [0, 0]
    assert entries.copy() == {"": 0, "ü?>>&": None} and entries.get("ü?>>&", 5) is None
    assert entries.pop("") == 0
    for key, error in ("", KeyError), (7, TypeError), ("k" * 1025, ValueError):
        with pytest.raises(error):
            entries.pop(key)
    entries.clear()
    assert entries.copy() == {}


def test_a_map_compares_values_and_not_their_bytes(client, name):
    entries = client.map(name)
    entries.set("k", {"a": 1, "b": 2.0})
    assert not entries.compare_and_swap("k", {"a": 1}, 0) and not entries.compare_and_delete("other", None)
    assert entries.compare_and_swap("k", {"b": 2, "a": 1}, 0)
    assert sum(results([Job(entries.compare_and_swap, "k", 0, 1) for _ in range(8)])) == 1
    assert entries.compare_and_delete("k", 1) and entries.copy() == {}


def take(changes, count):
    return [(change.type, change.key, change.value) for change in itertools.islice(changes, count)]


def test_a_watch_yields_the_entries_and_then_each_change(client, name):
    entries = client.map(name)
    entries.set("a", 1)
    changes = entries.watch()
    assert take(changes, 2) == [("stored", "a", 1), ("synced", "", None)]
    entries.set("b", 2)
    entries.pop("a")
    entries.clear()
    entries.set("c", 3)
    assert take(changes, 4) == [("stored", "b", 2), ("deleted", "a", 1), ("deleted", "b", 2), ("stored", "c", 3)]
    client._runner.run(lambda calls: calls.change(Call("", "objects:delete", {"kind": "KIND_MAP", "name": name})))
    assert take(changes, 2) == [("deleted", "c", 3), ("synced", "", None)]


def test_a_watch_misses_nothing_when_it_connects_again(client, name, monkeypatch, caplog):
    monkeypatch.setattr(watch, "_SILENCE_LIMIT", 0.001)
    entries = client.map(name)
    changes = entries.watch()
    next(changes)
    seen = Job(take, changes, 30)
    until(lambda: "no response in time" in caplog.text)
    for number in range(30):
        entries.set("n", number)
    assert seen.result() == [("stored", "n", number) for number in range(30)]


@in_event_loop
async def test_a_task_watches_until_it_is_cancelled(aclient, name):
    changes = aclient.map(name).watch()
    assert (await anext(changes)).type == "synced"
    await aclient.map(name).set("a", 1)
    assert (await anext(changes)).value == 1
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(anext(changes), BRIEF)
