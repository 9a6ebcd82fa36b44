"""Locks and unlocks from Python, as the benchmark tells it; main.go describes input and output.

Usage: driver.py threads|asyncio|socket|redis-py|redis-asyncio|failover ADDRESS
"""

import asyncio
import contextlib
import functools
import itertools
import json
import os
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter_ns as now, sleep

import coordd

TTL = 600  # seconds, as in main.go


class BareSession:
    """Sends the requests of a pair without a client library."""

    def __init__(self, address):
        """Connect, and open a session."""
        self._address, self._ids = address, itertools.count(1)
        self._idle_at = 0
        self._lease = self._post("sessions:open", ttl=f"{TTL}s")["lease"]

    @contextlib.contextmanager
    def lock(self, name):
        """Hold a lock during the block."""
        call = {"lease": self._lease, "request_id": str(next(self._ids))}
        self._post("locks:lock", **call, names=[name], wait_limit="60s")
        yield
        self._post("calls:cancel", **call)

    def _post(self, path, **fields):
        if now() > self._idle_at:  # nodes close idle connections
            self._socket = socket.create_connection(tuple(self._address.split(":")))
            self._answers = self._socket.makefile("rb")
        self._idle_at = now() + 20e9
        body = json.dumps(fields)
        self._socket.sendall(
            f"POST /v1/{path} HTTP/1.1\r\nHost: {self._address}\r\nPrefer: wait=3\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        status, size = self._answers.readline(), 0
        while header := self._answers.readline().strip():
            if header.startswith(b"Content-Length:"):
                size = int(header.split()[1])
        answer = self._answers.read(size)
        if not status.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"{path}: {status} {answer}")
        return json.loads(answer)


class Turn:
    """One measurement, which begins at once."""

    def __init__(self, request):
        """Take the times and the number of callers from a request."""
        self.names = [f"own/{i}" for i in range(request["callers"])]
        self._begin = now() + request["warm_ns"]
        self._end = self._begin + request["measure_ns"]
        self._pairs = []  # the times of the call, the grant and the release

    def loop(self, lock, name):
        """Be one caller."""
        end = 0
        while end < self._end:
            start = now()
            with lock(name):
                granted = now()
            self._pairs.append((start, granted, end := now()))

    async def loop_async(self, lock, name):
        """Be one caller with asyncio."""
        end = 0
        while end < self._end:
            start = now()
            async with lock(name):
                granted = now()
            self._pairs.append((start, granted, end := now()))

    def report(self):
        """Write the sample. A pair at an edge of the measured time counts in part."""
        sample = {"per_second": 0, "latencies_ns": [], "pairs": len(self._pairs)}
        for start, granted, end in self._pairs:
            inside = min(end, self._end) - max(start, self._begin)
            if inside > 0:
                sample["per_second"] += inside / (end - start) * 1e9 / (self._end - self._begin)
                sample["latencies_ns"].append(granted - start)
        print(json.dumps(sample), flush=True)


def _connect(kind, address):
    if kind == "threads":
        return coordd.Client(address or None, ttl=TTL).lock
    if kind == "asyncio":
        return coordd.AsyncClient(address, ttl=TTL).lock
    if kind == "socket":
        session_of = functools.cache(lambda name: BareSession(address))
        return lambda name: session_of(name).lock(name)
    import redis.asyncio  # only the remaining kinds need it

    library = redis if kind == "redis-py" else redis.asyncio
    return functools.partial(library.Redis.from_url(f"redis://{address}").lock, timeout=TTL)


def _with_threads(lock):
    with ThreadPoolExecutor(max_workers=256) as pool:
        for line in sys.stdin:
            turn = Turn(json.loads(line))
            list(pool.map(functools.partial(turn.loop, lock), turn.names))  # raises the callers' errors
            turn.report()


async def _with_asyncio(kind, address):
    lock = _connect(kind, address)
    while line := await asyncio.to_thread(sys.stdin.readline):
        turn = Turn(json.loads(line))
        await asyncio.gather(*(turn.loop_async(lock, name) for name in turn.names))
        turn.report()


def _report_grants(endpoints):
    client = coordd.Client(endpoints)
    while True:
        with client.lock(f"python/{os.getpid()}"):
            print("{}", flush=True)
        sleep(0.005)


if sys.argv[1] == "failover":
    _report_grants(sys.argv[2])
elif sys.argv[1].endswith("asyncio"):
    asyncio.run(_with_asyncio(*sys.argv[1:]))
else:
    _with_threads(_connect(*sys.argv[1:]))
