"""The Python recipes. docs/recipes.md explains several of them."""

import signal
import threading
import urllib.request

import coordd
from work import work


def run_under_lock(client: coordd.Client) -> None:
    with client.lock("report") as hold:
        work("write the report", hold)


def skip_if_busy(client: coordd.Client) -> None:
    try:
        with client.lock("backup", timeout=0) as hold:
            work("make the backup", hold)
    except coordd.NotAcquired as busy:
        for holder in busy.holders:
            print("skipped: held by", holder.name)


def wait_with_timeout(client: coordd.Client, seconds: float) -> None:
    try:
        with client.lock("deploy", timeout=seconds) as hold:
            work("deploy", hold)
    except coordd.NotAcquired:
        print("gave up")


def fenced_write(client: coordd.Client, url: str) -> None:
    with client.lock("orders/42", interrupt=False) as hold:  # the store rejects a late write
        request = urllib.request.Request(url, b"paid", {"Fencing-Token": str(hold.token)}, method="PUT")
        urllib.request.urlopen(request, timeout=30).close()


def read_catalog(client: coordd.Client) -> None:
    with client.lock("catalog", shared=True) as hold:
        work("read the catalog", hold)


def write_catalog(client: coordd.Client) -> None:
    with client.lock("catalog") as hold:
        work("write the catalog", hold)


def stop_on_loss(client: coordd.Client) -> None:
    try:
        with client.lock("mailbox") as hold:
            while True:
                work("fetch mail", hold)  # calls hold.check() between short steps
                hold.sleep(60)  # unlike time.sleep, raises HoldLost
    except coordd.HoldLost:
        print("stopped: the lock is lost")


def use_slot(client: coordd.Client) -> None:
    with client.semaphore("gpus", 2) as hold:
        work(f"train on GPU {hold.slot}", hold)


def lead(client: coordd.Client, address: str) -> None:
    client.election("scheduler").run(lambda leadership: work("schedule jobs", leadership), address)


def find_leader(client: coordd.Client) -> None:
    if leader := client.election("scheduler").leader():
        print("the leader is at", leader.value)


def submit_job(client: coordd.Client, file: str) -> None:
    images = client.queue("images", 100)
    images.set_retry_policy(max_attempts=3, backoff=0.1, dead_letter="images.dead")
    images.put(file)


def process_jobs(client: coordd.Client) -> None:
    def resize(job: coordd.Delivery) -> None:
        work(f"resize {job.value}, attempt {job.attempt}", job)

    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    client.queue("images", 100).work(resize, stop=stop)


def limit_rate(client: coordd.Client, cities: list[str]) -> None:
    limiter = client.limiter("geocoder", rate=5, burst=1)
    for city in cities:
        with limiter:
            work(f"look up {city}")
