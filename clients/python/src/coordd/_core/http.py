"""As much of HTTP/1.1 as the client needs. The standard library has no HTTP client for asyncio."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from .settings import Endpoint

_MAX_BODY = 64 << 20  # bytes; a node's answer has at most 4 MiB before it becomes JSON
_MAX_IDLE_CONNECTIONS = 64
_MAX_IDLE_SECONDS = 30.0  # less than a node and most proxies allow

# What reading or writing can raise. ValueError is a malformed response, and includes too long a line.
FAILURES = (OSError, EOFError, ValueError)


@dataclass
class Response:
    """A whole response. The names of the headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes


class Connection:
    """A connection that carries one request at a time."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Take over an open connection."""
        self._reader = reader
        self._writer = writer
        self._used_at = time.monotonic()

    def is_usable(self) -> bool:
        """Report whether the connection can carry another request."""
        closed = self._reader.at_eof() or self._writer.is_closing()
        return not closed and time.monotonic() - self._used_at < _MAX_IDLE_SECONDS

    def close(self) -> None:
        """Close the connection at once."""
        self._writer.transport.abort()

    async def exchange(self, path: str, headers: Mapping[str, str], body: bytes | None) -> Response:
        """POST the body, or GET if it is None. The caller has checked that path and headers are printable ASCII."""
        lines = [f"{'GET' if body is None else 'POST'} {path} HTTP/1.1"]
        lines += [f"{name}: {value}" for name, value in headers.items()]
        if body is not None:
            lines += ["Content-Type: application/json", f"Content-Length: {len(body)}"]
        self._writer.write("\r\n".join([*lines, "", ""]).encode("ascii") + (body or b""))
        status, received = await self._read_head()
        response = Response(status, received, await self._read_body(received))
        self._used_at = time.monotonic()
        if received.get("connection", "").lower() == "close":
            self.close()
        return response

    async def _read_head(self) -> tuple[int, dict[str, str]]:
        start = await self._reader.readexactly(5)
        if start != b"HTTP/":
            raise ValueError("it does not answer in HTTP; check the port and TLS, and upgrade coordd if it is older "
                             "than this client")
        try:
            head = await self._reader.readuntil(b"\r\n\r\n")
        except asyncio.LimitOverrunError:
            raise ValueError("the head of its answer is too long") from None
        first, *lines = head.decode("latin-1").rstrip().split("\r\n")
        fields = (line.partition(":") for line in lines)
        return int(first[4:7]), {name.lower(): value.strip() for name, _, value in fields}

    async def _read_body(self, headers: Mapping[str, str]) -> bytes:
        body = bytearray()
        if headers.get("transfer-encoding", "").lower() == "chunked":
            while size := int((await self._reader.readline()).partition(b";")[0], 16):
                _check_size(len(body) + size)
                body += await self._reader.readexactly(size)
                await self._reader.readexactly(2)
            while (await self._reader.readline()).strip():
                pass  # trailers
        elif "content-length" in headers:
            body += await self._reader.readexactly(_check_size(int(headers["content-length"])))
        else:
            while part := await self._reader.read(1 << 16):
                _check_size(len(body) + len(part))
                body += part
        return bytes(body)


def _check_size(size: int) -> int:
    if size > _MAX_BODY:
        raise ValueError("its answer is too large")
    return size


class Pool:
    """The idle connections to one node."""

    def __init__(self, endpoint: Endpoint, tls: Callable[[], ssl.SSLContext] | None) -> None:
        """Begin without connections."""
        self._endpoint = endpoint
        self._tls = tls
        self._idle: list[Connection] = []

    async def take(self) -> Connection:
        """Return an idle connection or a new one. Put it back or close it."""
        while self._idle:
            connection = self._idle.pop()
            if connection.is_usable():
                return connection
            connection.close()
        context = self._tls() if self._tls else None
        return Connection(*await asyncio.open_connection(self._endpoint.host, self._endpoint.port, ssl=context))

    def put(self, connection: Connection) -> None:
        """Keep a connection for another request."""
        self._idle.append(connection)
        if len(self._idle) > _MAX_IDLE_CONNECTIONS:
            self._idle.pop(0).close()

    def clear(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop().close()
