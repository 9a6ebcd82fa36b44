"""Code that must pass mypy. It is never run."""

from contextlib import aclosing, closing

import coordd


def close_streams(client: coordd.Client) -> None:
    closing(client.map("a").watch())
    closing(client.election("a").observe())
    closing(client.shards("a", 1).observe())


def close_async_streams(client: coordd.AsyncClient) -> None:
    aclosing(client.map("a").watch())
    aclosing(client.election("a").observe())
    aclosing(client.shards("a", 1).observe())
