"""A FastAPI application whose handler runs in the event loop."""
import asyncio

import billing
import coordd
from fastapi import FastAPI
from fastapi.responses import PlainTextResponse

# The sample begins.
client = coordd.AsyncClient(ttl=30)
app = FastAPI(on_shutdown=[client.close])


@app.exception_handler(coordd.Error)
async def unavailable(request, error):
    return PlainTextResponse(str(error), 503)


@app.post("/{shop}")
async def invoice(shop: str):
    async with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        number = await asyncio.to_thread(billing.next_number, hold.token)  # fenced
    async with client.semaphore(f"printers/{shop}", 4) as permit:
        await permit.wait_for(billing.print_invoice(number, permit.slot))  # cancelled on a loss
    return number
# The sample ends.


@app.on_event("startup")
async def hold_until_exit():
    if billing.RUNNING:
        await client.lock(billing.RUNNING, shared=True).acquire()
