"""Sends a request to the nodes until one gives a final answer (rules K2 and K3)."""

from __future__ import annotations

import asyncio
import json
import math
import time
from dataclasses import dataclass, field
from typing import Any

from ..errors import Refused, Unavailable
from . import http
from .settings import Endpoint, Settings
from .waiting import Instant, Stopped, Turns, within

Json = dict[str, Any]

_MAX_SHORT_REQUESTS = 64  # each has a connection, so a burst of releases would otherwise open thousands

# Seconds.
_ANSWER_LIMIT = 3.0
_FIRST_CONTACT_LIMIT = 5.0
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 1.0
_AVOID_FAILED_LEADER = 60.0
_OUTAGE_GAP = 15.0  # two failures that are further apart belong to different outages


def format_duration(seconds: float) -> str:
    """Return a duration as the API has it."""
    return f"{seconds:.3f}s"


def parse_duration(text: str | None) -> float:
    """Return the seconds of a duration of the API, which may be missing."""
    return float((text or "0s").rstrip("s"))


@dataclass
class Request:
    """A request below /v1/. Without a body it is a GET."""

    path: str
    body: Json | None = None
    wait: float = 0  # seconds after which the node shall answer WAITING
    in_doubt: bool = False  # an attempt without a final answer may have taken effect, or may still arrive
    sent: Instant = field(default_factory=Instant)  # when the last attempt began


class Repeat(Exception):
    """The request must be sent again: to the same node after `delay` seconds, or to the next one if that is None."""

    def __init__(self, fault: str, delay: float | None = None) -> None:
        """Make the error."""
        super().__init__(fault)
        self.delay = delay


class _Waiting(Repeat):
    """The call still waits in the cluster."""


class Node:
    """What the client knows about a node."""

    def __init__(self, endpoint: Endpoint, settings: Settings) -> None:
        """Begin without connections."""
        self.address = str(endpoint)
        self.pool = http.Pool(endpoint, settings.tls)
        self.fault = ""  # of the last attempt
        self.failed_at = -math.inf


class Nodes:
    """The nodes of one cluster."""

    def __init__(self, settings: Settings) -> None:
        """Begin with the first endpoint."""
        self._settings = settings
        self._nodes = [Node(endpoint, settings) for endpoint in settings.endpoints]
        self.current = self._nodes[0]
        self._cluster = settings.cluster
        self._ever_answered = False
        self._short_requests = Turns(_MAX_SHORT_REQUESTS)
        # All requests share the start of an outage. Otherwise those that wait for each other would add up their limits.
        self._outage_began = math.inf

    async def send(self, request: Request) -> Json:
        """Return the answer to a request. Raise Refused, or Unavailable after the outage limit."""
        began, failures, pause = time.monotonic(), 0, _FIRST_PAUSE
        while True:
            try:
                return await self._attempt_in_turn(request)
            except _Waiting:
                began, failures, pause = time.monotonic(), 0, _FIRST_PAUSE
                continue
            except Repeat as repeat:
                delay = repeat.delay
            failures += 1
            if delay is None and failures % len(self._nodes) == 0:
                delay, pause = pause, min(2 * pause, _LONGEST_PAUSE)
            await asyncio.sleep(delay or 0)
            limit = self._settings.outage_limit
            if not self._ever_answered:
                limit = min(limit, _FIRST_CONTACT_LIMIT)
            if failures >= len(self._nodes) and time.monotonic() - min(began, self._outage_began) >= limit:
                raise Unavailable(f"no node has served this client for {limit:g} s{self.faults()}; "
                                  "check that coordd runs, and the endpoints (COORD_ENDPOINTS)")

    async def attempt(self, node: Node, request: Request) -> Json:
        """Send a request once, and return its answer. Raise Refused or Repeat."""
        was_in_doubt, request.sent = request.in_doubt, Instant()
        try:
            response = await self._exchange(node, request)
        except Stopped:
            raise self._failed(node, "no answer in time") from None
        except EOFError:
            raise self._failed(node, "it closed the connection") from None
        except http.FAILURES as error:
            raise self._failed(node, str(error) or type(error).__name__) from None
        body = _parse(response)
        if body is None:
            raise self._failed(node, f"its answer with status {response.status} is not one of coordd")
        if response.status == 200:
            self._follow(node, response)
            request.in_doubt = was_in_doubt
            return body

        refusal = body["error"]
        reason, message = refusal.get("reason", ""), str(refusal.get("message", ""))
        if reason == "WRONG_CLUSTER":
            request.in_doubt = was_in_doubt
            raise self._failed(node, message)
        self._ever_answered = True
        if reason == "WAITING":
            self._served(node)
            raise _Waiting(message)
        if response.status == 429 and refusal.get("repeat"):
            request.in_doubt, node.fault = was_in_doubt, message
            raise Repeat(message, max(parse_duration(refusal.get("retry_after")), _FIRST_PAUSE))
        if response.status == 503 or refusal.get("repeat"):
            raise self._failed(node, message)
        self._served(node)
        request.in_doubt = was_in_doubt
        raise Refused(message, reason=reason, metadata=refusal.get("metadata"))

    def move_on(self, node: Node) -> Node:
        """Leave a node that has failed or is slow, and return the next one."""
        following = self._nodes[(self._nodes.index(node) + 1) % len(self._nodes)]
        if self.current is node:
            self.current = following
        return following

    def faults(self) -> str:
        """Return what is wrong with each node, in parentheses after a space, or ""."""
        faults = "; ".join(f"{node.address}: {node.fault}" for node in self._nodes if node.fault)
        return f" ({faults})" if faults else ""

    def close(self) -> None:
        """Close the idle connections."""
        for node in self._nodes:
            node.pool.clear()

    async def _attempt_in_turn(self, request: Request) -> Json:
        if request.wait:
            return await self.attempt(self.current, request)
        await self._short_requests.enter(math.inf)
        try:
            return await self.attempt(self.current, request)
        finally:
            self._short_requests.leave()

    async def _exchange(self, node: Node, request: Request) -> http.Response:
        headers = {"Host": node.address}
        if request.wait:
            headers["Prefer"] = f"wait={round(request.wait, 3):g}"
        if self._cluster:
            headers["Coord-Cluster"] = self._cluster
        if self._settings.token:
            headers["Authorization"] = f"Bearer {self._settings.token()}"
        body = None if request.body is None else json.dumps(request.body, separators=(",", ":")).encode()

        async def exchange() -> http.Response:
            connection = await within(node.pool.take(), _ANSWER_LIMIT, discard=node.pool.put)
            request.in_doubt = True
            try:
                response = await connection.exchange(f"/v1/{request.path}", headers, body)
            except BaseException:
                connection.close()
                raise
            node.pool.put(connection)
            return response

        return await within(exchange(), _ANSWER_LIMIT + request.wait)

    def _follow(self, node: Node, response: http.Response) -> None:
        """Learn the cluster and its leader from a successful answer."""
        cluster = response.headers.get("coord-cluster", "")
        if not self._cluster and cluster.isascii() and cluster.isprintable():
            self._cluster = cluster
        # An id may have a second part, which the program need not name.
        if cluster and any(ours != its for ours, its in zip(self._cluster.split("/"), cluster.split("/"))):
            raise self._failed(node, f"it belongs to cluster {cluster}, not {self._cluster}")
        self._ever_answered = True
        self._served(node)
        leader = response.headers.get("coord-leader")
        for other in self._nodes:
            if other.address == leader and time.monotonic() - other.failed_at > _AVOID_FAILED_LEADER:
                self.current = other

    def _served(self, node: Node) -> None:
        node.fault, self._outage_began = "", math.inf

    def _failed(self, node: Node, fault: str) -> Repeat:
        now = time.monotonic()
        if now - max(other.failed_at for other in self._nodes) > _OUTAGE_GAP:
            self._outage_began = now
        self._outage_began = min(self._outage_began, now)
        node.fault, node.failed_at = fault, now
        node.pool.clear()
        self.move_on(node)
        return Repeat(fault)


def _parse(response: http.Response) -> Json | None:
    """Return the body, or None if it is not one of coordd, such as the error page of a proxy."""
    try:
        body = json.loads(response.body)
    except ValueError:
        return None
    if isinstance(body, dict) and (response.status == 200 or isinstance(body.get("error"), dict)):
        return body
    return None
