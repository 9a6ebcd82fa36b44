"""Runs every long-running call of the threaded client. See programs_linux_test.go for the output."""

import gc
import os
import signal
import sys
import threading
import traceback
import tracemalloc
from collections.abc import Callable, Iterable

import coordd

INTERVAL = 0.25


def report(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())  # a single write, so that lines do not interleave


def report_usage(tasks: int = 0) -> None:
    gc.collect()
    report("usage", threading.active_count() + tasks, tracemalloc.get_traced_memory()[0])


def report_all(name: str, values: Iterable[object]) -> None:
    for value in values:
        report(name, value)


def receive_all(queue: coordd.Queue) -> None:
    for job in queue:
        with job:
            value = job.value
        report("deliveries", value)


def keep(name: str, hold: coordd.Hold) -> None:
    try:
        while True:
            report(name, "holds", hold.token)
            hold.sleep(INTERVAL)
    finally:
        if hold.lost:
            report(name, "lost")


def stand_by(election: coordd.Election) -> None:
    def lead(hold: coordd.Hold) -> None:
        report("standby elected")
        hold.sleep(INTERVAL)

    while True:
        election.run(lead, "threads")


def keep_lock(lock: coordd.Lock) -> None:
    try:
        with lock as hold:
            keep("lock", hold)
    except coordd.HoldLost as error:
        report("lock lost", error)


def take_turn(lock: coordd.Lock) -> None:
    with lock as hold:
        report("granted", hold.token)


def ping(client: coordd.Client) -> None:
    try:
        client.ping()
        report("ping ok")
    except coordd.Error as error:
        report("ping", repr(error))


def run_forever(loop: Callable[[], object]) -> None:
    try:
        loop()
    except Exception:
        traceback.print_exc()
    os._exit(1)


def main(prefix: str) -> None:
    signals = {signal.SIGWINCH, signal.SIGUSR2}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    client = coordd.Client(ttl=20)
    tracemalloc.start()
    if os.environ.get("DRILL_LOCKS"):
        threading.Thread(target=keep_lock, args=(client.lock(f"{prefix}/lock"),)).start()
        threading.Thread(target=take_turn, args=(client.lock("app/queue"),)).start()
    for loop in (
        lambda: client.election(f"{prefix}/leader").run(lambda hold: keep("leader", hold), "threads"),
        lambda: client.queue(f"{prefix}/job", 100).work(lambda job: keep("job", job), 1),
        lambda: stand_by(client.election("app/standby")),
        lambda: client.queue(f"{prefix}/work", 100).work(lambda job: report("work", job.value), 2),
        lambda: receive_all(client.queue(f"{prefix}/deliveries", 100)),
        lambda: report_all("observe", client.election("app/primary").observe()),
        lambda: report_all("owners", client.shards("app/routes", 1).observe()),
        lambda: report_all("watch", client.map("app/config").watch()),
    ):
        threading.Thread(target=run_forever, args=(loop,)).start()
    while True:
        if signal.sigwait(signals) == signal.SIGWINCH:
            report_usage()
        else:
            ping(client)


if __name__ == "__main__":
    main(sys.argv[1])
