"""Clients follow a restored cluster, and their loops end in an unrelated one (rules K18 and K24)."""

import dataclasses
import json
from urllib.parse import urlsplit

import pytest

import coordd
from coordd._core import http
from coordd._core.nodes import Nodes
from support import BRIEF, Job, until
from test_policy import LOOPS

EMPTY = {"cluster_id": "", "ready": False}
UNRELATED = {"cluster_id": "new", "ready": True}
AWAITS_RESTORE = {"cluster_id": "new", "ready": False}


@pytest.fixture
def replace(monkeypatch):
    """Return a function that makes the endpoints respond with these statuses, and reject calls for other clusters.

    It returns the list of the nodes that are asked for their status. Other calls reach the real node.
    """
    exchange, statuses, asked = Nodes._exchange, [], []

    async def respond(nodes, node, request, cluster):
        status = statuses[nodes.all.index(node)] if statuses else None
        if not status or cluster and cluster == status["cluster_id"]:
            head, content = await exchange(nodes, node, request, "" if status else cluster)
            return dataclasses.replace(head, cluster=cluster or head.cluster), content
        if urlsplit(request.path).path == "status":
            asked.append(node)
            return http.Head(200, 0, True, status["cluster_id"], ""), json.dumps(status).encode()
        code, reason = (400, "WRONG_CLUSTER") if status["cluster_id"] else (503, "NO_LEADER")
        error = {"code": 9, "status": "X", "reason": reason, "message": reason}
        return http.Head(code, 0, True, "", ""), json.dumps({"error": error}).encode()

    monkeypatch.setattr(Nodes, "_exchange", respond)
    monkeypatch.setattr("coordd._core.watch._SILENCE_LIMIT", BRIEF)
    return lambda *new: statuses.__setitem__(slice(None), new) or asked


@pytest.fixture
def user(coordd_endpoints, replace):
    """Yield a client with two endpoints, which has reached its cluster."""
    endpoints = [coordd_endpoints, coordd_endpoints.replace("127.0.0.1", "localhost")]
    with coordd.Client(endpoints, cluster="", ttl=3600, outage_limit=BRIEF) as client:
        client._runner.link().poll = BRIEF
        client.ping(3600)
        yield client


@pytest.mark.parametrize("other", [EMPTY, AWAITS_RESTORE], ids=["empty", "not ready"])
def test_a_watch_follows_a_restore_beside_another_node(user, client, replace, name, other):
    changes = user.map(name).watch()
    next(changes)
    replace({"cluster_id": "restored", "restored_from": [user._runner.link().nodes.cluster], "ready": True}, other)
    until(lambda: not Job(user.map(name).set, "key", "new").exception())
    assert user._runner.link().nodes.cluster == "restored"
    assert next(change for change in changes if change.key).value == "new"


@pytest.mark.parametrize("loop", [*LOOPS, "flight"])
def test_an_established_loop_ends_in_an_unrelated_cluster(user, client, replace, name, loop):
    seen, nodes = [], user._runner.link().nodes
    if loop == "flight":
        replace(UNRELATED, UNRELATED)
        job = Job(user.flight(name).do, "key", print)
    else:
        client.election(name).campaign()
        job = Job(LOOPS[loop], user, name, seen)
        until(lambda: seen or any(request.parked for request in set(nodes.waiting)))
        replace(UNRELATED, UNRELATED)
    assert pytest.raises(coordd.Refused, job.result).value.reason == "WRONG_CLUSTER"


@pytest.mark.parametrize("other", [EMPTY, AWAITS_RESTORE], ids=["empty", "not ready"])
def test_a_loop_waits_while_its_cluster_may_return(user, client, replace, name, other, monkeypatch):
    monkeypatch.setattr("coordd._core.policy.LONGEST_PAUSE", BRIEF)
    seen = []
    job = Job(LOOPS["map"], user, name, seen)
    until(lambda: seen)
    asked = replace(UNRELATED, other)
    until(lambda: len(asked) > 10 or job.done())
    replace()
    client.map(name).set("key", "new")
    until(lambda: seen[-1].value == "new" or job.done() and job.result())
