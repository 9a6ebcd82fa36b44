"""Work that outlasts its lost hold ends the process, and nothing else does. test/clients has real partitions."""

import contextlib
import re

import pytest

import coordd
from coordd._core.nodes import Nodes
from coordd._core.waiting import sleep
from coordd._core.watchdog import watchdog
from support import PATIENCE, SOURCES, Job, assert_blocked, assert_ends_quietly, until

TTL = 1000  # so long that a stalled machine changes no deadline noticeably


def expire(hold, age):
    """Age the lease, as an outage or a suspension does."""
    hold._grant.session.renewed = renewed = type(hold._grant.session.renewed)()
    renewed.monotonic -= age
    assert hold.lost


@pytest.mark.parametrize("age, lock_delay, over, left", [
    (900, 0, False, 80), (900, 500, False, 570), (5000, 0, False, 80), (1200, 500, False, 270),
    (100, 0, False, 880), (100, 500, True, 80), (1200, 500, True, 270),
], ids=["outage", "lock delay", "suspension", "suspension within the delay", "revocation", "--now", "expired"])
def test_the_deadline(connect, name, age, lock_delay, over, left):
    (lock := connect(ttl=TTL).lock(name, lock_delay=lock_delay)).acquire()
    grant = lock.hold._grant
    grant.session.renewed.monotonic -= age
    grant.session.lose("the test wants it", over=over)
    assert left - PATIENCE / 4 < grant.time_left() <= left


@pytest.mark.parametrize("ttl, margin", [(0.5, 0.025), (2, 0.1), (5, 0.1), (10, 0.2), (60, 1.2)])
def test_the_margin(client, name, monkeypatch, ttl, margin):
    with client.lock(name) as hold, monkeypatch.context() as patch:
        patch.setattr(hold._grant.session, "ttl", ttl)
        assert hold._grant._margin() == pytest.approx(margin)


IGNORE = """
    import logging
    from coordd._core.grant import Grant
    logging.disable()
    Grant.time_left = lambda _: 0

    def ignore(hold):
        hold._grant.session.lose("the test wants it")
        time.sleep({seconds})
        print("survived")
        os._exit(0)

"""

EXITS = {
    "block": "with client.lock(name) as hold: ignore(hold)",
    "acquire": "(lock := client.lock(name)).acquire(); ignore(lock.hold)",
    "permit": "with client.semaphore(name) as hold: ignore(hold)",
    "campaign": "ignore(client.election(name).campaign())",
    "leader": "asyncio.run(aclient.election(name).run(ignore))",
    "once": "client.once(name).do(ignore)",
    "condition": "with (cond := client.condition(name)) as hold: cond.wait(0); ignore(hold)",
    "block at a prompt": "sys.ps1 = '>>> '; client.once(name).do(ignore)",
    "after close": "with client.lock(name) as hold: client.close(); ignore(hold)",
    "after shutdown": "hold = client.election(name).campaign(); client.shutdown(0); time.sleep(3); ignore(hold)",
    "no more threads": "with client.lock(name) as hold: coordd._core.watchdog._start = lambda _: False; ignore(hold)",
}

SURVIVES = {
    "fenced": "with client.lock(name, interrupt=False) as hold: ignore(hold)",
    "job": "client.queue(name).put(1); client.queue(name).work(ignore)",
    "delivery": "client.queue(name).put(1); ignore(client.queue(name).get())",
    "flight": "client.flight(name).do('key', ignore)",
    "prompt": "sys.ps1 = '>>> '; (lock := client.lock(name)).acquire(); ignore(lock.hold)",
    "released": "(hold := client.election(name).campaign()).release(); ignore(hold)",
    "closed": "hold = client.election(name).campaign(); client.close(); ignore(hold)",
}


@pytest.mark.parametrize("program", EXITS.values(), ids=EXITS)
def test_work_that_ignores_its_loss_exits_with_one_line(start, name, program):
    process = start(IGNORE.format(seconds=PATIENCE) + f"    {program}")
    output, errors = process.communicate(timeout=2 * PATIENCE)
    assert (process.returncode, output) == (79, "")
    assert re.fullmatch(rf"coordd: exiting with status 79: \w+ {name} was lost because the test wants it, "
                        r".*hold\.check\(\).*interrupt=False.*\n", errors)


@pytest.mark.parametrize("program", SURVIVES.values(), ids=SURVIVES)
def test_other_work_survives(start, program):
    process = start(IGNORE.format(seconds=0.5) + f"    {program}")
    assert (process.communicate(timeout=PATIENCE), process.returncode) == (("survived\n", ""), 0)


def test_the_exit_is_logged_and_does_not_wait_for_a_blocked_handler(start):
    process = start(IGNORE.format(seconds=PATIENCE) + """
    class Handler(logging.Handler):
        def emit(self, record):
            if record.levelname == "CRITICAL":
                print(record.coordd["event"])
                time.sleep(3600)

    Grant._margin = lambda _: 10
    logging.disable(logging.NOTSET)
    logging.getLogger("coordd").addHandler(Handler())
    client.once(name).do(ignore)
    """)
    assert (process.communicate(timeout=PATIENCE)[0], process.returncode) == ("exit\n", 79)


@pytest.mark.parametrize("errors", ["full", "closed"])
def test_the_exit_does_not_need_standard_error(start, errors):
    process = start(IGNORE.format(seconds=2 * PATIENCE) + f"""
    Grant._margin = lambda _: 0.1
    with client.lock(name) as hold:
        if {errors == "full"}:
            os.set_blocking(2, False)
            while sys.stderr.buffer.write(b"x"):
                pass
            os.set_blocking(2, True)
        else:
            os.close(2)
        ignore(hold)
    """)
    assert process.wait(PATIENCE) == 79


def test_an_overrun_of_fenced_work_is_logged(client, name, caplog):
    with pytest.raises(coordd.HoldLost), client.lock(name, interrupt=False) as hold:
        expire(hold, 3600)
        until(lambda: f"lock {name} was lost and may have another holder" in caplog.text)


@pytest.mark.parametrize("end", ["release", "close"])
def test_the_end_of_a_lost_hold_ends_the_watch(connect, name, end):
    client = connect(ttl=TTL)
    (lock := client.lock(name)).acquire()
    expire(hold := lock.hold, TTL)
    assert hold._grant in watchdog._alarming and watchdog.alarm.is_set
    with contextlib.suppress(coordd.HoldLost):
        lock.release() if end == "release" else client.close()
    assert hold._grant not in watchdog._watched and hold._grant not in watchdog._alarming


def test_a_block_that_continues_after_a_failed_wait_is_watched(client, name, monkeypatch, _coordd_overruns):
    async def fail(calls, _name, _lock, held, _deadline):
        held.abandon()
        raise coordd.Unavailable

    monkeypatch.setattr("coordd._core.operations.await_signal", fail)
    with pytest.raises(coordd.HoldLost), (condition := client.condition(name)):
        with pytest.raises(coordd.Unavailable):
            condition.wait()
        assert "waiting on its condition failed" in until(lambda: _coordd_overruns)[0]


@pytest.mark.parametrize("outer, inner", [("__enter__", "release"), ("__enter__", "ack"), ("acquire", "release")])
def test_a_silent_node_does_not_delay_the_release_of_a_lost_outer_hold(start, name, outer, inner):
    assert_ends_quietly(start(f"""
        import contextlib, logging
        from coordd._core import calls, waiting
        logging.disable()
        calls.RELEASE_WAIT = 3600
        client.queue(name).put("mail")
        (lock := client.lock(name)).{outer}()
        job = client.queue(name).get()

        async def send(request):
            lock.hold._grant.session.renewed.monotonic -= 3600
            assert lock.hold.lost
            await waiting.sleep(3600)

        client._runner.link().nodes.send = send
        with contextlib.suppress(coordd.HoldLost):
            job.{inner}()
        os._exit(0)
    """))


def test_a_silent_node_does_not_delay_the_worker_of_a_lost_leader(client, name, monkeypatch):
    async def stall(nodes, request):
        if request.path == "channels:acknowledge":
            leadership._grant.session.lose("the test wants it")
            await sleep(3600)
        return await send(nodes, request)

    send = Nodes.send
    monkeypatch.setattr(Nodes, "send", stall)
    client.queue(name).put("mail")
    with pytest.raises(coordd.HoldLost), client.election(name).campaign() as leadership:
        client.queue(name).work(lambda _: None)


@pytest.mark.parametrize("call, error", [
    (lambda client: client.map("a").get("key"), coordd.Unavailable),
    (lambda client: client.queue("a").put("mail"), coordd.OutcomeUnknown),
    (lambda client: client.lock("a").acquire(), coordd.Unavailable),
], ids=["read", "change", "acquisition"])
def test_calls_outside_of_a_block_fail_before_the_deadline(connect, name, monkeypatch, call, error):
    async def stall(_, request):
        request.in_doubt = True
        stalled.append(request)
        await sleep(3600)

    client, stalled, left = connect(ttl=TTL), [], [1000]
    (lock := client.lock(name)).acquire()
    client.event(name).set()  # leaves an idle session
    monkeypatch.setattr(lock.hold._grant, "time_left", lambda: left[0])
    monkeypatch.setattr(lock.hold._grant, "_least_time", lambda: 1999)
    monkeypatch.setattr("coordd._core.grant.sleep", lambda _: sleep(0.005))
    with monkeypatch.context() as patch:
        patch.setattr(Nodes, "send", stall)
        job = Job(call, client)
        until(lambda: stalled)
        expire(lock.hold, TTL)
        assert_blocked(job)
        left[0] = 999
        with pytest.raises(error, match="deadline of a lost hold"):
            job.result()
    with pytest.raises(coordd.HoldLost):
        lock.release()
    until(lambda: not client._runner.link().overdue.is_set)
    assert client.event(name).is_set()


def test_a_revoked_hold_does_not_hurry_other_releases(connect, name):
    (lock := connect(ttl=TTL).lock(name)).acquire()
    lock.hold._grant.session.lose("its session was revoked")
    assert lock.hold._grant in watchdog._watched and lock.hold._grant not in watchdog._alarming


def test_the_client_neither_traces_nor_reads_bytecode():
    forbidden = re.compile(r"settrace|setprofile|f_trace|sys\.monitoring|SetAsyncExc|co_code|import dis\b|opcode")
    assert not [path for path in SOURCES.rglob("*.py") if forbidden.search(path.read_text())]
