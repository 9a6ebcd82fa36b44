"""The names that the Python samples in the manual of the previous release leave undefined."""

import logging
import sqlite3
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import coordd


class Cursor(sqlite3.Cursor):
    """A cursor that accepts the placeholders of psycopg."""

    def execute(self, statement: str, parameters: Any = ()) -> Cursor:
        """Run a statement."""
        return super().execute(statement.replace("%s", "?"), parameters)


class Connection(sqlite3.Connection):
    """A stand-in for a psycopg connection."""

    def cursor(self) -> Cursor:
        """Return a new cursor."""
        return Cursor(self)


def store_token(user: int, token: str, fence: int) -> int:
    """Print the token, and return the version of its row."""
    print("stored", user, token, fence)
    return 7


def transfer(connection: Connection) -> None:
    """Begin a transaction."""
    connection.execute("UPDATE orders SET total = total - 10")


def invoice(shop: str) -> int:
    """Print an invoice under a permit, and return its number."""
    with client.semaphore(f"printers/{shop}", 4) as permit:
        billing.print_invoice(7, permit.slot)
    return 7


def print_error(call: Callable[[], object]) -> None:
    """Print the type of the exception that a call raises."""
    try:
        call()
    except Exception as error:
        print(type(error).__name__)


def serve(handle: Callable[[str], int]) -> None:
    """Handle one request."""
    print("served", handle("pool"))


async def post(app: Any, path: str) -> None:
    """Start a FastAPI application, print the status and headers of one response, and shut it down."""
    async def receive() -> dict:
        return {"type": "http.request"}

    async def send(message: dict) -> None:
        if message["type"] == "http.response.start":
            print(message["status"], message["headers"])

    async with app.router.lifespan_context(app):
        await app({"type": "http", "method": "POST", "path": path, "query_string": b"", "headers": []}, receive, send)


client = coordd.Client()
log = logging.getLogger()
user_id = 42
users = SimpleNamespace(token=lambda user: "old", store_token=store_token)
provider = SimpleNamespace(refresh=lambda token, timeout: "new")
billing = SimpleNamespace(
    next_number=lambda token: 7,
    print_invoice=lambda number, slot: print("printed", number, slot),
)
connection = Connection(":memory:")
connection.executescript("""
    CREATE TABLE orders AS SELECT 42 AS id, 100 AS total;
    CREATE TABLE coord_fence (resource text PRIMARY KEY, token bigint NOT NULL);
""")
