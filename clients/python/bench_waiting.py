"""Measures the share of a core that 500 waiting threads use. It takes about two minutes.

In the root of the repository, after `make build`:

    COORDD_BINARY=bin/coordd PYTHONPATH=clients/python/src python3 clients/python/bench_waiting.py
"""

import time
from concurrent.futures import ThreadPoolExecutor

import coordd
import coordd.testing

THREADS = 500
SETTLE, MEASURE = 20, 50  # seconds; each wait is repeated at least once in the measurement


def measure(endpoints: str, locks: int) -> float:
    """Return the share of a core that this process uses while its threads wait for so many locks."""
    names = [f"bench/{locks}/{number % locks}" for number in range(THREADS)]
    with ThreadPoolExecutor(THREADS) as pool, coordd.Client(endpoints) as holder, coordd.Client(endpoints) as client:
        holder.lock_all(names).acquire()
        waits = [pool.submit(client.lock(name).acquire) for name in names]
        time.sleep(SETTLE)
        began = time.process_time()
        time.sleep(MEASURE)
        used = time.process_time() - began
        if any(wait.done() for wait in waits):
            raise RuntimeError("a thread has stopped waiting")
    return used / MEASURE


if __name__ == "__main__":
    with coordd.testing.node() as node:
        for count in 1, THREADS:
            print(f"{THREADS} threads wait for {count} of the locks: {measure(node, count):.2%} of a core")
