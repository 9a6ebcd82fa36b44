"""Routing to the owners of shards (rules K22 and K23)."""

import asyncio
import contextlib

import pytest

import coordd
from coordd._core import arguments
from coordd._core.shards import OwnersWatch, ShardSet
from coordd._core.watch import Watch
from support import BRIEF, in_event_loop, until, vectors


def own(client, name, shard, value, n=3, **options):
    """Take a shard as a worker does."""
    target = arguments.candidate(f"{name}/{shard}", value, {"note": f"one of {n} shards", **options})
    return coordd.Leadership(client._runner, client._runner.run(lambda calls: target.require(calls, None)), False)


def values(owners):
    return [owner and owner.value for owner in owners]


def test_the_keys_and_names_of_the_vectors(client):
    for vector in vectors("shards")["keys"]:
        assert client.shards("any", vector["n"]).of(vector["key"]) == vector["shard"]
    for vector in vectors("shards")["names"]:
        assert ShardSet(vector["set"], 1).number(vector["election"]) == vector["shard"]


def test_wrong_arguments_are_refused(client):
    for name, n in ("", 1), ("n" * 254, 11), ("n", 0), ("n", 1025):
        pytest.raises(ValueError, client.shards, name, n)
    shards = client.shards("n" * 254, 10)
    for shard, error in (-1, ValueError), (10, ValueError), (1.0, TypeError), ("1", TypeError):
        pytest.raises(error, shards.owner, shard)
    pytest.raises(TypeError, shards.of, 42)
    assert shards.owner(9) is None


def test_an_observer_gets_all_owners_and_then_each_change(client, name, monkeypatch):
    monkeypatch.setattr("coordd._core.shards._PAGE_SIZE", 1)
    client.semaphore(name, 3).acquire()
    first, *_ = [own(client, name, shard, "a") for shard in (0, "01", 2, 3)]
    shards = client.shards(name, 3)
    with contextlib.closing(shards.observe()) as observed:
        assert values(owners := next(observed)) == values(map(shards.owner, range(3))) == ["a", None, "a"]
        assert owners[0].token == first.token
        owners.clear()
        for shard in "00", "0/2", 4, 1:
            own(client, name, shard, "b")
        assert values(next(observed)) == ["a", "b", "a"]
        first.proclaim("c")
        assert values(next(observed)) == ["c", "b", "a"]
        first.resign()
        assert values(next(observed)) == [None, "b", "a"]


def test_a_shard_in_its_lock_delay_has_no_owner(client, connect, operator, name):
    shards = client.shards(name, 3)
    with contextlib.closing(shards.observe()) as observed:
        next(observed)
        own(connect(ttl=2), name, 0, "a", lock_delay="30s")._grant.session.renewing = False
        until(lambda: operator.holders("election", f"{name}/0")[0].get("delayed") not in (None, "0s"))
        own(client, name, 1, "b")
        assert values(next(owners for owners in observed if owners[1])) == [None, "b", None]
    assert next(shards.observe())[0] is shards.owner(0) is None


def test_another_number_of_shards_is_a_mismatch(client, name):
    shards = client.shards(name, 2)
    observed = shards.observe()
    assert next(observed) == [None, None]
    client.semaphore(name, 3).acquire()
    own(client, name, 2, "a")
    pytest.raises(coordd.Refused, next, observed).match("requested 2 shards, but the set has 3")
    own(client, name, 0, "a")
    for call in (shards.owner, 0), (shards.owner, 1), (next, shards.observe()):
        assert pytest.raises(coordd.Refused, *call).value.reason == "MISMATCH"


@pytest.mark.parametrize("gap", [{"skipped": "1"}, coordd.Refused("restored", reason="SESSION_OVER")])
def test_an_observer_passes_old_changes_and_gaps(client, name, monkeypatch, gap):
    owner = own(client, name, 0, "a")
    old = {"type": "CHANGE_TYPE_ENDED", "name": f"{name}/0", "token": owner.token - 1}
    responses = [{"revision": "1"}, {"changes": [old]}, gap, {"revision": "1"}, {"revision": "1"}]
    outages, list_owners = [], OwnersWatch._list

    async def read(watch, _):
        if isinstance(response := responses.pop(0), Exception):
            raise response
        watch._revision = "1"
        return response

    async def list_after_outage(watch, calls):
        if outages:
            raise outages.pop()
        await list_owners(watch, calls)

    monkeypatch.setattr(Watch, "_read", read)
    monkeypatch.setattr(OwnersWatch, "_list", list_after_outage)
    observed = client.shards(name, 3).observe()
    assert values(next(observed)) == ["a", None, None]
    own(client, name, 1, "b")
    outages.append(coordd.Unavailable("no node"))
    assert values(next(observed)) == ["a", "b", None]


@in_event_loop
async def test_a_task_observes_until_it_is_cancelled(client, aclient, name):
    shards = aclient.shards(name, 1024)
    observed = shards.observe()
    assert await anext(observed) == [None] * 1024
    own(client, name, 1023, "a", 1024)
    assert (await anext(observed))[1023].value == (await shards.owner(1023)).value == "a"
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(anext(observed), BRIEF)
