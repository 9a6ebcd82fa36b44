"""Libraries that interfere with the renewal thread or its clocks."""

import json
import socket

import freezegun
import pytest
import time_machine

from coordd._core import native
from support import PATIENCE, Job, renew_now


@pytest.mark.parametrize("travel", [freezegun.freeze_time, time_machine.travel])
@pytest.mark.parametrize("date", ["2000-01-01", "2200-01-01"])
def test_a_lock_survives_time_travel(client, name, travel, date):
    with client.lock(name) as hold:
        with travel(date):
            hold.check()
            renew_now(client)
        hold.check()


def test_the_wall_clock_is_real_while_another_thread_starts_and_stops_travelling():
    def travel():
        for _ in range(20_000):
            with time_machine.travel(0):
                pass

    yesterday, traveller = native.wall() - 86_400, Job(travel)
    while not traveller.done():
        assert native.wall() > yesterday
    traveller.result()


def test_a_jump_of_the_real_wall_clock_still_loses_the_lock(client, name, monkeypatch):
    lock, wall = client.lock(name), native._wall
    lock.acquire()
    monkeypatch.setattr(native, "_wall", lambda: wall() + 3600)
    assert lock.hold.lost


@pytest.mark.parametrize("patch, refused", [("eventlet.monkey_patch()", True), ("", False)])
def test_eventlet_is_refused_if_it_replaces_threads(start, patch, refused):
    program = start(f"""
        import eventlet
        {patch}
        with client.lock(name):
            print("working")
    """)
    output, errors = program.communicate(timeout=PATIENCE)
    assert ("RuntimeError: coordd cannot renew its leases under eventlet" in errors) == refused == (not output), errors


def test_the_renewal_thread_runs_at_a_breakpoint(start, tmp_path):
    stopped = tmp_path / "stopped"
    with socket.create_server(("127.0.0.1", 0)) as server:
        program = start(f"""
            import debugpy
            from coordd._core.waiting import sleep

            async def renew_when_stopped(link):
                while not os.path.exists({str(stopped)!r}):
                    await sleep(0.01)
                await link.sessions.renew(link.nodes.current)
                print("renewed")

            debugpy.connect({server.getsockname()})
            debugpy.wait_for_client()
            with client.lock(name):
                link = client._runner.link()
                link.keeper.spawn(renew_when_stopped(link))
                debugpy.breakpoint()
                print("resumed")
        """)
        debugger, _ = server.accept()

    def send(command, **arguments):
        body = json.dumps({"seq": 1, "type": "request", "command": command, "arguments": arguments})
        debugger.sendall(f"Content-Length: {len(body)}\r\n\r\n{body}".encode())

    with debugger:
        send("initialize", adapterID="test")
        send("attach", justMyCode=False)
        send("configurationDone")
        received = b""
        while b'"stopped"' not in received:
            assert (data := debugger.recv(65536))
            received += data
        stopped.touch()
        assert program.stdout.readline() == "renewed\n"
        send("continue", threadId="*")
        assert program.stdout.readline() == "resumed\n"
