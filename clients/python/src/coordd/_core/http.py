"""As much of HTTP/1.1 as the client needs. `http.client` can only block its thread."""

import _thread
import contextlib
import functools
import os
import socket
import ssl
from dataclasses import dataclass
from typing import Any

from . import native
from .waiting import Wait

Address = tuple[int, Any]  # the family, and the address of a socket

_MAX_HEAD = 64 << 10  # bytes
_MAX_BODY = 64 << 20  # bytes; a node's answer has at most 4 MiB before it becomes JSON
_READ_SIZE = 64 << 10
_MAX_IDLE_SECONDS = 30.0  # less than a node and most proxies allow

_NOT_HTTP = "the response is not HTTP; check the port and TLS settings"

# What reading or writing can raise. ValueError is a malformed response.
FAILURES = (OSError, EOFError, ValueError)


@dataclass(frozen=True)
class Head:
    """What the client needs of the head of a response."""

    status: int
    framing: int | str  # of the body: its length, "chunked", or "close"
    keep_alive: bool
    cluster: str
    leader: str


class Connection:
    """A connection that carries one request at a time. Only `abort` may be called by another thread than its user."""

    def __init__(self, address: Address) -> None:
        """Make the socket. Call `connect` next, and `close` in the end."""
        self.address = address
        self.tls_context: ssl.SSLContext | None = None
        self.usable_until = 0.0  # on the monotonic clock
        self._socket = native.new_socket(address[0])
        self.fileno = self._socket.fileno()
        self.readable = native.new_poll()
        self.readable.register(self.fileno, native.READ)
        self._closing = _thread.RLock()
        self._tls: ssl.SSLObject | None = None
        self._received = bytearray()
        self._body = bytearray()
        self._framing: int | str = 0  # of the rest of the body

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
        tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.do_handshake()  # its last message leaves with the first request
                self._tls, self.tls_context = tls, context
                return
            data = self._outgoing.read()
            while data and (data := self._send(data)):
                await Wait(self, native.WRITE)
            await Wait(self)
            self._receive()
            self._incoming.write(_cut(self._received, len(self._received)))

    def is_usable(self) -> bool:
        """Report whether the connection can carry another request. On a closed one, that would be in doubt."""
        return native.monotonic() < self.usable_until and not self._received and not self.readable.poll(0)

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

    async def exchange(self, path: str, headers: str, body: str | None, stream: bool) -> tuple[Head, bytearray]:
        """POST the body, or GET if it is None. All texts are ASCII, and each header ends with CRLF.

        The response of a stream has only the first line, and `read_line` returns the others.
        """
        if body is None:
            data = f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode()
        else:
            data = (f"POST {path} HTTP/1.1\r\n{headers}Content-Type: application/json\r\n"
                    f"Content-Length: {len(body)}\r\n\r\n{body}").encode()
        if self._tls:
            self._tls.write(data)
            data = self._outgoing.read()
        while data := self._send(data):
            await Wait(self, native.WRITE)
        while not (head := self._received and self._take_head()):
            await Wait(self)
            self._receive()
        self._framing = head.framing
        if stream and head.status == 200:
            return head, await self.read_line()
        if self._framing == len(self._received):
            self._body, self._received, self._framing = self._received, self._body, 0
        while self._framing:
            await self._read_part()
        content, self._body = self._body, bytearray()
        self.usable_until = native.monotonic() + _MAX_IDLE_SECONDS if head.keep_alive else 0
        return head, content

    async def read_line(self) -> bytearray:
        """Return the next line of the body."""
        while (end := self._body.find(b"\n")) < 0:
            if not self._framing:
                raise EOFError
            await self._read_part()
        return _cut(self._body, end + 1)

    def _take_head(self) -> Head | None:
        """Return the head of the final response, if all of it has arrived."""
        while (end := self._received.find(b"\r\n\r\n")) >= 0:
            head = _parse_head(self._received[:end].decode("latin-1"))
            del self._received[:end + 4]
            if head.status >= 200:
                return head
        if not b"HTTP/".startswith(self._received[:5]):
            raise ValueError(_NOT_HTTP)
        if len(self._received) > _MAX_HEAD:
            raise ValueError("the response headers are too large")
        return None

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

    async def _read_exactly(self, size: int) -> bytearray:
        if not 0 <= size <= _MAX_BODY - len(self._body):
            raise ValueError("the response is too large")
        while len(self._received) < size:
            await Wait(self)
            self._receive(max(size - len(self._received), _READ_SIZE))  # after each read, a thread waits for the GIL
        return _cut(self._received, size)

    async def _read_until(self, separator: bytes) -> bytearray:
        while (end := self._received.find(separator)) < 0:
            if len(self._received) > _MAX_HEAD:
                raise ValueError("the response headers are too large")
            await Wait(self)
            self._receive()
        return _cut(self._received, end + len(separator))

    def _receive(self, size: int = _READ_SIZE) -> None:
        """Take what has arrived, which may be nothing."""
        try:
            data = self._socket.recv(size)
        except BlockingIOError:
            return
        if not data:
            raise EOFError
        if not self._tls:
            self._received += data
            return
        self._incoming.write(data)
        with contextlib.suppress(ssl.SSLWantReadError):
            while data := self._tls.read(_READ_SIZE):
                self._received += data
            self.abort()  # TLS has ended, and the next read reports that

    def _send(self, data: bytes) -> bytes:
        """Send as much as the socket takes, and return the rest."""
        try:
            return data[self._socket.send(data):]
        except BlockingIOError:
            return data


@functools.lru_cache(maxsize=32)  # within a second, the heads of a node differ only in the length
def _parse_head(text: str) -> Head:
    if not text.startswith("HTTP/"):
        raise ValueError(_NOT_HTTP)
    first, *lines = text.split("\r\n")
    fields = [line.partition(":") for line in lines]
    status, headers = int(first[9:12]), {name.lower(): value.strip() for name, _, value in fields}
    framing: int | str
    if status < 200 or status in (204, 304):
        framing = 0
    elif headers.get("transfer-encoding", "").lower() == "chunked":
        framing = "chunked"
    else:
        framing = int(headers["content-length"]) if "content-length" in headers else "close"
    cluster = headers.get("coord-cluster", "")
    options = {option.strip() for name, _, value in fields if name.lower() == "connection"
               for option in value.lower().split(",")}
    keep_alive = "close" not in options and (not first.startswith("HTTP/1.0") or "keep-alive" in options)
    return Head(status, framing, keep_alive,
                cluster if cluster.isascii() and cluster.isprintable() else "", headers.get("coord-leader", ""))


def _cut(buffer: bytearray, size: int) -> bytearray:
    data = buffer[:size]
    del buffer[:size]
    return data
