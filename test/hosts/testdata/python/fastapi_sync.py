"""A FastAPI application whose dependencies run in a thread pool."""
import billing
import coordd
from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse, RedirectResponse

client = coordd.Client(ttl=30)
app = FastAPI(on_shutdown=[client.close])


@app.exception_handler(coordd.Error)
async def unavailable(request, error):
    return PlainTextResponse(str(error), 503)


# The sample begins.
def numbers(shop: str):
    with client.lock(f"numbers/{shop}", interrupt=False, timeout=60) as hold:
        yield hold


@app.post("/{shop}")
def invoice(shop: str, hold=Depends(numbers)):
    number = billing.next_number(hold.token)  # fenced
    return RedirectResponse(f"/{shop}/print/{number}")
# The sample ends.


def printer(shop: str):
    with client.semaphore(f"printers/{shop}", 4) as permit:
        yield permit


@app.post("/{shop}/print/{number}")
def print_invoice(number: int, permit=Depends(printer)):
    for page in billing.pages(number):
        permit.check()
        billing.print_page(page, permit.slot)
    return number


billing.hold_until_exit(client)
