"""The driver for coordd.AsyncClient. Each command runs in a task of its own."""

import asyncio
import json
import sys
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
        self._tasks = set()

    async def serve(self):
        """Run the commands of the input."""
        lines = asyncio.StreamReader(limit=1 << 20)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        async for line in lines:
            command = json.loads(line)
            if command["do"] in protocol.ENDINGS:
                self._events[command["id"]].put_nowait(command["do"])
            elif command["do"] == "stop":
                self._stops.setdefault(command["id"], asyncio.Event()).set()
            else:
                task = asyncio.create_task(self._run(command))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

    async def _run(self, command):
        try:
            fields = await getattr(self, "_do_" + command["do"])(command)
        except Exception as error:
            protocol.write_failure(command, error)
        else:
            protocol.write(command, "ok", **(fields or {}))

    async def _work(self, command, hold):
        self._holds[command["id"]] = hold
        events = self._events[command["id"]] = asyncio.Queue()
        hold.on_lost(lambda: events.put_nowait("cancelled"))
        protocol.write_held(command, hold)
        while (event := await events.get()) == "cancelled":
            protocol.write(command, event)
        return event

    async def _do_client(self, command):
        self._client = coordd.AsyncClient(**protocol.settings(command))

    async def _do_lock(self, command):
        async with self._client.lock(command["name"], timeout=command.get("timeout")) as hold:
            await self._work(command, hold)

    async def _do_acquire(self, command):
        options = {"group": command.get("group", ""), "timeout": command.get("timeout")}
        async with self._client.semaphore(command["name"], command["limit"], **options) as hold:
            await self._work(command, hold)

    async def _do_campaign(self, command):
        election = self._client.election(command["name"])
        async with election.campaign(command["value"], timeout=command.get("timeout")) as hold:
            await self._work(command, hold)

    async def _do_get(self, command):
        async with await self._client.queue(command["name"]).get(timeout=command.get("timeout")) as job:
            if await self._work(command, job) == "nack":
                await job.nack("the test wants it")

    async def _do_put(self, command):
        await self._client.queue(command["name"]).put(command["value"], timeout=command.get("timeout"))

    async def _do_send_all(self, command):
        queue = self._client.queue(command["name"])
        return {"sent": await queue.send_all(command["values"], timeout=command.get("timeout"))}

    async def _do_work(self, command: dict) -> None:
        async def handle(job: coordd.aio.Delivery) -> None:
            protocol.begin_job(command, job)
            if job.value == "fail":
                raise RuntimeError(protocol.JOB_ERROR)
            if job.value == "wait":
                protocol.write(command, "running")
                await job.sleep(3600)
            if job.value == "lock":
                try:
                    async with self._client.lock(command["name"]):
                        pass
                except coordd.Error as error:
                    raise RuntimeError("cannot lock") from error

        stop = self._stops.setdefault(command["id"], asyncio.Event())
        await self._client.queue(command["name"]).work(handle, command.get("concurrency", 1), stop=stop, grace=0)

    async def _do_load(self, command):
        return {"value": await self._client.map(command["name"]).get(command["key"])}

    async def _do_count(self, command):
        async with self._client.lock(command["name"]) as hold:
            return {"token": str(hold.token), "value": protocol.increment(command["file"])}

    async def _do_check(self, command):
        self._holds[command["hold"]].check()

    async def _do_proclaim(self, command):
        await self._holds[command["hold"]].proclaim(command["value"])

    async def _do_block(self, command):
        time.sleep(command["seconds"])

    async def _do_sockets(self, command):
        return {"value": protocol.count_sockets()}

    async def _do_close(self, command):
        await self._client.close()


asyncio.run(Driver().serve())
