"""A Celery application. Its broker and its backend come from the environment."""
import billing
import coordd
from celery import Celery, signals

client = coordd.Client(ttl=30)
app = Celery()


@app.task
def invoice(shop):
    with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        hold.check()
        number = billing.next_number(hold.token)
    with client.semaphore(f"printers/{shop}", 4) as permit:
        billing.print_invoice(number, permit.slot)
    return number


# The sample begins.
@signals.worker_process_shutdown.connect
def close_client(**_):
    client.close()
# The sample ends.


billing.hold_until_exit(client)
