"""The holder for coordd.AsyncClient. ../doc.go describes the protocol."""

import asyncio
import contextlib
import functools
import json
import sys

import coordd
import protocol


class Holder:
    """Runs each command in a task of its own."""

    async def serve(self):
        """Run the commands of the input."""
        lines, tasks = asyncio.StreamReader(), []
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        self._client = coordd.AsyncClient(ttl=json.loads(await lines.readline())["ttl"])
        self._stop, self._finish = asyncio.Event(), asyncio.Event()
        protocol.write({"id": "client"}, "ok")
        async for line in lines:
            tasks.append(asyncio.create_task(self._run(json.loads(line))))

    async def _run(self, command):
        try:
            if command["do"] == "work":
                await self._acquire(command, functools.partial(self._work, command))
            elif command["do"] in ("shutdown", "close"):
                await (self._client.close() if command["do"] == "close" else self._client.shutdown(0))
            elif command["do"] != "ping":
                (self._stop if command["do"] == "stop" else self._finish).set()
        except Exception as error:
            protocol.write_failure(command, error)
        else:
            protocol.write(command, "ok")

    async def _acquire(self, command, work):
        form, _, kind = command["way"].partition(" ")
        handle, lock = protocol.handles(self._client, kind, command)
        if form == "with":
            manager = handle.campaign() if kind == "election" else await handle.get() if kind == "queue" else handle
            async with manager as hold:
                if kind == "condition":
                    await handle.wait(0.05)  # the hold is now that of another grant
                await work(hold)
        elif form == "nested":
            async with protocol.handles(self._client, kind, {**command, "id": command["id"] + "+"})[0], handle as hold:
                await work(hold)
        elif form == "acquire":
            await handle.acquire()
            await work(lock.hold)
            await handle.release()
        elif form in ("campaign", "get"):
            await work(hold := await getattr(handle, form)())
            await hold.release()
        else:
            await protocol.call_with(handle, kind, work, self._stop)

    async def _work(self, command, hold):
        protocol.write(command, "held")
        try:
            if command["listen"]:
                with contextlib.suppress(coordd.HoldLost):
                    await self._listen(command["listen"], hold)
                protocol.write(command, "told")
            await (asyncio.sleep(command["cleanup"]) if "cleanup" in command else self._finish.wait())
        except asyncio.CancelledError:
            protocol.write(command, "cancelled")
            protocol.write(command, "told")
            await self._finish.wait()
            raise

    async def _listen(self, how, hold):
        """Return, or raise HoldLost, once the work has been told to stop."""
        if how == "check":
            while True:
                hold.check()
                await asyncio.sleep(0.05)
        elif how == "sleep":
            await hold.sleep(3600)
        elif how == "wait_for":
            await hold.wait_for(asyncio.sleep(3600))
        elif how == "on_lost":
            hold.on_lost((lost := asyncio.Event()).set)
            await lost.wait()
        elif how == "call":
            await self._client.event("never set").wait()


asyncio.run(Holder().serve())
