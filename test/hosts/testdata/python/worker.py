"""A queue worker whose jobs run until the file "finish" exists.

Its arguments name a job function and a way to shut down.
"""
import asyncio
import os
import signal
import sys
import threading
import time
from pathlib import Path

import coordd

CONCURRENCY = 2

# Seconds.
GRACE = 1
STEP = 0.1
TTL = float(os.environ["TTL"] or 30)


def steps(job):
    record("begin", job)
    while not Path("finish").exists():
        yield
    record("end", job)


def record(event, job):
    with open("journal", "a") as journal:
        journal.write(f"{event} {job.value} {job.attempt} {os.getpid()}\n")


def checking(job):
    for _ in steps(job):
        job.check()
        time.sleep(STEP)


def blocking(job):
    for _ in steps(job):
        time.sleep(STEP)


async def awaiting(job):
    for _ in steps(job):
        await asyncio.sleep(STEP)


def run_threads(function, way):
    client, stop = coordd.Client(ttl=TTL), threading.Event()
    handlers = {
        "stop": lambda *_: stop.set(),
        "shutdown": lambda *_: client.shutdown(GRACE),
        "crash": lambda *_: os._exit(0),
    }
    signal.signal(signal.SIGTERM, handlers[way])
    client.queue(os.environ["QUEUE"], 100).work(function, CONCURRENCY, stop=stop, grace=GRACE)


async def run_tasks(function, way):
    client, stop = coordd.AsyncClient(ttl=TTL), asyncio.Event()
    handlers = {"stop": stop.set, "shutdown": lambda: asyncio.ensure_future(client.shutdown(GRACE))}
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, handlers[way])
    await client.queue(os.environ["QUEUE"], 100).work(function, CONCURRENCY, stop=stop, grace=GRACE)


if sys.argv[1] == "awaiting":
    asyncio.run(run_tasks(awaiting, sys.argv[2]))
else:
    run_threads(globals()[sys.argv[1]], sys.argv[2])
