"""What happens to a client that the program no longer refers to."""

import gc
import time

import pytest

import coordd
from scripted import begin
from support import BRIEF, until


@pytest.fixture(autouse=True)
def short_interval(monkeypatch):
    monkeypatch.setattr("coordd._core.lifetime._UNUSED_INTERVAL", 0.001)


def assert_stays_open(link):
    gc.collect()
    time.sleep(BRIEF)
    assert not link.sessions.closed.is_set


@pytest.mark.parametrize("kind", [coordd.Client, coordd.AsyncClient])
def test_a_client_closes_with_its_last_handle(coordd_endpoints, name, kind):
    event = kind(coordd_endpoints, cluster="").event(name)
    begin(event.set).result()
    link = event._runner.link()
    assert_stays_open(link)
    del event
    until(lambda: gc.collect() >= 0 and link.keeper.ended.is_set)
    assert not link.sessions._live and not link.nodes.current.pool.take(True)


def test_an_unreferenced_client_keeps_its_holds(coordd_endpoints, name):
    lock = coordd.Client(coordd_endpoints, cluster="", ttl=3600).lock(name)
    lock.acquire()
    link, session = lock._runner.link(), lock.hold._grant.session
    del lock
    assert_stays_open(link)
    link.sessions.drop(session)
    until(lambda: link.keeper.ended.is_set)
