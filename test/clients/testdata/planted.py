"""Runs driver_sync.py, or the module in the second argument, with the bug that the first argument names.

Each bug replaces a function of the standard library or a public class, so it does not depend on the client's source.
"""

import itertools
import json
import logging
import os
import re
import runpy
import socket
import sys
import time


def float_token():
    """Pass tokens through a float."""
    loads = json.loads

    def round_token(fields):
        return {**fields, "token": str(int(float(fields["token"])))} if "token" in fields else fields

    json.loads = lambda text: loads(text, object_hook=round_token)


def new_request_id():
    """Give each repetition of a request a new id."""
    dumps, ids = json.dumps, itertools.count(1)

    def renumber(fields):
        return {**fields, "request_id": str(next(ids))} if "request_id" in fields else fields

    json.dumps = lambda fields, **options: dumps(renumber(fields), **options)


def no_cluster_header():
    """Do not name the cluster in requests."""
    send = socket.socket.send
    socket.socket.send = lambda self, data: send(self, bytes(data).replace(b"Coord-Cluster", b"Other-Headers"))


def slow_clocks():
    """Notice a deadline late."""
    read = time.clock_gettime
    time.clock_gettime = lambda clock: read(clock) / 10


def duplicate_send():
    """Give each attempt to send an element a new request ID of the same length."""
    send, letters = socket.socket.send, itertools.cycle(b"abcdefghijklmnopqrstuvwxyz")

    def renumber(data):
        return re.sub(rb'(?s)(channels:send .*"request_id": ?").', lambda m: m[1] + bytes([next(letters)]), data)

    socket.socket.send = lambda self, data: send(self, renumber(bytes(data)))


def short_lease():
    """Request a shorter lease than the client's deadline assumes."""
    dumps = json.dumps

    def shorten(fields):
        return {**fields, "ttl": "5s"} if isinstance(fields, dict) and "ttl" in fields else fields

    json.dumps = lambda fields, **options: dumps(shorten(fields), **options)


def hidden_doubt():
    """Report an unknown outcome as unavailable."""
    import coordd
    coordd.OutcomeUnknown.__new__ = lambda cls, *args: coordd.Unavailable(*args)


def leaked_hold():
    """Cancel the wrong call to release a hold."""
    send = socket.socket.send
    request_id = re.compile(rb'(?s)(calls:cancel .*"request_id": ?").')
    socket.socket.send = lambda self, data: send(self, request_id.sub(rb"\1x", bytes(data)))


def leaked_socket():
    """Never close a socket."""
    socket.socket.close = socket.socket.detach


def no_exit():
    """Let work continue after it has overrun its hold."""
    os._exit = lambda status: None


def early_exit():
    """End the process at the notice of a loss."""
    logging.getLogger("coordd").addFilter(lambda record: record.coordd["event"] != "lost" or os._exit(79))


globals()[sys.argv[1]]()
runpy.run_module(sys.argv[2] if len(sys.argv) > 2 else "driver_sync")
