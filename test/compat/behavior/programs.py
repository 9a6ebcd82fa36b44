"""The Python programs of TestBehavior, whose comment describes the protocol."""

import asyncio
import contextlib
import logging
import os
import sched
import signal
import socketserver
import sqlite3
import subprocess
import sys
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor

import coordd

mode, prefix, ttl = sys.argv[1:]
client, async_client = coordd.Client(ttl=int(ttl)), coordd.AsyncClient(ttl=int(ttl))


def plain_loop(work):
    while True:
        work()


def retry_loop(work):
    while True:
        with contextlib.suppress(Exception):
            work()


def serve_forever(work):
    server = socketserver.TCPServer(("127.0.0.1", 0), None)
    server.service_actions = work
    server.serve_forever(0.01)


async def async_loop(work):
    while True:
        work()
        await asyncio.sleep(0.05)


def asyncio_run(work):
    asyncio.run(async_loop(work))


def scheduler(work):
    plan = sched.scheduler()
    for _ in range(2_000):
        plan.enter(0, 0, work)
    plan.run()


def executor_map(work):
    def jobs():
        yield from range(2_000)
        submitted.set()

    # An interrupt while `map` still submits jobs cancels none of them, with any client. So the work begins later.
    submitted = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        list(pool.map(lambda _: submitted.wait() and work(), jobs()))


def installed_package(work):
    exec(compile("while True:\n work()", "/venv/site-packages/shop.py", "exec"), {"__name__": "shop", "work": work})


def except_clause(work):
    try:
        raise KeyError
    except KeyError:
        plain_loop(work)


def failure_handler(work):
    try:
        plain_loop(work)
    except Exception:  # a loss is not a failure of the job, so this must not run
        other_thread(work)


def finally_clause(work):
    try:
        work()
    finally:
        plain_loop(work)


def special_method(work):
    type("Cache", (dict,), {"__missing__": lambda *_: plain_loop(work)})()["report"]


def comprehension(work):
    [work() for _ in range(2_000)]


def callback_from_c(work):
    list(iter(work, "never"))


def log_handler(work):
    handler = logging.Handler()
    handler.emit = lambda _: plain_loop(work)
    handler.handle(logging.makeLogRecord({}))


def bare_except(work):
    while True:
        with contextlib.suppress(BaseException):
            plain_loop(work)


def endless_cleanup(work):
    try:
        plain_loop(work)
    finally:
        plain_loop(work)


def compensation(work):
    release = types.SimpleNamespace(rollback=lambda: other_thread(work))
    try:
        plain_loop(work)
    except Exception:  # this is not a transaction, so its rollback needs the lock
        release.rollback()


def failure_after_rollback(work):
    db = sqlite3.connect(":memory:")
    try:
        plain_loop(work)
    except Exception:
        db.rollback()
        other_thread(work)


def other_thread(work):
    threading.Thread(target=plain_loop, args=[work]).start()
    plain_loop(lambda: time.sleep(0.1))


def in_block(body):
    def program(name, work):
        with client.lock(name):
            body(work)

    program.__name__ = body.__name__
    return program


def exit_stack(name, work):
    with contextlib.ExitStack() as stack:
        stack.enter_context(client.lock(name))
        retry_loop(work)


def rows(name):
    with client.lock(name):
        yield


def wrapper(name, work):
    contextlib.contextmanager(rows)(name)(serve_forever)(work)


def generator_consumer(name, work):
    for _ in rows(name):
        plain_loop(work)


def task(name, work):
    async def main():
        async with async_client.lock(name):
            await async_loop(work)

    asyncio.run(main())


def leader(name, work):
    election = client.election(name)
    if hasattr(election, "run"):  # since 0.3.0
        election.run(lambda _: asyncio_run(work))
    else:
        with election.campaign():
            asyncio_run(work)


def exit_on_overrun(name, work):
    if mode != "child":  # the exit must not stop the other programs
        subprocess.run([sys.executable, "-B", __file__, "child", prefix, ttl])
        return
    try:
        strict = coordd.Client(ttl=int(ttl), exit_on_overrun=True)
    except TypeError:  # before 0.4.0
        strict = client
    with strict.lock(name):
        endless_cleanup(work)


def start(program):
    def work():
        time.sleep(0.1)
        file.write(b".")

    file = open(program.__name__, "ab", buffering=0)
    threading.Thread(target=program, args=[prefix + program.__name__, work]).start()
    return program.__name__


def forgotten_ack():
    queue, runs = client.queue(prefix + "jobs"), []
    queue.put("ada")
    queue.put("bob")
    threading.Thread(target=lambda: [runs.append(job.value) for job in queue]).start()
    time.sleep(3)
    return len(runs) <= 6


def raises(function, *arguments):
    try:
        function(*arguments)
    except (TypeError, ValueError, RuntimeError):
        return True
    return False


def report_mistakes():
    lock = client.lock(prefix + "lock")
    print("release_without_acquire", raises(lock.release))
    with lock:
        print("reentry", raises(lock.acquire, True, 1))
    print("not_json", raises(client.queue(prefix + "values").put, float("nan")))
    print("forgotten_ack", forgotten_ack(), flush=True)
    os._exit(0)


if mode == "mistakes":
    report_mistakes()
if mode == "child":
    start(exit_on_overrun)
    time.sleep(3600)
bodies = [
    plain_loop, retry_loop, serve_forever, asyncio_run, scheduler, executor_map, installed_package, except_clause,
    failure_handler, finally_clause, special_method, comprehension, callback_from_c, log_handler, bare_except,
    compensation, failure_after_rollback, other_thread,
]
programs = [*map(in_block, bodies), exit_stack, wrapper, generator_consumer, task, leader]
if mode != "term":  # only this process gets the signal
    programs.append(exit_on_overrun)
terminated = []
signal.signal(signal.SIGTERM, lambda *_: terminated.append(True))
print(*map(start, programs), flush=True)
while not terminated:
    time.sleep(0.1)
client.close()
asyncio.run(async_client.close())
time.sleep(3600)
