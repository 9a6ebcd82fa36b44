"""Runs every long-running call of the asyncio client. See programs_linux_test.go for the output."""

import asyncio
import os
import signal
import sys
import tracemalloc
from functools import partial
from collections.abc import AsyncIterable

import coordd
from coordd import aio
from threads import INTERVAL, report, report_usage


async def report_all(name: str, values: AsyncIterable[object]) -> None:
    async for value in values:
        report(name, value)


async def work(job: aio.Delivery) -> None:
    report("work", job.value)


async def receive_all(queue: aio.Queue) -> None:
    async for job in queue:
        async with job:
            value = job.value
        report("deliveries", value)


async def keep(name: str, hold: aio.Hold) -> None:
    try:
        while True:
            report(name, "holds", hold.token)
            await hold.sleep(INTERVAL)
    finally:
        if hold.lost:
            report(name, "lost")


async def stand_by(election: aio.Election) -> None:
    async def lead(hold: aio.Hold) -> None:
        report("standby elected")
        await hold.sleep(INTERVAL)

    while True:
        await election.run(lead, "asyncio")


async def keep_lock(lock: aio.Lock) -> None:
    try:
        async with lock as hold:
            await keep("lock", hold)
    except coordd.HoldLost as error:
        report("lock lost", error)


async def take_turn(lock: aio.Lock) -> None:
    async with lock as hold:
        report("granted", hold.token)


async def use_locks(client: coordd.AsyncClient, prefix: str) -> None:
    if os.environ.get("DRILL_LOCKS"):
        await asyncio.gather(keep_lock(client.lock(f"{prefix}/lock")), take_turn(client.lock("app/queue")))
    await asyncio.Event().wait()


async def ping(client: coordd.AsyncClient) -> None:
    try:
        await client.ping()
        report("ping ok")
    except coordd.Error as error:
        report("ping", repr(error))


async def main(prefix: str) -> None:
    client = coordd.AsyncClient(ttl=20)
    tracemalloc.start()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGWINCH, lambda: report_usage(len(asyncio.all_tasks())))
    loop.add_signal_handler(signal.SIGUSR2, lambda: loop.create_task(ping(client)))
    await next(asyncio.as_completed([
        client.election(f"{prefix}/leader").run(partial(keep, "leader"), "asyncio"),
        client.queue(f"{prefix}/job", 100).work(partial(keep, "job"), 1),
        use_locks(client, prefix),
        stand_by(client.election("app/standby")),
        client.queue(f"{prefix}/work", 100).work(work, 2),
        receive_all(client.queue(f"{prefix}/deliveries", 100)),
        report_all("observe", client.election("app/primary").observe()),
        report_all("owners", client.shards("app/routes", 1).observe()),
        report_all("watch", client.map("app/config").watch()),
    ]))


asyncio.run(main(sys.argv[1]))
