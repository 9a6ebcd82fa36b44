"""The Python program of ../together_test.go, which describes its commands."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from collections.abc import Callable

import coordd

client = coordd.Client(name="python", ttl=60, detect_deadlocks=True)
shards = client.shards("tenants", 8)
observer = shards.observe()


def write(result: str, value: object = None) -> None:
    """Report a result."""
    print(json.dumps({"result": result, "value": value}), flush=True)


def nest(outer: str, inner: str) -> object:
    """Take one lock under another, and return the cycle if that is refused."""
    try:
        with client.lock(outer):
            write("held")
            sys.stdin.readline()
            with client.lock(inner):
                return None
    except coordd.Deadlock as error:
        return [f"{w.name} {w.holds[0]} {w.wants} {w.site}" for w in error.cycle]


def flight(key: str, callers: int) -> object:
    """Return the outcomes of so many threads. Each has its own client, so that the test can see it wait."""
    def run(hold: coordd.Hold) -> object:
        write("running")
        outcome = json.loads(sys.stdin.readline())
        if outcome["error"]:
            raise RuntimeError(outcome["error"])
        return outcome["value"]

    def call(_: int) -> object:
        with coordd.Client(ttl=60) as own:
            try:
                return {"value": own.flight("together").do(key, run)}
            except coordd.FlightError as error:
                return {"error": error.text, "remote": True}
            except RuntimeError as error:
                return {"error": str(error)}

    with ThreadPoolExecutor(callers) as threads:
        return list(threads.map(call, range(callers)))


def routes(keys: list[str], owner_of: Callable[[int], coordd.Holder | None]) -> list[str]:
    """Return the shard of each key with its owner."""
    owners = [(shard, owner_of(shard)) for shard in map(shards.of, keys)]
    return [f"{shard} {owner.value} {owner.token}" if owner else str(shard) for shard, owner in owners]


COMMANDS = {
    "nest": nest,
    "flight": flight,
    "route": lambda keys: routes(keys, shards.owner),
    "observe": lambda keys: routes(keys, next(observer).__getitem__),
    "once": lambda name, value: client.once(name).do(lambda hold: value),
    "swap": client.map("values").compare_and_swap,
}

write("ready")
for line in sys.stdin:
    command = json.loads(line)
    write("ok", COMMANDS[command["do"]](*command["args"]))
