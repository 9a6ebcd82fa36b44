"""The addresses of one endpoint, and the connections to them (rules K2 and K25)."""

import contextlib
import ipaddress
import math
import os
import socket
import ssl
from collections.abc import Callable

from ..errors import Refused
from . import native
from .http import Address, Connection
from .settings import Endpoint
from .waiting import Deadline, Flag, Instant, Stopped, sleep, within

_MAX_IDLE_CONNECTIONS = 64
_SPARE_FILES = 64  # that more than a few waits leave to renewals and to the program
_ADDRESS_SHARE = 1 / 6  # of the timeout, to connect to an address if there is another one to try

# Seconds.
_LOOKUP_INTERVAL = 1.0
_TICK = 1.0
_PAUSE = 5.0  # a longer gap between two ticks means that the process was frozen


class Pool:
    """The idle connections to one node. One of them is kept for renewals, in case the process runs out of files."""

    def __init__(self, endpoint: Endpoint, tls: Callable[[], ssl.SSLContext] | None) -> None:
        """Begin without connections."""
        self._endpoint = endpoint
        self._tls = tls
        self._idle: list[Connection] = []
        self._reserved: list[Connection] = []
        self._closed = False
        self._filled = Flag()  # wakes `maintain`, which replaces it
        self._ticked = Instant()
        self._addresses: dict[Address, float] = {}  # with the time of the last failure
        self._looked_up = Flag()
        self._lookup_error = ""
        self._next_lookup = -math.inf
        with contextlib.suppress(ValueError):  # it is a name
            family = socket.AF_INET if ipaddress.ip_address(endpoint.host).version == 4 else socket.AF_INET6
            self._addresses, self._next_lookup = {(family, (endpoint.host, endpoint.port)): -math.inf}, math.inf

    def take(self, renewal: bool) -> Connection | None:
        """Return an idle connection, if there is one. Put it back or close it."""
        self._tick()
        while connection := renewal and _pop(self._reserved) or _pop(self._idle):
            if connection.is_usable():
                return connection
            connection.close()
        return None

    def is_connected(self) -> bool:
        """Report whether a renewal would find a usable connection, and reserve that connection."""
        if connection := self.take(True):
            self.put(connection, True)
        return bool(connection)

    async def connect(self, seconds: float) -> Connection:
        """Return a new connection, or raise Stopped after that long. Put it back or close it."""
        deadline = Deadline(seconds)
        *others, last = await within(self._resolve(), seconds)
        slow = []
        for address in others:
            with native.suppress(OSError):
                try:
                    return await within(self._connect(address, seconds * _ADDRESS_SHARE), deadline.left())
                except Stopped:
                    slow.append(address)
            if deadline.left() <= 0:
                raise Stopped
        if slow:  # if the last address refuses the connection, a slow one gets the remaining time
            with native.suppress(OSError):
                return await within(self._connect(last, math.inf), deadline.left())
            last = slow[0]
        return await within(self._connect(last, math.inf), deadline.left())

    def put(self, connection: Connection, renewal: bool) -> None:
        """Keep a connection for another request."""
        if not self._filled.is_set:  # an empty pool does not tick, which must not look like a pause
            self._tick()
        if renewal and not self._reserved:
            self._reserved.append(connection)
        elif len(self._idle) < _MAX_IDLE_CONNECTIONS:
            self._idle.append(connection)
        else:
            connection.close()
        self._filled.set()
        if self._closed:
            self.close()

    def avoid(self, address: Address) -> None:
        """Try this address last, and close the idle connections: behind a proxy, new ones may reach another node."""
        self._addresses[address] = native.monotonic()
        self.clear()

    def close(self) -> None:
        """Close the idle connections, and all that are put back later."""
        self._closed = True
        self.clear()

    def clear(self) -> None:
        """Close the idle connections."""
        while connection := _pop(self._idle) or _pop(self._reserved):
            connection.close()

    async def maintain(self) -> None:
        """Detect pauses and close expired connections. This never returns, and sleeps while the pool is empty."""
        while True:
            self._filled = Flag()
            if not (self._idle or self._reserved):
                await self._filled.wait()
            await sleep(_TICK)
            self._tick()
            _close_expired(self._idle)
            _close_expired(self._reserved)

    def _tick(self) -> None:
        """Close the idle connections after a pause, during which a load balancer may have silently dropped them."""
        if (gap := self._ticked.age()) > _PAUSE:
            self.clear()
        if gap >= _TICK / 2:  # keeps the call cheap for a busy client
            self._ticked = Instant()

    async def _connect(self, address: Address, seconds: float) -> Connection:
        connection = Connection(address)
        try:
            await within(connection.connect(), seconds)
            if self._tls:
                await connection.start_tls(self._tls(), self._endpoint.host)
        except BaseException:
            self._addresses[address] = native.monotonic()
            connection.close()
            raise
        return connection

    async def _resolve(self) -> list[Address]:
        """Return the known addresses, the best first. Wait for the resolver only if there are none."""
        if native.monotonic() >= self._next_lookup:
            self._looked_up = done = Flag()
            self._next_lookup = math.inf
            try:
                native.start_thread(lambda: self._look_up(done))
            except RuntimeError:  # the interpreter exits
                self._look_up(done)
        if not self._addresses:
            await self._looked_up.wait()
        if addresses := dict(self._addresses):
            return sorted(addresses, key=addresses.__getitem__)
        raise OSError(self._lookup_error)

    def _look_up(self, done: Flag) -> None:
        try:
            getaddrinfo = native.original("socket", "getaddrinfo")
            found = getaddrinfo(self._endpoint.host, self._endpoint.port, type=socket.SOCK_STREAM)
            self._addresses = {(family, at): self._addresses.get((family, at), -math.inf) for family, *_, at in found}
        except (OSError, ValueError) as error:
            self._lookup_error = str(error)
        finally:
            self._next_lookup = native.monotonic() + _LOOKUP_INTERVAL
            done.set()


def check_files(connection: Connection) -> None:
    """Refuse a wait on one of the last files. A new file gets the lowest free number, so the number tells."""
    limit = os.sysconf("SC_OPEN_MAX") if hasattr(os, "sysconf") else -1
    if 0 < limit <= connection.fileno + min(_SPARE_FILES, limit // 4):
        raise Refused(f"too many blocked calls for this process's limit of {limit:,} open files; raise the limit "
                      "(ulimit -n), or wait for fewer objects at a time", reason="LIMIT", metadata={"limit": "files"})


def _close_expired(connections: list[Connection]) -> None:
    for connection in list(connections):
        if connection.usable_until <= native.monotonic():
            with contextlib.suppress(ValueError):  # another thread has taken it
                connections.remove(connection)
                connection.close()


def _pop(connections: list[Connection]) -> Connection | None:
    try:
        return connections.pop()
    except IndexError:
        return None
