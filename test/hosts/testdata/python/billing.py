"""The work that the samples protect. It has no lock of its own, and writes what it does into the test's journal."""
import os
import random
import time
from pathlib import Path

RUNNING = "running/" + os.environ["SHOP"]

_client = None
_holds = {}  # by the id of the process, which changes with a fork


def hold_until_exit(client):
    """Let this process and each child that works take a shared lock, which only the end of the client releases."""
    global _client
    _client = client
    _check_hold()


def next_number(token):
    """Count so slowly that two callers without a lock get the same number. Fencing would hide that failure."""
    assert token > 0
    _check_hold()
    number = _add_one(int(Path("counter").read_text()))
    time.sleep(random.uniform(0, 0.5))
    Path("counter").write_text(str(number))
    _record("number", number)
    return number


def print_invoice(number, slot):
    """Use a slot for 1.5 s on average, which sets the pace of the test."""
    _record("begin", slot)
    time.sleep(random.uniform(0, 3))
    _record("end", slot)


def _check_hold():
    if _client is None:
        return
    if os.getpid() not in _holds:
        lock = _client.lock(RUNNING, shared=True)
        lock.acquire()
        _holds[os.getpid()] = lock.hold
    _holds[os.getpid()].check()


def _add_one(number):
    if "DJANGO_SETTINGS_MODULE" not in os.environ:
        return number + 1
    from django.db import connection

    with connection.cursor() as cursor:  # Django refuses this if it sees a running event loop
        cursor.execute("SELECT %s + 1", [number])
        return cursor.fetchone()[0]


def _record(event, value):
    with open("journal", "a") as journal:
        journal.write(f"{event} {value}\n")
