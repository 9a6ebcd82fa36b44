"""The holder for coordd.Client. ../doc.go describes the protocol."""

import contextlib
import json
import sys
import threading
import time

import coordd
import protocol

client = coordd.Client(ttl=json.loads(sys.stdin.readline())["ttl"])
stop, finish = threading.Event(), threading.Event()


def listen(command, hold):
    """Return, or raise HoldLost, once the work has been told to stop."""
    how = command["listen"]
    if how == "check":
        while True:
            hold.check()
            time.sleep(0.05)
    elif how == "sleep":
        hold.sleep(3600)
    elif how == "on_lost":
        hold.on_lost((lost := threading.Event()).set)
        lost.wait()
    elif how == "call":
        client.event("never set").wait()


def do_work(command):
    """Acquire an object in the given way, and work under the hold."""
    def work(hold):
        protocol.write(command, "held")
        if command["listen"]:
            with contextlib.suppress(coordd.HoldLost):
                listen(command, hold)
            protocol.write(command, "told")
        finish.wait(command.get("cleanup"))

    form, _, kind = command["way"].partition(" ")
    handle, lock = protocol.handles(client, kind, command)
    if form == "with":
        with handle.campaign() if kind == "election" else handle.get() if kind == "queue" else handle as hold:
            if kind == "condition":
                handle.wait(0.05)  # the hold is now that of another grant
            work(hold)
    elif form == "nested":
        with protocol.handles(client, kind, {**command, "id": command["id"] + "+"})[0], handle as hold:
            work(hold)
    elif form == "acquire":
        handle.acquire()
        work(lock.hold)
        handle.release()
    elif form in ("campaign", "get"):
        work(hold := getattr(handle, form)())
        hold.release()
    else:
        protocol.call_with(handle, kind, work, stop)


def run(command):
    """Run a command, and write its result."""
    try:
        {
            "work": lambda: do_work(command), "ping": lambda: None, "finish": finish.set, "stop": stop.set,
            "shutdown": lambda: client.shutdown(0), "close": client.close,
        }[command["do"]]()
    except Exception as error:
        protocol.write_failure(command, error)
    else:
        protocol.write(command, "ok")


protocol.write({"id": "client"}, "ok")
for line in sys.stdin:
    threading.Thread(target=run, args=[json.loads(line)], daemon=True).start()
