"""A worker of the fleet benchmark, with one Python client per thread; ../fleet/doc.go describes the protocol."""

import itertools
import json
import logging
import os
import random
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

import coordd
from coordd._core.http import Connection

SAMPLE_INTERVAL = 0.2  # seconds


class Worker:
    """The clients of this process, and what has happened to them."""

    def __init__(self) -> None:
        """Begin without clients."""
        self._clients: list[coordd.Client] = []
        self._holding: set[str] = set()
        self._grants: dict[int, int] = {}
        self._counters: Counter[str] = Counter()
        self._last_error = ""
        self._mutex = threading.Lock()
        self._count_calls("connect", "connections")
        self._count_calls("start_tls", "handshakes")
        _spawn(self._sample)

    def handle(self, request: dict[str, Any]) -> dict[str, Any]:
        """Start what a request asks for, and return the status."""
        if request["do"] == "hold":
            starting = threading.Semaphore(request["parallel"])
            self._clients = [coordd.Client(ttl=request["ttl_ns"] / 1e9) for _ in range(request["count"])]
            for i, client in enumerate(self._clients):
                _spawn(self._hold, client, f"{request['name']}/{i}", starting)
        elif request["do"] == "wait":
            self._grants.pop(request["client"], None)
            _spawn(self._wait, request["client"], request["name"])
        with self._mutex:
            if request["do"] == "reset":
                self._counters, self._last_error = Counter(lost=self._counters["lost"]), ""
            return dict(self._counters, last_error=self._last_error, holding=len(self._holding),
                        grants=dict(self._grants))

    def _hold(self, client: coordd.Client, prefix: str, starting: threading.Semaphore) -> None:
        first = starting.acquire()
        for attempt in itertools.count():
            try:
                # The benchmark counts losses, so a thread that is slow to wake up must not end the process.
                with client.lock(f"{prefix}/{attempt}", interrupt=False) as hold:
                    self._holding.add(prefix)
                    if first:
                        first = False
                        starting.release()
                    hold.sleep(86_400)
            except coordd.Error as error:
                self._count("lost" if prefix in self._holding else "failures", str(error))
                self._holding.discard(prefix)
            time.sleep(random.random())

    def _wait(self, index: int, name: str) -> None:
        token = 0
        try:
            with self._clients[index].lock(name, interrupt=False) as hold:
                token = hold.token
        except coordd.Error as error:
            self._count("failures", str(error))
        self._grants[index] = token

    def _count(self, counter: str, error: str = "") -> None:
        with self._mutex:
            self._counters[counter] += 1
            self._last_error = error or self._last_error

    def _count_calls(self, method: str, counter: str) -> None:
        original = getattr(Connection, method)

        async def counting(*args: object) -> None:
            await original(*args)
            self._count(counter)

        setattr(Connection, method, counting)

    def _sample(self) -> None:
        while True:
            due = time.monotonic() + SAMPLE_INTERVAL
            time.sleep(SAMPLE_INTERVAL)
            with self._mutex:
                self._counters["lag_ns"] = max(self._counters["lag_ns"], int((time.monotonic() - due) * 1e9))


def _spawn(function: Callable[..., None], *args: object) -> None:
    threading.Thread(target=function, args=args, daemon=True).start()


if __name__ == "__main__":
    logging.getLogger("coordd").setLevel(logging.CRITICAL)
    # Each thread that waits for the GIL wakes up once per interval. With hundreds of them, that uses all the CPU time.
    sys.setswitchinterval(1)
    worker = Worker()
    for line in sys.stdin:
        print(json.dumps(worker.handle(json.loads(line))), flush=True)
    os._exit(0)
