"""What the drivers and holders for Python share. ../doc.go describes the protocol."""

import asyncio
import contextlib
import json
import os
import queue
import signal
import socket
import time

import coordd

_FAILURES = [
    (coordd.HoldLost, "lost"),
    (coordd.OutcomeUnknown, "unknown"),
    (coordd.Unavailable, "unavailable"),
    (coordd.QueueClosed, "closed"),
    ((coordd.NotAcquired, queue.Empty, queue.Full, asyncio.QueueEmpty, asyncio.QueueFull), "busy"),
    (coordd.Refused, "refused"),
]

ENDINGS = ("release", "ack", "nack")

JOB_ERROR = "the cluster is low on patience"  # resembles the error of a full cluster


def write(command, result, **fields):
    """Write a result with one system call, so that the lines of threads do not mix."""
    os.write(1, json.dumps({"result": result, "id": command["id"], **fields}).encode() + b"\n")


def write_held(command, hold):
    """Write the result held."""
    value = hold.value if command["do"] == "get" else None
    write(command, "held", token=str(hold.token), value=value)


def begin_job(command, job):
    """Report a worker's job, and block or die if the command says so."""
    if command.get("report"):
        write(command, "ran", token=str(job.token), value=job.value)
    if job.value == command.get("block", ()):
        time.sleep(3600)
    if job.value == command.get("die", ()):
        os.kill(os.getpid(), signal.SIGKILL)


def write_failure(command, error):
    """Write the result that stands for an exception."""
    result = next((name for kind, name in _FAILURES if isinstance(error, kind)), "error")
    counts = progress._asdict() if (progress := coordd.send_progress(error)) else {}
    write(command, result, message=f"{type(error).__name__}: {error}", reason=getattr(error, "reason", None), **counts)


def settings(command):
    """Return the arguments of a driver's client, whose work outlasts a loss until the test ends it."""
    return {"interrupt": False, **{name: value for name, value in command.items() if name not in ("do", "id")}}


def handles(client, kind, command):
    """Return a holder's object, and the one that has its `hold`. They differ only for a condition."""
    name, options = command["id"], {key: command[key] for key in ("interrupt", "lock_delay") if key in command}
    if kind == "condition":
        lock = client.lock(name, **options)
        return client.condition(name, lock), lock
    if kind == "shared":
        kind, options = "lock", {**options, "shared": True}
    handle = getattr(client, kind)({"lock_all": [name, name + "+"], "flight": name[:-2]}.get(kind, name), **options)
    return handle, handle


def call_with(handle, kind, function, stop):
    """Let an election, queue, flight or Once call a holder's function."""
    if kind in ("election", "queue"):
        return (handle.run if kind == "election" else handle.work)(function, stop=stop, grace=0)
    return handle.do("0", function) if kind == "flight" else handle.do(function)


def count_sockets():
    """Return the number of open network sockets. Event loops also have Unix sockets, which do not count."""
    count = 0
    for name in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError):  # it is closed, or is not a socket
            borrowed = socket.socket(fileno=int(name))
            count += borrowed.family != socket.AF_UNIX
            borrowed.detach()
    return count


def increment(file):
    """Read the number in a file, write the next one, and return it."""
    with open(file) as f:
        value = int(f.read()) + 1
    with open(file, "w") as f:
        f.write(str(value))
    return value
