"""The first node of a client (rule K28), and silent nodes under short timeouts (rule K3)."""

import pytest

import coordd
from scripted import FREE, answer, begin, connected, refuse
from support import BRIEF, vectors

FOLLOWER = {"cluster_id": "c1", "leader_id": "x"}


@pytest.fixture
def new_client(nodes, monkeypatch):
    """Yield a client that waits for all status responses."""
    for constant in "discovery._GRACE", "discovery._LEADERLESS_GRACE", "leaders._START_DELAY", "nodes._SKIP":
        monkeypatch.setattr(f"coordd._core.{constant}", 3600)
    for node in nodes[:2]:
        node.serves_status = True
    with coordd.Client([node.address for node in nodes], cluster="") as client:
        yield client


def report(node, status):
    cluster = "/".join(filter(None, [status["cluster_id"], status.get("engine_cluster_id")]))
    answer(connection := node.expect("status"), status, headers=f"Coord-Cluster: {cluster}\r\n")
    return connection


@pytest.mark.parametrize("case", vectors("statuses"), ids=lambda case: case["name"])
def test_a_new_client_compares_its_endpoints(nodes, new_client, case):
    call = begin(new_client.lock("a").locked)
    connections = list(map(report, nodes, case["statuses"]))
    if "error" in case:
        pytest.raises(coordd.Unavailable, call.result).match(case["error"])
        call = begin(new_client.lock("a").locked)  # succeeds once the operator has fixed the cluster
        connections = [report(node, FOLLOWER) for node in nodes[:2]]
    chosen = case.get("chosen", 0)
    assert nodes[chosen].expect("objects:describe") is connections[chosen]
    answer(connections[chosen], FREE)
    assert call.result() is False


def test_a_survey_keeps_only_the_connection_to_the_chosen_node(nodes, new_client):
    call = begin(new_client.lock("a").locked)
    report(nodes[0], FOLLOWER)
    report(nodes[1], {**FOLLOWER, "leading": True})
    answer(nodes[1].expect("objects:describe"), FREE)
    call.result()
    assert [node.pool.is_connected() for node in new_client._runner.link().nodes.all[:2]] == [False, True]


def test_a_survey_outlasts_its_caller_and_guides_failover(nodes, new_client):
    pytest.raises(coordd.Unavailable, new_client.ping, BRIEF)
    call = begin(new_client.lock("a").locked)
    report(nodes[0], FOLLOWER)
    report(nodes[1], {**FOLLOWER, "leading": True})
    refuse(nodes[1].expect("objects:describe"), "NO_LEADER", 503)
    answer(nodes[0].expect("objects:describe"), FREE)
    assert call.result() is False


def test_short_timeouts_leave_a_node_only_if_it_stays_silent(nodes, monkeypatch):
    monkeypatch.setattr("coordd._core.leaders._START_DELAY", 3600)
    monotonic = coordd._core.native.monotonic
    with connected(nodes) as client:
        for skipped, current in (0, nodes[0]), (0, nodes[0]), (3600, nodes[1]):
            monkeypatch.setattr("coordd._core.native.monotonic", lambda skipped=skipped: monotonic() + skipped)
            pytest.raises(coordd.Unavailable, client.ping, BRIEF)
            assert client._runner.link().nodes.current.address == current.address
