"""Which errors end workers, leader loops and watches (rule K24)."""

import asyncio
import contextlib
import hashlib
import json

import pytest

import coordd
import coordd.testing
from coordd._core import policy
from coordd._core.nodes import Nodes
from scripted import answer, begin, connected, refuse
from support import Job, until, vectors

LOOPS = {
    "work": lambda client, name, seen: client.queue(name).work(lambda job: seen.append(job.value)),
    "iterate": lambda client, name, seen: follow(client.queue(f"{name}/0"), seen),
    "run": lambda client, name, seen: client.election(name).run(lambda _: seen.append("new")),
    "leader": lambda client, name, seen: follow(client.election(f"{name}/0").observe(), seen),
    "owners": lambda client, name, seen: follow(client.shards(name, 1).observe(), seen),
    "map": lambda client, name, seen: follow(client.map(name).watch(), seen),
}


def follow(events, seen):
    async def in_task():
        async for event in events:
            seen.append(event)

    return asyncio.run(in_task()) if hasattr(events, "__aiter__") else [seen.append(event) for event in events]


@pytest.fixture(autouse=True)
def short_backoff(monkeypatch):
    monkeypatch.setattr(policy, "LONGEST_PAUSE", policy.FIRST_PAUSE)


def test_the_policy_matches_the_vectors():
    for row in vectors("policy")["errors"]:
        actions = [policy.action_for(row["error"], established).value for established in (False, True)]
        assert actions == [row["startup"], row["established"]], row


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", "FORBIDDEN"])
def test_a_loop_fails_fast_at_startup(client, name, monkeypatch, loop, reason):
    send = Nodes.send

    async def allow_only_sessions(nodes, request):
        if request.path.startswith("sessions:"):
            return await send(nodes, request)
        raise coordd.Refused("no", reason=reason)

    monkeypatch.setattr(Nodes, "send", allow_only_sessions)
    assert pytest.raises(coordd.Refused, LOOPS[loop], client, name, []).value.reason == reason


@pytest.mark.parametrize("loop", LOOPS)
def test_a_loop_does_not_start_in_another_cluster(coordd_endpoints, name, loop):
    with coordd.Client(coordd_endpoints, cluster="0123456789abcdef", outage_limit=0.001) as client:
        pytest.raises(coordd.Unavailable, LOOPS[loop], client, name, [])


@pytest.mark.parametrize("reason", ["SESSION_OVER", "NOT_YOURS", "CALL_OVER"])
def test_a_worker_replaces_an_unusable_session(nodes, monkeypatch, reason):
    async def skip_close(*_):
        pass

    monkeypatch.setattr("coordd._core.sessions.Sessions._send_close", skip_close)
    with connected(nodes[:1], ttl=3600) as client:
        worker = Job(client.queue("a").work, print)
        for refusal in reason, "CLOSED":
            answer(nodes[0].expect("sessions:open"), {"lease": {}})
            refuse(nodes[0].expect("channels:receive"), refusal)
        assert worker.result() is None


def test_a_watch_starts_over_if_its_revision_is_rejected(nodes):
    with connected(nodes[:1]) as client:
        watch = Job(LOOPS["leader"], client, "a", [])
        line = json.dumps({"result": {"revision": "5", "present": {"holders": []}}}) + "\n"
        stream = nodes[0].expect("objects:watch")
        stream.sendall(f"HTTP/1.1 200 X\r\nContent-Length: {len(line)}\r\n\r\n{line}".encode())
        for _ in "with the revision", "without it":
            refuse(nodes[0].expect("objects:watch"), "INVALID")
        assert pytest.raises(coordd.Refused, watch.result).value.reason == "INVALID"


def replace(path, text):
    (new := path.with_suffix(".new")).write_text(text)
    new.chmod(0o600)
    new.replace(path)


def write_credentials(directory, token, verbs):
    replace(directory / "credentials", json.dumps({"principals": [
        {"name": name, "tokens": [{"sha256": hashlib.sha256(secret.encode()).hexdigest()}],
         "rules": [{"kind": "*", "name": "*", "verbs": [verb]} for verb in allowed]}
        for name, secret, allowed in [("app", token, verbs), ("admin", "admin", ["admin"])]]}))


@pytest.fixture
def login(tmp_path, monkeypatch):
    """Start a node with access control. Yield a function that returns a client for the principal "app" or "admin"."""
    def login(principal, kind=coordd.Client):
        replace(tmp_path / principal, principal)
        client = kind(endpoints, cluster="", ttl=3600, token_file=tmp_path / principal)
        client._runner.link().poll = 1
        stack.callback(lambda: begin(client.close).result())
        return client

    write_credentials(tmp_path, "app", ["admin"])
    flags = (*coordd.testing._FLAGS, f"--credentials-file={tmp_path}/credentials")
    monkeypatch.setattr(coordd.testing, "_FLAGS", flags)
    with coordd.testing.node() as endpoints, contextlib.ExitStack() as stack:
        yield login


@pytest.mark.parametrize("kind, token, verbs", [(coordd.Client, "rotated", ["admin"]), (coordd.AsyncClient, "app", [])],
                         ids=["a token is removed before its successor is deployed", "permissions are removed"])
def test_established_loops_survive_a_loss_of_access(login, tmp_path, caplog, monkeypatch, kind, token, verbs):
    monkeypatch.setattr("coordd._core.watch._SILENCE_LIMIT", 0.5)  # the node checks an idle watch only every 5 s
    monkeypatch.setattr("coordd._core.events._THROTTLE_INTERVAL", 3600)
    admin, app = login("admin"), login("app", kind)
    leadership = admin.election("a").campaign()
    runs = [(loop, []) for loop in [*LOOPS, "run"]]  # the second candidate waits in the local queue
    jobs = [begin(lambda loop=loop, seen=seen: LOOPS[loop](app, "a", seen)) for loop, seen in runs]
    until(lambda: sum(request.parked for request in set(app._runner.link().nodes.waiting)) == 3)
    until(lambda: sum(bool(seen) for _, seen in runs) == 3)

    write_credentials(tmp_path, token, verbs)
    until(lambda: caplog.text.count("retrying after an error") >= len(jobs) or any(job.done() for job in jobs))
    assert [job.result() for job in jobs if job.done()] == []
    if token != "app":
        assert pytest.raises(coordd.Refused, app.ping, 3600).value.reason == "UNAUTHENTICATED"
    replace(tmp_path / "app", token)
    begin(lambda: app.ping(3600)).result()
    write_credentials(tmp_path, token, ["admin"])

    leadership.resign()
    admin.queue("a").put("new")
    admin.queue("a/0").put("new")
    admin.election("a/0").campaign("new")
    admin.map("a").set("key", "new")
    until(lambda: all("'new'" in repr([getattr(event, "value", event) for event in seen]) for _, seen in runs))
    assert caplog.text.count("retrying after an error") == len(jobs)
