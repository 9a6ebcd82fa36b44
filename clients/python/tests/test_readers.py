"""Readers in the local queue (rule K9)."""

import asyncio
import hashlib
import json

import pytest

import coordd
import coordd.testing
from support import BRIEF, Job, async_until, in_event_loop, results, until


@in_event_loop
async def test_readers_wait_together_but_do_not_overtake_a_writer(aclient, operator, name):
    order = []

    async def enter(shared):
        async with aclient.lock(name, shared=shared):
            order.append(shared)

    modes = [True] * 3 + [False, True]
    async with aclient.lock(name):
        tasks = [asyncio.ensure_future(enter(shared)) for shared in modes]
        await async_until(lambda: len(operator.waiters("lock", name)) == 3)
        assert not await asyncio.ensure_future(aclient.lock(name, shared=True).acquire(timeout=BRIEF))
        assert len(operator.waiters("lock", name)) == 3
    await asyncio.gather(*tasks)
    assert order == modes


def read(client, name):
    with client.lock(name, shared=True):
        pass


def test_only_32_readers_wait_in_the_cluster(client, operator, name):
    with client.lock(name):
        readers = [Job(read, client, name) for _ in range(40)]
        operator.await_waiters("lock", name, 32)
        assert not Job(lambda: client.lock(name).acquire(timeout=BRIEF)).result()
        assert len(operator.waiters("lock", name)) == 32
    results(readers)


@pytest.mark.parametrize("quota", [{"sessions": 6}, {"waits": 5}], ids=["sessions", "waits"])
def test_readers_give_way_when_a_quota_runs_out(tmp_path, monkeypatch, quota):
    (token := tmp_path / "token").write_text("app")
    (credentials := tmp_path / "credentials").touch(0o600)
    credentials.write_text(json.dumps({"principals": [{
        "name": "app", "tokens": [{"sha256": hashlib.sha256(b"app").hexdigest()}], "quota": quota,
        "rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]}]}))
    monkeypatch.setattr(coordd.testing, "_FLAGS", (*coordd.testing._FLAGS, f"--credentials-file={credentials}"))
    monkeypatch.setattr("coordd._core.lines._RETRY_WINDOW", 3600)
    with coordd.testing.node() as endpoints, coordd.Client(endpoints, cluster="", token_file=token) as client:
        link = client._runner.link()
        with client.lock("a"):
            readers = [Job(read, client, "a") for _ in range(5)]
            until(lambda: len(link.nodes.waiting) == 5)
            other = client.lock_all(["a", "b"])
            until(lambda: not Job(lambda: other.acquire(timeout=BRIEF)).result() and len(link.nodes.waiting) == 1)
        results(readers)


def test_a_call_is_not_retried_when_the_holds_quota_runs_out(client):
    extras = client._runner.link().extra_readers
    refusal = coordd.Refused("too many holds", reason="LIMIT", metadata={"resource": "holds"})
    assert extras.admit()
    assert not client._runner.run(lambda _: extras.make_room(refusal))
    assert not extras.admit()
