"""The work that the samples protect. It has no lock of its own, and writes what it does into the test's journal.

The test makes requests long by creating the files that ../../outage_linux_test.go describes.
"""
import asyncio
import itertools
import os
import random
import time
from pathlib import Path

import coordd

RUNNING = os.environ["RUNNING"]  # the name of a lock, or empty

_PAGE_TIME = 0.1  # seconds

_client = None
_holds = {}  # by the id of the process, which changes with a fork


def hold_until_exit(client):
    """Let this process and each child that works take a shared lock, which only the end of the client releases."""
    global _client
    _client = client if RUNNING else None
    _check_hold()


def next_number(token):
    """Count so slowly that two callers without a lock get the same number. Fencing would hide that failure."""
    assert token > 0
    _check_hold()
    _stall()
    number = _add_one(int(Path("counter").read_text()))
    time.sleep(random.uniform(0, 0.5))
    Path("counter").write_text(str(number))
    _record("number", number)
    return number


def pages(number):
    """Return pages for 1.5 s on average, which sets the pace of the test."""
    return itertools.count() if Path("endless").exists() else range(random.randint(1, 30))


def print_page(page, slot):
    """Use a slot for a moment."""
    _record("begin", slot)
    time.sleep(_PAGE_TIME)
    _record("end", slot)


async def print_invoice(number, slot):
    """Use a slot for all pages. This is safe to cancel."""
    _record("begin", slot)
    try:
        for _ in pages(number):
            await asyncio.sleep(_PAGE_TIME)
    finally:
        _record("end", slot)


def _stall():
    try:
        Path("stall").rename("stalled")
    except FileNotFoundError:
        return
    while Path("stalled").exists():
        time.sleep(_PAGE_TIME)
    raise coordd.StaleToken("a later holder has written")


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
