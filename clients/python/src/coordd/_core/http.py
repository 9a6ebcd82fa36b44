"""As much of HTTP/1.1 as the client needs. `http.client` can only block its thread."""

from __future__ import annotations

import _thread
import contextlib
import os
import socket
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from . import native
from .waiting import Wait

Address = tuple[int, Any]  # the family, and the address of a socket

_MAX_HEAD = 64 << 10  # bytes
_MAX_BODY = 64 << 20  # bytes; a node's answer has at most 4 MiB before it becomes JSON
_READ_SIZE = 64 << 10
_MAX_IDLE_SECONDS = 30.0  # less than a node and most proxies allow

# What reading or writing can raise. ValueError is a malformed response.
FAILURES = (OSError, EOFError, ValueError)


@dataclass
class Response:
    """A response. The names of the headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes = b""


class Connection:
    """A connection that carries one request at a time. Only `abort` may be called by another thread than its user."""

    def __init__(self, address: Address) -> None:
        """Make the socket. Call `connect` next, and `close` in the end."""
        self.address = address
        self._socket = native.new_socket(address[0])
        self.fileno = self._socket.fileno()
        self._closing = _thread.RLock()  # type: ignore[attr-defined]
        self._tls: ssl.SSLObject | None = None
        self._received = bytearray()
        self._body = bytearray()
        self._framing: int | str = 0  # of the rest of the body: its length, "chunked", or "close"
        self._usable_until = 0.0

    async def connect(self) -> None:
        """Wait for the TCP connection."""
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(BlockingIOError, InterruptedError):
            self._socket.connect(self.address[1])
        while True:
            await Wait(self, native.WRITE)
            if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
            with native.suppress(OSError):  # it still connects
                self._socket.getpeername()
                return

    async def start_tls(self, context: ssl.SSLContext, host: str) -> None:
        """Make the handshake. TLS works on buffers, because gevent would bind an SSLSocket to one thread."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return self._tls.do_handshake()  # its last message leaves with the first request
            await self._send(self._outgoing.read())
            self._incoming.write(await self._receive())

    def is_usable(self) -> bool:
        """Report whether the connection can carry another request."""
        try:
            self._socket.recv(1)
        except OSError as error:
            native.raise_if_alarm(error)
            return isinstance(error, BlockingIOError) and not self._received and native.monotonic() < self._usable_until
        return False

    def abort(self) -> None:
        """Wake the thread that waits for the connection, which is of no use afterwards."""
        if self._closing.acquire(blocking=False):  # otherwise its number could be that of another file by now
            try:
                with native.suppress(OSError):
                    self._socket.shutdown(socket.SHUT_RDWR)
            finally:
                self._closing.release()

    def close(self) -> None:
        """Close the connection at once."""
        with self._closing:
            self._socket.close()

    async def exchange(self, path: str, headers: Mapping[str, str], body: bytes | None, stream: bool) -> Response:
        """POST the body, or GET if it is None. The caller has checked that path and headers are printable ASCII.

        The response of a stream has only the first line, and `read_line` returns the others.
        """
        lines = [f"{'GET' if body is None else 'POST'} {path} HTTP/1.1"]
        lines += [f"{name}: {value}" for name, value in headers.items()]
        if body is not None:
            lines += ["Content-Type: application/json", f"Content-Length: {len(body)}"]
        data = "\r\n".join([*lines, "", ""]).encode("ascii") + (body or b"")
        if self._tls:
            self._tls.write(data)
            data = self._outgoing.read()
        await self._send(data)
        while (response := await self._read_head()).status < 200:
            pass
        if stream and response.status == 200:
            response.body = await self.read_line()
            return response
        while self._framing:
            await self._read_part()
        response.body = _cut(self._body, len(self._body))
        keep = response.headers.get("connection", "").lower() != "close"
        self._usable_until = native.monotonic() + _MAX_IDLE_SECONDS if keep else 0
        return response

    async def read_line(self) -> bytes:
        """Return the next line of the body."""
        while (end := self._body.find(b"\n")) < 0:
            if not self._framing:
                raise EOFError
            await self._read_part()
        return _cut(self._body, end + 1)

    async def _read_head(self) -> Response:
        if await self._read_exactly(5) != b"HTTP/":
            raise ValueError("it does not answer in HTTP; check the port and TLS, and upgrade coordd if it is older "
                             "than this client")
        first, *lines = (await self._read_until(b"\r\n\r\n")).decode("latin-1").rstrip().split("\r\n")
        fields = (line.partition(":") for line in lines)
        status, headers = int(first[4:7]), {name.lower(): value.strip() for name, _, value in fields}
        if status < 200 or status in (204, 304):
            self._framing = 0
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            self._framing = "chunked"
        else:
            self._framing = int(headers["content-length"]) if "content-length" in headers else "close"
        return Response(status, headers)

    async def _read_part(self) -> None:
        if isinstance(self._framing, int):
            self._body += await self._read_exactly(self._framing)
            self._framing = 0
        elif self._framing == "close":
            try:
                self._body += await self._read_exactly(len(self._received) or 1)
            except EOFError:
                self._framing = 0
        elif size := int((await self._read_until(b"\n")).partition(b";")[0], 16):
            self._body += await self._read_exactly(size)
            await self._read_exactly(2)
        else:
            while (await self._read_until(b"\n")).strip():
                pass  # trailers
            self._framing = 0

    async def _read_exactly(self, size: int) -> bytes:
        if not 0 <= size <= _MAX_BODY - len(self._body):
            raise ValueError("its answer is too large")
        while len(self._received) < size:
            await self._fill()
        return _cut(self._received, size)

    async def _read_until(self, separator: bytes) -> bytes:
        while (end := self._received.find(separator)) < 0:
            if len(self._received) > _MAX_HEAD:
                raise ValueError("the head of its answer is too long")
            await self._fill()
        return _cut(self._received, end + len(separator))

    async def _fill(self) -> None:
        while self._tls:
            with contextlib.suppress(ssl.SSLWantReadError):
                self._received += _unless_ended(self._tls.read(_READ_SIZE))
                return
            self._incoming.write(await self._receive())
        self._received += await self._receive()

    async def _receive(self) -> bytes:
        while True:
            await Wait(self)
            try:
                return _unless_ended(self._socket.recv(_READ_SIZE))
            except BlockingIOError:
                pass

    async def _send(self, data: bytes) -> None:
        while data:
            try:
                data = data[self._socket.send(data):]
            except BlockingIOError:
                await Wait(self, native.WRITE)


def _unless_ended(data: bytes) -> bytes:
    if not data:
        raise EOFError
    return data


def _cut(buffer: bytearray, size: int) -> bytes:
    data = bytes(buffer[:size])
    del buffer[:size]
    return data
