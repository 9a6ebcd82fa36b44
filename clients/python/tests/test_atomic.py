"""Shared containers are copied atomically, even if a garbage collection lets another thread change them."""

import gc
import pathlib
import threading

import pytest

import coordd
from coordd._core.waiting import Flag, Job, Turns


@pytest.fixture(params=range(6))
def interleave(request):
    """Return a function that runs `change` in a collection, at one of the first allocations of `operation`."""
    def run(operation, change):
        def on_collection(*_):
            if pending and threading.get_ident() == thread:
                pending.pop()()

        pending, thread, threshold = [change], threading.get_ident(), gc.get_threshold()
        gc.disable()
        spare = [([], {}) for _ in range(200)]  # empties the free lists, whose objects start no collection
        try:
            gc.callbacks.append(on_collection)
            gc.set_threshold(gc.get_count()[0] + request.param)
            gc.enable()
            return operation()
        finally:
            gc.callbacks.remove(on_collection)
            gc.set_threshold(*threshold)
            spare.clear()
            on_collection()

    return run


def test_a_flag_calls_its_listeners_while_one_is_removed(interleave):
    flag, removed, kept = Flag(), Flag(), Flag()
    flag.listen(removed.set)
    flag.listen(kept.set)
    interleave(flag.set, lambda: flag.forget(removed.set))
    assert kept.is_set


def test_close_loses_all_sessions_while_one_ends(connect, name, interleave):
    client = connect()
    with pytest.raises(coordd.HoldLost), client.lock(f"{name}/1", interrupt=False) as ending:
        with client.lock(f"{name}/2", interrupt=False):
            sessions = client._runner.link().sessions
            interleave(lambda: sessions._lose_all(bool), lambda: sessions._live.pop(ending._grant.session, None))


def test_turns_survive_the_departure_of_all_waiters(interleave):
    turns = Turns(2)
    jobs = [Job(turns.run(Flag().wait)) for _ in range(3)]
    for job in jobs:
        job.step()
    first = turns._tickets[0]
    interleave(lambda: turns._leave(first), lambda: [job.close() for job in jobs])
    assert not turns._tickets


def test_the_client_does_not_call_copy_methods():
    sources = list(pathlib.Path(coordd.__file__).parent.rglob("*.py"))
    assert sources
    assert [path.name for path in sources if ".copy()" in path.read_text(encoding="utf-8")] == []
