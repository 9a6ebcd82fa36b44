"""A failure of background work is logged, and never leaves a block running without a lease."""

import pytest

import coordd
from coordd._core.waiting import sleep
from support import PATIENCE, Job, until, work


def fail(*_):
    raise ValueError("too many file descriptors in select()")


@pytest.mark.parametrize("part, method", [("keeper", "_sleep"), ("sessions", "_sweep")])
def test_holds_are_lost_when_nothing_renews_them(connect, operator, name, caplog, part, method):
    client = connect(ttl=3600)
    worker = Job(client.queue(name).work, print)
    operator.await_waiters("chan", name)
    with pytest.raises(coordd.HoldLost, match="can no longer renew"), client.lock(name) as hold:
        link = client._runner.link()
        setattr(getattr(link, part), method, fail)
        link.keeper.spawn(sleep(0))
        work(hold)
    assert type(worker.exception(PATIENCE)) is coordd.ClientClosed
    until(lambda: "too many file descriptors" in caplog.text)


def test_a_stop_event_that_fails_stops_its_loop(client, name, caplog):
    class Event:
        def is_set(self):
            return False

    def lead(leadership):
        event.is_set = fail
        work(leadership)

    with pytest.raises(ValueError):
        client.election(name).run(lead, stop=(event := Event()))
    until(lambda: "background task" in caplog.text)
