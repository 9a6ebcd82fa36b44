"""Compares `send_all` with a `put` loop, and shows that its memory does not grow with the input.

It leaves its items in the cluster. In the root of the repository, while a disposable cluster (`make run`) is running:

    PYTHONPATH=clients/python/src python3 clients/python/bench_send.py
"""

import asyncio
import contextlib
import time
import tracemalloc
import uuid

import coordd

LOOP, BULK = 1_000, 60_000  # items


def items(count):
    """Return a generator of items with about 100 bytes of JSON each."""
    return ({"id": number, "text": "x" * 80} for number in range(count))


def rate(send, client, count):
    """Return the items per second that a function sends to a new queue."""
    began = time.perf_counter()
    if asyncio.iscoroutine(result := send(client.queue(f"bench/{uuid.uuid4()}"), items(count))):
        asyncio.run(result)
    return count / (time.perf_counter() - began)


def _loop(queue, values):
    for value in values:
        queue.put(value)


async def _async_loop(queue, values):
    for value in values:
        await queue.put(value)


def _bulk(queue, values):
    return queue.send_all(values)


if __name__ == "__main__":
    for client, loop in (coordd.Client(), _loop), (coordd.AsyncClient(), _async_loop):
        rate(loop, client, 100)  # warm up
        slow, fast = rate(loop, client, LOOP), rate(_bulk, client, BULK)
        print(f"{type(client).__name__}: put {slow:,.0f}/s, send_all {fast:,.0f}/s, ratio {fast / slow:.1f}")
    for count in BULK // 10, BULK:
        tracemalloc.start()
        with contextlib.suppress(asyncio.QueueFull):  # the final wait fills the client's buffer
            asyncio.run(client.queue(f"bench/{uuid.uuid4()}", count).send_all(items(10**9), timeout=1))
        print(f"peak memory for {count:,} items: {tracemalloc.get_traced_memory()[1] >> 10:,} KiB")
        tracemalloc.stop()
