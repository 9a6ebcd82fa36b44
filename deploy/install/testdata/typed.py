"""A user's program, which mypy checks against the installed package."""

import asyncio

import coordd


async def take(name: str) -> int:
    async with coordd.AsyncClient() as client:
        async with client.lock(name) as hold:
            return hold.token


def misuse(client: coordd.Client) -> None:
    # If the package had no types, mypy would report that the comment is not needed.
    client.lock(42)  # type: ignore[arg-type]


print(asyncio.run(take("typed/python")))
