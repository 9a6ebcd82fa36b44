"""Runs driver_sync.py with the bug that the argument names.

Each bug replaces a function of the standard library, so that it does not depend on the client's source text.
"""

import itertools
import json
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


globals()[sys.argv[1]]()
runpy.run_module("driver_sync")
