"""Slow, stale and rejected connections (rules K3 and K25), and ping (rule K26)."""

import json
import socket

import pytest

import coordd
from coordd._core import http, native, waiting
from coordd._core.pool import Pool
from coordd._core.settings import Endpoint
from scripted import FREE, answer, begin, connected, refuse
from support import BRIEF, until


def describe(client, node):
    """Make a call, and return the node's end of its connection."""
    call = begin(client.lock("a").locked)
    answer(connection := node.expect("objects:describe"), FREE)
    assert call.result() is False
    return connection


@pytest.mark.parametrize("head, reused", [
    ("HTTP/1.0 200 OK", False),
    ("HTTP/1.0 200 OK\r\nConnection: Keep-Alive", True),
    ("HTTP/1.1 200 OK\r\nConnection: Upgrade, Close", False),
    ("HTTP/1.1 200 OK\r\nConnection: close\r\nConnection: Upgrade", False),
    ("HTTP/1.1 200 OK\r\nConnection: Upgrade", True),
])
def test_a_connection_is_reused_only_if_the_response_allows_it(nodes, head, reused):
    with connected(nodes[:1]) as client:
        call, text = begin(client.lock("a").locked), json.dumps(FREE)
        first = nodes[0].expect("objects:describe")
        first.sendall(f"{head}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        call.result()
        assert (describe(client, nodes[0]) is first) == reused


def test_no_connection_is_reused_after_a_pause(nodes, monkeypatch):
    with connected(nodes[:1]) as client:
        before, wall = describe(client, nodes[0]), native.wall
        monkeypatch.setattr(native, "wall", lambda: wall() + 7200)
        assert describe(client, nodes[0]) is not before


def test_an_idle_connection_is_closed_when_it_expires(nodes, monkeypatch):
    monkeypatch.setattr("coordd._core.pool._TICK", 0.001)
    monkeypatch.setattr(http, "_MAX_IDLE_SECONDS", BRIEF)
    with connected(nodes[:1]) as client:
        until(lambda: not client._runner.link().nodes.current.pool._idle)


@pytest.mark.parametrize("count", [1, 3])
def test_timeouts_grow_until_a_slow_connection_succeeds(nodes, monkeypatch, count):
    """Each connection takes 5 s on a clock that only connection attempts advance."""
    now, timeouts, connect = [native.monotonic()], [], Pool.connect

    async def connect_slowly(pool, seconds):
        timeouts.append(round(seconds))
        now[0] += min(seconds, 5)
        if seconds < 5:
            raise waiting.Stopped
        return await connect(pool, seconds)

    monkeypatch.setattr("coordd._core.timeouts._SHORTEST", 3)
    monkeypatch.setattr("coordd._core.leaders._START_DELAY", 3600)
    monkeypatch.setattr("coordd._core.nodes.FIRST_PAUSE", 0)
    monkeypatch.setattr(http, "_MAX_IDLE_SECONDS", 0)
    monkeypatch.setattr(Pool, "connect", connect_slowly)
    with coordd.Client([node.address for node in nodes[:count]], cluster="") as client, monkeypatch.context() as patch:
        client._runner.link().nodes.discovered = True  # this clock cannot time parallel connections
        patch.setattr(native, "monotonic", lambda: now[0])
        for _ in range(2):
            describe(client, nodes[count - 1])
    assert timeouts == [3, 3, 6, 10]


def test_a_slow_address_gets_the_remaining_time_if_the_others_refuse():
    async def connect(address, seconds):
        if address == refusing:
            raise ConnectionRefusedError
        if seconds < 3000:
            raise waiting.Stopped
        return address

    slow, refusing = ((socket.AF_INET, ("127.0.0.1", port)) for port in (1, 2))
    pool = Pool(Endpoint("127.0.0.1", 1), None)
    pool._addresses, pool._connect = {slow: 0, refusing: 1}, connect
    assert waiting.Job(pool.connect(3600)).run() == slow


@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", "FORBIDDEN"])
def test_a_rejected_request_is_retried_only_with_new_credentials(nodes, tmp_path, reason):
    (token := tmp_path / "token").write_text("old")
    with connected(nodes[:1], token_file=token) as client:
        call, first = begin(client.lock("a").locked), nodes[0].expect("objects:describe")
        token.write_text("rotated")
        refuse(first, reason)
        refuse(second := nodes[0].expect("objects:describe"), reason)
        assert pytest.raises(coordd.Refused, call.result).value.reason == reason and second is not first


@pytest.mark.parametrize("kind", ["client", "aclient"])
def test_ping_needs_no_session(request, kind):
    client = request.getfixturevalue(kind)
    assert begin(lambda: client.ping(3600)).result() is None
    assert not client._runner.link().sessions._live


def test_ping_tries_each_node_once_and_reports_the_cause(nodes, monkeypatch):
    monkeypatch.setattr("coordd._core.leaders._START_DELAY", 3600)
    with connected(nodes) as client:
        ping = begin(lambda: client.ping(3600))
        for node in nodes:
            refuse(node.expect("sessions:renew"), "NO_LEADER", 503)
        pytest.raises(coordd.Unavailable, ping.result).match(f"{nodes[2].address}: NO_LEADER")
        pytest.raises(coordd.Unavailable, client.ping, BRIEF).match("no response within")


@pytest.mark.parametrize("direct", [True, False])
def test_an_election_closes_connections_only_if_the_endpoints_may_be_proxies(nodes, monkeypatch, direct):
    monkeypatch.setattr("coordd._core.leaders._START_DELAY", 3600)
    with connected(nodes[:2]) as client:
        call, leader = begin(client.lock("a").locked), nodes[0].address if direct else "behind-a-proxy:7600"
        answer(first := nodes[0].expect("objects:describe"), FREE, headers=f"Coord-Leader: {leader}\r\n")
        call.result()
        call = begin(client.lock("a").locked)
        for node in nodes[:2]:
            refuse(node.expect("objects:describe"), "NO_LEADER", 503)
        answer(retry := nodes[0].expect("objects:describe"), FREE)
        assert call.result() is False and (retry is first) == direct
