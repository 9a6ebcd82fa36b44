"""Records the requests of all clients to the real node, and pauses or fails those that the test chooses."""

from coordd._core.waiting import Flag
from support import until

RECEIVE, ACK, NACK = "channels:receive", "channels:acknowledge", "channels:nack"


class Pause:
    """Stops one request before it is sent, or after it has taken effect."""

    def __init__(self, path, after, fields):
        self.path, self.after, self.fields = path, after, fields
        self.request, self.error, self.resumed = None, None, Flag()

    def reached(self):
        """Wait for the request, and return its body."""
        return until(lambda: self.request).body

    def resume(self, error=None):
        self.error = error
        self.resumed.set()

    async def hold(self, request):
        self.request = request
        await self.resumed.wait()
        if self.error:
            raise self.error


class Tap:
    """Wraps `Nodes.send`."""

    def __init__(self, send):
        self.requests, self.pauses, self._send = [], [], send

    def bodies(self, path, *fields):
        """Return the bodies of the requests so far that have this path and these fields."""
        return [each.body for each in list(self.requests) if each.path == path and each.body.keys() >= {*fields}]

    def pause(self, path, *fields, after=False):
        """Pause the next request that has this path and these fields."""
        self.pauses.append(pause := Pause(path, after, fields))
        return pause

    async def send(self, nodes, request):
        self.requests.append(request)
        for pause in list(self.pauses):
            if pause.path == request.path and request.body.keys() >= {*pause.fields}:
                self.pauses.remove(pause)
                break
        else:
            return await self._send(nodes, request)
        if not pause.after:
            await pause.hold(request)
            return await self._send(nodes, request)
        answer = await self._send(nodes, request)
        was_in_doubt, request.in_doubt = request.in_doubt, True
        await pause.hold(request)
        request.in_doubt = was_in_doubt
        return answer
