"""The Python program of ../together_test.go, which describes its commands."""

import json
import sys

import coordd

client = coordd.Client(name="python", ttl=60, detect_deadlocks=True)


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


COMMANDS = {
    "nest": nest,
    "once": lambda name, value: client.once(name).do(lambda hold: value),
    "swap": client.map("values").compare_and_swap,
}

write("ready")
for line in sys.stdin:
    command = json.loads(line)
    write("ok", COMMANDS[command["do"]](*command["args"]))
