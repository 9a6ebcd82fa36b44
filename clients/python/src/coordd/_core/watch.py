"""Follows the changes of objects (rule K15)."""

import abc
from urllib.parse import urlencode

from ..errors import Refused
from ..holder import Holder
from . import http
from .calls import Calls
from .messages import Json, is_delayed, parse_answer, parse_holder
from .nodes import FIRST_PAUSE, Request, fault_of
from .policy import Retrier
from .waiting import Stopped, within

_SILENCE_LIMIT = 8.0  # seconds; a node sends its revision every 5 s


class Watch[T](abc.ABC):
    """Turns a stream of changes into events. The stream is read only while the program waits for an event."""

    def __init__(self, what: str, **query: str) -> None:
        """Connect nothing yet. Call `close` in the end."""
        self._query = query
        self._retrier = Retrier(what)
        self._revision: str | None = None  # the last revision seen, or None to start from the current state
        self._cluster = ""  # the cluster that issued that revision
        self._streams: dict[str, Request] = {}  # the open one, unless `_read` has taken it out
        self._closed = False

    async def next(self, calls: Calls) -> list[T]:
        """Wait for one or more events."""
        async def attempt() -> list[T]:
            while not (events := await self._events(calls)):
                pass
            return events

        return await self._retrier.run(calls, attempt, reopen=self._begin_again)

    def close(self) -> None:
        """Close the stream, from any thread."""
        self._closed = True
        self._begin_again()

    @abc.abstractmethod
    async def _events(self, calls: Calls) -> list[T]:
        """Read once, and return the events, if any."""

    def _begin_again(self) -> None:
        self._revision, self._cluster = None, ""
        if (stream := self._streams.pop("open", None)) and stream.connection:
            stream.connection.close()

    async def _read(self, calls: Calls) -> Json:
        """Return the next WatchResponse, which is empty after a failure."""
        query = self._query if self._revision is None else {**self._query, "after": self._revision}
        request = self._streams.pop("open", None) or Request(
            f"objects:watch?{urlencode(query)}", cluster=self._cluster, stream=True)
        try:
            if request.connection:
                data = await within(request.connection.read_line(), _SILENCE_LIMIT, request.moved)
                line = parse_answer(200, data) or {}
            else:
                line = await calls.nodes.send(request)
                self._cluster = calls.nodes.cluster
            if request.connection and line.get("error", {}).get("reason") == "UNAUTHENTICATED":
                request.connection.close()  # its token has expired, but the node is healthy
                await request.moved.wait(FIRST_PAUSE)
                return {}
            if "result" not in line:  # if the error is final, the next request gets it too
                raise ValueError(line.get("error", {}).get("message", "the response is not from a coordd server"))
        except (Stopped, *http.FAILURES) as error:
            calls.nodes.failed(request, fault_of(error))
            await request.moved.wait(FIRST_PAUSE)
            return {}
        except BaseException as error:
            if request.connection:
                request.connection.close()
            # A node that awaits a restore can reject the revision before it knows that it is in another cluster.
            if isinstance(error, Refused) and error.reason == "INVALID" and "after" in query:
                raise Refused(str(error), reason="SESSION_OVER") from None
            raise
        response: Json = line["result"]
        self._streams["open"], self._revision = request, response["revision"]
        if self._closed:
            self.close()
        return response


class LeaderWatch(Watch[Holder | None]):
    """Reports the leader of an election, or None for a vacancy."""

    def __init__(self, name: str) -> None:
        """Name the election."""
        super().__init__(f"election {name}", kind="election", name=name)
        self._reported: tuple[int, str] | None = None  # the term and the value; the term of a vacancy is 0

    async def _events(self, calls: Calls) -> list[Holder | None]:
        response, events = await self._read(calls), []
        states: list[Json | None] = []
        if (present := response.get("present")) is not None:
            states.append(next((party for party in present["holders"] if not is_delayed(party)), None))
        for change in response.get("changes", []):
            if change["type"] in ("CHANGE_TYPE_GRANTED", "CHANGE_TYPE_PROCLAIMED"):
                states.append(change)
            elif change.get("end_reason") != "END_REASON_TRANSFERRED":
                states.append(None)
        for state in states:
            leader = parse_holder(state) if state else None
            if (seen := (leader.token, leader.value) if leader else (0, "")) != self._reported:
                self._reported = seen
                events.append(leader)
        return events
