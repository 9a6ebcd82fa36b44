"""A FastAPI application whose dependency runs in the event loop."""
import asyncio

import billing
import coordd
from fastapi import Depends, FastAPI

# The sample begins.
client = coordd.AsyncClient(ttl=30)
app = FastAPI(on_shutdown=[client.close])


async def printer(shop: str):
    async with client.semaphore(f"printers/{shop}", 4) as permit:
        yield permit


@app.post("/{shop}")
async def invoice(shop: str, permit=Depends(printer)):
    async with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        hold.check()
        number = await asyncio.to_thread(billing.next_number, hold.token)
    await asyncio.to_thread(billing.print_invoice, number, permit.slot)
    return number
# The sample ends.


@app.on_event("startup")
async def hold_until_exit():
    await client.lock(billing.RUNNING, shared=True).acquire()
