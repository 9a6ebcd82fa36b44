"""What the two drivers for Python share. ../doc.go describes the protocol."""

import asyncio
import contextlib
import json
import os
import queue
import socket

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


def write(command, result, **fields):
    """Write a result with one system call, so that the lines of threads do not mix."""
    os.write(1, json.dumps({"result": result, "id": command["id"], **fields}).encode() + b"\n")


def write_held(command, hold):
    """Write the result held."""
    value = hold.value if command["do"] == "get" else None
    write(command, "held", token=str(hold.token), value=value)


def write_failure(command, error):
    """Write the result that stands for an exception."""
    result = next((name for kind, name in _FAILURES if isinstance(error, kind)), "error")
    counts = progress._asdict() if (progress := coordd.send_progress(error)) else {}
    write(command, result, message=f"{type(error).__name__}: {error}", reason=getattr(error, "reason", None), **counts)


def settings(command):
    """Return the arguments of a client."""
    return {name: value for name, value in command.items() if name not in ("do", "id")}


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
