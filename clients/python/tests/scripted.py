"""Nodes whose responses the test chooses."""

import asyncio
import contextlib
import json
import queue
import socket

import coordd
from support import PATIENCE, Job

FREE = {"description": {"holders": []}}


class Node:
    """Lets the test answer each request. Status requests fail automatically, unless `serves_status` is set."""

    serves_status = False

    def __init__(self, stack):
        self._stack, self._requests = stack, queue.Queue()
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        stack.callback(self._listener.shutdown, socket.SHUT_RDWR)  # ends the thread
        Job(self._accept)

    def expect(self, path):
        """Return the connection of the next request, which must have this path."""
        request, connection = self._requests.get(timeout=PATIENCE)
        assert request.split()[1].startswith(f"/v1/{path}")
        return connection

    def _accept(self):
        while True:
            Job(self._read, self._stack.enter_context(self._listener.accept()[0]))

    def _read(self, connection):
        while request := connection.recv(1 << 16):
            if request.startswith(b"GET /v1/status") and not self.serves_status:
                refuse(connection, "NOT_FOUND", 404)
            else:
                self._requests.put((request.decode(), connection))


def answer(connection, body, status=200, headers=""):
    text = json.dumps(body)
    connection.sendall(f"HTTP/1.1 {status} X\r\n{headers}Content-Length: {len(text)}\r\n\r\n{text}".encode())


def refuse(connection, reason, status=400):
    answer(connection, {"error": {"code": 9, "status": "X", "reason": reason, "message": reason}}, status)


@contextlib.contextmanager
def connected(nodes, kind=coordd.Client, **options):
    """Yield a client that has had an answer of the first node."""
    client = kind([node.address for node in nodes], cluster="", **options)
    try:
        call = begin(client.lock("a").locked)
        answer(nodes[0].expect("objects:describe"), FREE)
        call.result()
        yield client
    finally:
        begin(client.close).result()


def begin(method):
    return Job(lambda: asyncio.run(result) if asyncio.iscoroutine(result := method()) else result)
