"""The driver for coordd.Client. Each command runs in a thread of its own."""

import json
import queue
import sys
import threading
import time

import coordd
import protocol


class Driver:
    """Has a method for each command, which returns the fields of the result ok, or None."""

    def __init__(self):
        """Start without a client."""
        self._client = None
        self._holds = {}  # by id
        self._stops = {}  # by the id of a worker
        self._events = {}  # by id; each queue gets the notice of a loss, and the command that ends the work

    def serve(self):
        """Run the commands of the input."""
        for line in sys.stdin:
            command = json.loads(line)
            if command["do"] in protocol.ENDINGS:
                self._events[command["id"]].put(command["do"])
            elif command["do"] == "stop":
                self._stops.setdefault(command["id"], threading.Event()).set()
            elif command["do"] == "block":
                self._run(command)
            else:
                threading.Thread(target=self._run, args=[command], daemon=True).start()

    def _run(self, command):
        try:
            fields = getattr(self, "_do_" + command["do"])(command)
        except Exception as error:
            protocol.write_failure(command, error)
        else:
            protocol.write(command, "ok", **(fields or {}))

    def _work(self, command, hold):
        self._holds[command["id"]] = hold
        events = self._events[command["id"]] = queue.SimpleQueue()
        hold.on_lost(lambda: events.put("cancelled"))
        protocol.write_held(command, hold)
        while (event := events.get()) == "cancelled":
            protocol.write(command, event)
        return event

    def _do_client(self, command):
        self._client = coordd.Client(**protocol.settings(command))

    def _do_lock(self, command):
        with self._client.lock(command["name"], timeout=command.get("timeout")) as hold:
            self._work(command, hold)

    def _do_acquire(self, command):
        options = {"group": command.get("group", ""), "timeout": command.get("timeout")}
        with self._client.semaphore(command["name"], command["limit"], **options) as hold:
            self._work(command, hold)

    def _do_campaign(self, command):
        with self._client.election(command["name"]).campaign(command["value"], timeout=command.get("timeout")) as hold:
            self._work(command, hold)

    def _do_get(self, command):
        with self._client.queue(command["name"]).get(timeout=command.get("timeout")) as job:
            if self._work(command, job) == "nack":
                job.nack("the test wants it")

    def _do_put(self, command):
        self._client.queue(command["name"]).put(command["value"], timeout=command.get("timeout"))

    def _do_send_all(self, command):
        jobs = self._client.queue(command["name"])
        return {"sent": jobs.send_all(command["values"], timeout=command.get("timeout"))}

    def _do_work(self, command: dict) -> None:
        def handle(job: coordd.Delivery) -> None:
            protocol.begin_job(command, job)
            if job.value == "fail":
                raise RuntimeError(protocol.JOB_ERROR)
            if job.value == "wait":
                protocol.write(command, "running")
                job.sleep(3600)
            if job.value == "lock":
                try:
                    with self._client.lock(command["name"]):
                        pass
                except coordd.Error as error:
                    raise RuntimeError("cannot lock") from error

        stop = self._stops.setdefault(command["id"], threading.Event())
        self._client.queue(command["name"]).work(handle, command.get("concurrency", 1), stop=stop, grace=0)

    def _do_load(self, command):
        return {"value": self._client.map(command["name"]).get(command["key"])}

    def _do_count(self, command):
        with self._client.lock(command["name"]) as hold:
            return {"token": str(hold.token), "value": protocol.increment(command["file"])}

    def _do_check(self, command):
        self._holds[command["hold"]].check()

    def _do_proclaim(self, command):
        self._holds[command["hold"]].proclaim(command["value"])

    def _do_block(self, command):
        time.sleep(command["seconds"])

    def _do_sockets(self, command):
        return {"value": protocol.count_sockets()}

    def _do_close(self, command):
        self._client.close()


Driver().serve()
