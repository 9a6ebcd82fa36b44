"""Fixtures that give tests a real coordd node. pytest loads them by itself when the package is installed.

    def test_order(coordd_client):
        with coordd_client.lock("orders/42") as hold:
            assert hold.token > 0

The node starts when the first test needs it, and serves the whole test run; each worker of pytest-xdist gets its own.
Holds end with the client of their test. Queues, events and limits stay, so give them another name in each test.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from . import AsyncClient, Client, Error
from .testing import node

__all__ = ["coordd_async_client", "coordd_client", "coordd_endpoints"]


@pytest.fixture(scope="session")
def coordd_endpoints() -> Iterator[str]:
    """Run one node, and return its "host:port". The program is $COORDD_BINARY, or else coordd on PATH."""
    with contextlib.ExitStack() as stack:
        try:
            endpoints = stack.enter_context(node())
        except Error as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None
        yield endpoints


@pytest.fixture
def coordd_client(coordd_endpoints: str) -> Iterator[Client]:
    """Return a Client of the node, and close it after the test. It ignores the variables COORD_*."""
    # With explicit endpoints, a client reads only COORD_CLUSTER.
    with Client(coordd_endpoints, cluster="") as client:
        yield client


@pytest.fixture
def coordd_async_client(coordd_endpoints: str) -> Iterator[AsyncClient]:
    """Return an AsyncClient of the node, and close it after the test. It ignores the variables COORD_*.

    Use it with asyncio.run, or with any plugin that runs asynchronous tests.
    """
    client = AsyncClient(coordd_endpoints, cluster="")
    yield client
    # The loop of the test may be closed by now, and asyncio.run would unset the loop of another plugin.
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(client.close())
