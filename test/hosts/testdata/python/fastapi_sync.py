"""A FastAPI application whose dependencies run in a thread pool."""
import billing
import coordd
from fastapi import Depends, FastAPI
from fastapi.responses import RedirectResponse

# The sample begins.
client = coordd.Client(ttl=30)
app = FastAPI(on_shutdown=[client.close])


def numbers(shop: str):
    with client.lock(f"numbers/{shop}", interrupt=False, timeout=60) as hold:
        yield hold


@app.post("/{shop}")
def invoice(shop: str, hold=Depends(numbers)):
    hold.check()
    return RedirectResponse(f"/{shop}/print/{billing.next_number(hold.token)}")
# The sample ends.


def printer(shop: str):
    with client.semaphore(f"printers/{shop}", 4, interrupt=False) as permit:
        yield permit


@app.post("/{shop}/print/{number}")
def print_invoice(number: int, permit=Depends(printer)):
    billing.print_invoice(number, permit.slot)
    return number


billing.hold_until_exit(client)
