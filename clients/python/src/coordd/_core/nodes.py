"""Sends a request to the nodes until one gives a final answer (rules K2, K3 and K18)."""

import functools
import json
import math
from dataclasses import dataclass, field

from ..errors import Refused, Unavailable
from . import http, native
from .events import Log
from .messages import Json, parse_answer, parse_duration, parse_refusal
from .pool import Pool, check_files
from .settings import Endpoint, Settings
from .timeouts import Timeouts, clamp
from .waiting import Flag, Instant, Stopped, Turns, jitter, within

_MAX_SHORT_REQUESTS = 64  # each has a connection, so a burst of releases would otherwise open thousands
_FEW_WAITS, MANY_WAITS = 16, 100
_REPEATS_PER_SECOND = 10  # of many waits together

# Seconds.
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 1.0
_LONGEST_POLL = 50.0  # most proxies allow a minute
_FIRST_CONTACT_LIMIT, _SLOW_FIRST_CONTACT_LIMIT = 5.0, 15.0
_SKIP = 3.0  # for so long after a node has missed a survey, failover prefers the others
_DISTRUST = 60.0  # for so long after a failure, a node is not followed as the leader, and gets no longer polls

RESTORED = "the cluster was restored from a backup"


@dataclass(eq=False)
class Request:
    """A request below /v1/. Without a body it is a GET."""

    path: str
    body: Json | None = None
    cluster: str = ""  # the only cluster in which it has a meaning; in a restored one, its answer is SESSION_OVER
    wait: float = 0  # seconds after which the node shall answer WAITING
    delay: float = 0  # seconds for which the node may keep a request without `wait`
    timeout: float = 0  # seconds to connect, and again to respond; see timeouts.clamp
    traceparent: str = ""
    renewal: bool = False  # it may use the reserved connection
    one_round: bool = False  # each node is tried only once
    stream: bool = False  # the answer is the first line; the caller reads the others from `connection`, and closes it
    outlasts_outage: bool = False  # the outage limit does not apply
    in_doubt: bool = False  # an attempt without a final answer may have taken effect, or may still arrive
    parked: bool = False  # a node has responded with WAITING
    # Of the last attempt:
    token: str = field(default="", repr=False)
    sent: Instant = field(init=False)
    node: Node = field(init=False)
    moved: Flag = field(init=False)  # ends it, because another node leads now
    connection: http.Connection | None = None
    rejected: bool = False  # coordd has responded with an error, so the connection works


@dataclass
class Survey:
    """One round of status requests to all endpoints, which concurrent requests share (rule K28)."""

    wanted: Flag = field(default_factory=Flag)
    done: Flag = field(default_factory=Flag)
    timeout: float = 0


class Repeat(Exception):
    """The request must be sent again: to the same node after `delay` seconds, or to the next one if that is None."""

    def __init__(self, fault: str, delay: float | None = None) -> None:
        """Make the error."""
        super().__init__(fault)
        self.delay = delay


class _Outdated(Repeat):
    """The leader or the credentials have changed. The node of the request has not failed."""


class _Waiting(Repeat):
    """The call still waits in the cluster."""


class Node:
    """What the client knows about a node."""

    def __init__(self, endpoint: Endpoint, settings: Settings) -> None:
        """Begin without connections."""
        self.address = str(endpoint)
        self.pool = Pool(endpoint, settings.tls)
        self.fault = ""  # of the last attempt
        self.reason: str | None = None  # of that fault, if coordd has answered
        self.failed_at = -math.inf
        self.missed_at = -math.inf  # when a survey ended without a usable status from it
        self.silent_since = math.inf  # the start of the first request that was cancelled since its last response
        self.timed_out = False  # its last connection failure was a timeout, so it may only be slow
        self.fails = Flag()  # set and replaced by the next failure
        self.moved = Flag()  # set and replaced when the client moves to a new leader at another node

    def is_trusted(self) -> bool:
        """Report whether the node has not failed lately."""
        return native.monotonic() - max(self.failed_at, self.missed_at) > _DISTRUST


class Nodes:
    """The nodes of one cluster."""

    def __init__(self, settings: Settings, log: Log) -> None:
        """Begin with the first endpoint."""
        self._settings = settings
        self._log = log
        self.all = [Node(endpoint, settings) for endpoint in settings.endpoints]
        self.current = self.all[0]
        self.cluster = settings.cluster
        self.discovered = len(self.all) == 1  # no survey is needed
        self.survey = Survey()  # the running or next one
        self.conflict = ""  # why the last survey rejected the endpoints
        self.waiting: set[Request] = set()  # the calls that may wait in the cluster
        self.answered = Flag()  # by any node
        self.timeouts = Timeouts()
        self._new_leader = Flag()  # set and replaced by `move_to`
        self._moved_at = -math.inf  # requests from before do not change the current node
        self._replaced_at = math.inf  # since when all endpoints have been ready nodes of unrelated clusters
        self._direct = False  # the endpoints are nodes, so a new connection would not reach another one
        self._short_requests = Turns(_MAX_SHORT_REQUESTS)

    async def send(self, request: Request) -> Json:
        """Return the answer to a request. Raise Refused, or Unavailable after the outage limit."""
        began, failures, pause = native.monotonic(), 0, FIRST_PAUSE
        least_timeout = request.timeout
        while True:
            if not self.discovered and failures % len(self.all) == 0:
                await self._await_survey(max(least_timeout, self._timeout(request, native.monotonic() - began)))
            new_leader = self._new_leader
            request.timeout = max(least_timeout, self._timeout(request, native.monotonic() - began))
            try:
                if request.wait:
                    return await self.attempt(request)
                return await self._short_requests.run(lambda: self.attempt(request))
            except _Waiting:
                began, failures, pause = native.monotonic(), 0, FIRST_PAUSE
                continue
            except Repeat as repeat:
                delay = repeat.delay
                self._log.report("retry", node=request.node.address, path=request.path, reason=str(repeat))
                if isinstance(repeat, _Outdated):
                    continue
            if not failures and request.wait:  # a prolonged poll is no part of the outage
                began = max(began, native.monotonic() - request.wait - clamp(request.timeout))
            failures += 1
            if delay is None and failures % len(self.all) == 0:
                if await self._follow_restore():
                    continue
                delay, pause = jitter(pause), min(2 * pause, LONGEST_PAUSE)
            if request.one_round and failures >= len(self.all):
                raise Unavailable(f"no node is available{self.faults()}; {self._advice()}")
            await new_leader.wait(delay or 0)
            # All requests share an outage. Otherwise those that wait for each other would add up their limits.
            outage, limit = max(native.monotonic() - began, self.timeouts.outage()), self._outage_limit(request)
            if failures >= len(self.all) and outage >= limit:
                raise Unavailable(f"no node has been available for {limit:g} s{self.faults()}; {self._advice()}")

    async def attempt(self, request: Request, node: Node | None = None) -> Json:
        """Send a request once, and return its answer. Raise Refused or Repeat.

        Without a node, it goes to the current one, and ends if another one becomes the leader.
        """
        if node:
            request.moved = Flag()
        else:
            while not node or node is not self.current:  # otherwise it could miss a `move_to` in another thread
                node = self.current
                request.moved = node.moved
        was_in_doubt, cluster = request.in_doubt, self.cluster
        request.sent, request.node, request.rejected = Instant(), node, False
        if request.cluster not in ("", cluster):
            raise Refused(RESTORED, reason="SESSION_OVER")
        try:
            head, content = await self._exchange(node, request, cluster)
        except (Stopped, *http.FAILURES) as error:
            node.timed_out = isinstance(error, Stopped)
            raise self.failed(request, fault_of(error)) from None
        except GeneratorExit:
            self._cancelled(request)
            raise
        node.silent_since = math.inf
        body = parse_answer(head.status, content)
        if body is None:
            raise self.failed(request, f"the response (status {head.status}) is not from a coordd server")
        if "error" not in body:
            self._follow(request, head)
            request.in_doubt = was_in_doubt
            return body
        raise self._rejection(request, head.status, body["error"], was_in_doubt)

    def failed(self, request: Request, fault: str, reason: str | None = None) -> Repeat:
        """Note that the node of a request has failed it, unless the client has moved to a new leader meanwhile."""
        if request.stream and request.connection:
            request.connection.close()
        if request.moved.is_set:
            return _Outdated("the leader changed")
        node, now = request.node, native.monotonic()
        self.timeouts.failed()
        following = self.move_on(request)
        if not node.fault:
            self._log.report("failover", node=node.address, next=following.address, reason=fault)
        node.fault, node.reason, node.failed_at, node.silent_since = fault, reason, now, math.inf
        fails, node.fails = node.fails, Flag()
        fails.set()
        return Repeat(fault)

    def after(self, node: Node) -> Node:
        """Return the next node in the order of the endpoints, preferring those that have not just missed a survey."""
        index, now = self.all.index(node), native.monotonic()
        return min(self.all[index + 1:] + self.all[:index], key=lambda n: now - n.missed_at < _SKIP, default=node)

    def trusted(self, address: object) -> Node | None:
        """Return the node with this address, unless it has failed lately."""
        return next((node for node in self.all if node.address == address and node.is_trusted()), None)

    def move_on(self, request: Request) -> Node:
        """Leave the node that has failed a request or is slow with it, and return the next one."""
        node = request.node
        if request.connection and not (request.rejected and self._direct):
            node.pool.avoid(request.connection.address)
        # A new leader fails the requests that it had forwarded to the old one, which may be the next node.
        if request.sent.monotonic < self._moved_at:
            return self.current
        following = self.after(node)
        if self.current is node:
            self.current = following
        return following

    def move_to(self, leader: Node) -> None:
        """Make a node the current one, and repeat the requests at all others there (rule K19)."""
        self._moved_at, self.current = native.monotonic(), leader
        for node in self.all:
            if node is not leader:
                moved, node.moved = node.moved, Flag()
                moved.set()
        new_leader, self._new_leader = self._new_leader, Flag()
        new_leader.set()

    async def inquire(
        self, node: Node, path: str, cluster: str, seconds: float = 0, timeout: float = 0, renewal: bool = False
    ) -> tuple[str, Json]:
        """GET from a node that may wait so long, and record no fault. Return its cluster and answer, or empty ones."""
        request = Request(path, delay=seconds, timeout=max(timeout, self.timeouts.outage()), renewal=renewal)
        request.moved = Flag()
        with native.suppress(Stopped, *http.FAILURES):
            head, content = await self._exchange(node, request, cluster)
            return head.cluster, parse_answer(head.status, content) or {}
        return "", {}

    def faults(self) -> str:
        """Return what is wrong with each node, in parentheses after a space, or ""."""
        faults = "; ".join(f"{node.address}: {node.fault}" for node in self.all if node.fault)
        return f" ({faults})" if faults else ""

    def are_of_another_cluster(self) -> bool:
        """Report whether the endpoints conflict, or every node has failed because it belongs to another cluster."""
        return bool(self.conflict) or all(node.fault and node.reason == "WRONG_CLUSTER" for node in self.all)

    def check_cluster(self, what: str) -> None:
        """Raise Refused if another cluster has served all endpoints for the outage limit, which ends all loops."""
        if native.monotonic() - self._replaced_at >= self._settings.outage_limit:
            raise Refused(f"{what}: the endpoints belong to another cluster{self.faults()}; {self._advice()}",
                          reason="WRONG_CLUSTER")

    def close(self) -> None:
        """Close the idle connections."""
        for node in self.all:
            node.pool.close()

    async def _await_survey(self, timeout: float) -> None:
        survey = self.survey
        survey.timeout = timeout
        survey.wanted.set()
        await survey.done.wait()
        if conflict := self.conflict:
            raise Unavailable(conflict)

    def _cancelled(self, request: Request) -> None:
        """Leave a silent node even if every caller gives up before the attempt timeout."""
        if not (request.wait or request.renewal):
            node = request.node
            node.silent_since = min(node.silent_since, request.sent.monotonic)
            if native.monotonic() - node.silent_since >= clamp(request.timeout):
                self.failed(request, fault_of(Stopped()))

    def _outage_limit(self, request: Request) -> float:
        limit = math.inf if request.outlasts_outage else self._settings.outage_limit
        if self.answered.is_set:
            return limit
        return min(limit, _SLOW_FIRST_CONTACT_LIMIT if any(n.timed_out for n in self.all) else _FIRST_CONTACT_LIMIT)

    def _timeout(self, request: Request, elapsed: float) -> float:
        """Return for how long the request or the client has been failing, but at most the rest of the outage limit."""
        if request.one_round:  # one silent node must not use up the time of the others
            return 0
        return min(max(elapsed - request.wait, self.timeouts.outage()), self._outage_limit(request) - elapsed)

    def _rejection(self, request: Request, status: int, refusal: Json, was_in_doubt: bool) -> Repeat | Refused:
        """Record an error response from coordd, and return its exception."""
        node, reason, message = request.node, refusal["reason"], str(refusal.get("message", ""))
        if reason == "WRONG_CLUSTER":
            request.in_doubt = was_in_doubt
            return self.failed(request, message, reason)
        self.answered.set()
        request.rejected = True
        if reason == "WAITING":
            self._served(node)
            request.parked = True
            return _Waiting(message)
        # The cluster remembers that a quota has rejected a request ID, so a retry could never succeed.
        repeat = refusal.get("repeat") and not (reason == "LIMIT" and "resource" in (refusal.get("metadata") or {}))
        if status == 429 and repeat:
            request.in_doubt, node.fault, node.reason = was_in_doubt, message, reason
            return Repeat(message, max(parse_duration(refusal.get("retry_after")), FIRST_PAUSE))
        if status == 503 or repeat:
            if status == 503 and reason == "OVERLOADED":  # it has not fetched the key that signed the token
                request.in_doubt = was_in_doubt
            return self.failed(request, message, reason)
        request.in_doubt = was_in_doubt
        rotated = reason in ("UNAUTHENTICATED", "FORBIDDEN") and self._credentials_changed(request)
        if reason == "UNAUTHENTICATED":  # explains the loss of the holds that cannot be renewed
            node.fault, node.reason = message, reason
            self.timeouts.served()
        else:
            self._served(node)
        if rotated or reason == "UNAUTHENTICATED":  # only a new connection presents a new certificate
            node.pool.clear()
        return _Outdated("the credentials changed") if rotated else parse_refusal(refusal)

    def _credentials_changed(self, request: Request) -> bool:
        token, tls, connection = self._settings.token, self._settings.tls, request.connection
        return bool(token and token() != request.token or tls and connection and tls() is not connection.tls_context)

    async def _exchange(self, node: Node, request: Request, cluster: str) -> tuple[http.Head, bytearray]:
        wait, stops = request.wait, []
        if wait and len(self.waiting) > MANY_WAITS and node.is_trusted():  # rule K8
            wait, stops = max(wait, min(len(self.waiting) / _REPEATS_PER_SECOND, _LONGEST_POLL)), [node.fails]
        headers = self._headers(node, request, cluster, wait)
        body = None if request.body is None else json.dumps(request.body)
        timeout, reserve, dialed, request.connection = clamp(request.timeout), request.renewal, None, None
        # A late renewal still counts, and saves its connection (rule K6).
        renewal_timeout = clamp(self._settings.ttl) if request.renewal else 0
        if not (connection := node.pool.take(request.renewal)):
            timeout, dialed = clamp(max(timeout, self.timeouts.new_connection)), native.monotonic()
            if self._direct:  # starting the handshake again would only add to the node's work
                timeout = max(timeout, renewal_timeout)
            connection = await within(node.pool.connect(timeout), math.inf, request.moved)
        timeout = max(timeout, renewal_timeout)
        try:
            if wait and len(self.waiting) > _FEW_WAITS:
                check_files(connection)
            if dialed:
                request.sent = Instant()  # connection setup does not count against a lease
            request.connection, request.in_doubt = connection, True
            exchange = connection.exchange(f"/v1/{request.path}", headers, body, request.stream)
            head, content = await within(exchange, timeout + request.delay + wait, request.moved, *stops)
        except BaseException as error:
            connection.close()
            if isinstance(error, Stopped) and stops and stops[0].is_set:
                raise _Waiting("another request to this node failed") from None
            raise
        if dialed and head.status == 200 and not (wait or request.delay):
            self.timeouts.connected(native.monotonic() - dialed)
        if self.timeouts.new_connection and request.path == "sessions:open":
            reserve = True  # the lease could expire before its renewal has opened another connection
        if not request.stream:
            node.pool.put(connection, reserve)
        elif head.status != 200:
            connection.close()
        return head, content

    def _headers(self, node: Node, request: Request, cluster: str, wait: float) -> str:
        headers = f"Host: {node.address}\r\n"
        if wait:
            headers += _prefer(wait)
        if cluster:
            headers += f"Coord-Cluster: {cluster}\r\n"
        if request.traceparent:
            headers += f"traceparent: {request.traceparent}\r\n"
        if self._settings.token:
            request.token = self._settings.token()
            headers += f"Authorization: Bearer {request.token}\r\n"
        return headers

    def _follow(self, request: Request, head: http.Head) -> None:
        """Learn the cluster and its leader from a successful answer."""
        if head.cluster and head.cluster != self.cluster:
            self.cluster = self.cluster or head.cluster
            if not same_cluster(self.cluster, head.cluster):
                raise self.failed(request, f"it belongs to cluster {head.cluster}, not {self.cluster}", "WRONG_CLUSTER")
        self.discovered, self.conflict = True, ""
        if not self.answered.is_set:
            self.answered.set()
        self._served(request.node)
        self._direct = self._direct or len(self.all) > 1 and any(node.address == head.leader for node in self.all)
        if head.leader != self.current.address and request.sent.monotonic >= self._moved_at:
            if leader := self.trusted(head.leader):
                self.current = leader

    async def _follow_restore(self) -> bool:
        """Move to the one cluster that was restored from ours, if no node of ours answers. Report whether it has."""
        old, statuses = self.cluster, await self._other_clusters()
        found = {cluster or old: node for node, (cluster, status) in statuses.items()
                 if old.partition("/")[0] in [status.get("cluster_id"), *status.get("restored_from", [])]
                 and not self._settings.cluster}
        replaced = not found and sum(bool(status.get("ready")) for _, status in statuses.values()) == len(self.all)
        self._replaced_at = min(self._replaced_at, native.monotonic()) if replaced else math.inf
        if len(found) == 1 and old not in found and self.cluster == old:
            [(self.cluster, self.current)] = found.items()
            self._served(self.current)
            self._log.report("restored", node=self.current.address, cluster=self.cluster)
        return self.cluster != old

    async def _other_clusters(self) -> dict[Node, tuple[str, Json]]:
        """Return the cluster and status of each node that responds, or nothing if one of them might be ours."""
        reasons = {node: node.reason for node in self.all if node.reason is not None}
        if not all(node.fault for node in self.all) or "WRONG_CLUSTER" not in reasons.values():
            return {}
        statuses = {node: await self.inquire(node, "status", "") for node in reasons}
        ours = any(reason != "WRONG_CLUSTER" and statuses[node][1].get("cluster_id") != ""  # an empty node is nobody's
                   for node, reason in reasons.items())
        return {} if ours else statuses

    def _served(self, node: Node) -> None:
        node.fault, self._replaced_at = "", math.inf
        self.timeouts.served()

    def _advice(self) -> str:
        if not self._settings.cluster and self.are_of_another_cluster():
            return "if the cluster was replaced, create a new client or restart the program"
        return "check that coordd is running and the endpoints (COORD_ENDPOINTS) are correct"


def same_cluster(a: str, b: str) -> bool:
    """Compare two cluster IDs. An ID may have a second part, which the program need not name."""
    return all(ours == its for ours, its in zip(a.split("/"), b.split("/")))


def fault_of(error: BaseException) -> str:
    """Say what an error of a connection means, or raise it if it is an alarm of the program."""
    native.raise_if_alarm(error)
    known = {Stopped: "no response in time", EOFError: "the node closed the connection"}
    return next((text for kind, text in known.items() if isinstance(error, kind)), str(error) or type(error).__name__)


@functools.lru_cache(maxsize=16)
def _prefer(wait: float) -> str:
    return f"Prefer: wait={round(wait, 3):g}\r\n"
