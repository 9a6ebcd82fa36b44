"""What the client does with scripted nodes: answers that arrive in pieces, and a leader that vanishes (rule K19)."""

import json
import queue

import pytest

import coordd
from scripted import FREE, answer, begin, connected
from support import PATIENCE, Job


@pytest.mark.parametrize("kind", [coordd.Client, coordd.AsyncClient])
@pytest.mark.parametrize("known", [True, False], ids=["an endpoint", "no endpoint"])
def test_a_call_leaves_a_silent_leader_for_its_successor(nodes, kind, known):
    old, follower, new = nodes
    with connected(nodes, kind) as client:
        answer(follower.expect("leader?after_term=0"), {"term": "6", "leader_address": new.address})
        poll, call = follower.expect("leader?after_term=6"), begin(client.lock("a").locked)
        old.expect("objects:describe")  # the first term moves nothing
        answer(poll, {"term": "7", "leader_address": new.address if known else "", "leading": not known})
        answer((new if known else follower).expect("objects:describe"), FREE)
        assert call.result() is False
        (follower if known else new).expect("leader?after_term=7")
        assert not client._runner.link().nodes.faults()


def test_a_call_stays_at_a_new_leader_that_had_forwarded_it(nodes):
    new, follower, _ = nodes
    with connected(nodes) as client:
        call = begin(client.lock("a").locked)
        forwarded = new.expect("objects:describe")
        answer(follower.expect("leader?after_term=0"), {"term": "6"})
        answer(follower.expect("leader?after_term=6"), {"term": "7", "leader_address": new.address})
        follower.expect("leader?after_term=7")
        answer(forwarded, "no leader", 503)
        answer(new.expect("objects:describe"), FREE)
        assert call.result() is False


def test_the_client_does_not_move_to_a_new_leader_that_has_failed_it(nodes):
    new, follower, _ = nodes
    with connected(nodes) as client:
        answer(follower.expect("leader?after_term=0"), {"term": "6"})
        poll, call = follower.expect("leader?after_term=6"), begin(client.lock("a").locked)
        answer(new.expect("objects:describe"), "bad gateway", 502)
        repeated = follower.expect("objects:describe")
        answer(poll, {"term": "7", "leader_address": new.address})
        follower.expect("leader?after_term=7")
        answer(repeated, FREE)
        assert call.result() is False


def test_a_watch_leaves_a_silent_leader_although_a_poll_of_a_follower_fails(nodes):
    old, new, follower = nodes
    with connected(nodes) as client:
        answer(new.expect("leader?after_term=0"), "no such path", 404)
        answer(follower.expect("leader?after_term=0"), {"term": "6"})
        seen = queue.Queue()
        Job(lambda: [seen.put(leader) for leader in client.election("a").observe()])
        line = json.dumps({"result": {"revision": "5", "present": {"holders": []}}})
        old.expect("objects:watch").sendall(f"HTTP/1.1 200 OK\r\n\r\n{line}\n".encode())
        assert seen.get(timeout=PATIENCE) is None
        answer(follower.expect("leader?after_term=6"), {"term": "7", "leader_address": new.address})
        new.expect("objects:watch?kind=election&name=a&after=5")
        assert not client._runner.link().nodes.faults()


@pytest.mark.parametrize("size", [1, 1 << 16])
@pytest.mark.parametrize("form", [
    "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: {0}\r\n\r\n{1}",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{0:x}\r\n{1}\r\n0\r\n\r\n",
], ids=["interim", "chunked"])
def test_an_answer_may_arrive_in_pieces_and_leaves_its_connection_usable(nodes, monkeypatch, size, form):
    monkeypatch.setattr("coordd._core.http._READ_SIZE", size)
    text, connections = json.dumps(FREE), set()
    with connected(nodes[:1]) as client:
        for _ in range(2):
            call = begin(client.lock("a").locked)
            connections.add(connection := nodes[0].expect("objects:describe"))
            connection.sendall(form.format(len(text), text).encode())
            assert call.result() is False
    assert len(connections) == 1
