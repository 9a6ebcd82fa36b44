"""Code that must pass mypy. It is never run."""

from contextlib import closing

import coordd


def close_streams(client: coordd.Client) -> None:
    closing(client.map("a").watch())
    closing(client.election("a").observe())
    closing(client.shards("a", 1).observe())


async def close_async_streams(client: coordd.AsyncClient) -> None:
    """Call the method that `contextlib.aclosing` needs, because Python 3.9 lacks that function."""
    await client.map("a").watch().aclose()
    await client.election("a").observe().aclose()
    await client.shards("a", 1).observe().aclose()
