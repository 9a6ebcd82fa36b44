"""A Celery application. Its broker and its backend come from the environment."""
import billing
import coordd
from celery import Celery, signals

client = coordd.Client(ttl=30)
app = Celery()
app.conf.result_extended = True  # the test reads the number of retries


# The sample begins.
@app.task(autoretry_for=[coordd.Error], retry_backoff=True, max_retries=20)
def invoice(shop):
    with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        number = billing.next_number(hold.token)  # fenced
    with client.semaphore(f"printers/{shop}", 4) as permit:
        for page in billing.pages(number):
            permit.check()  # raises HoldLost
            billing.print_page(page, permit.slot)
    return number


@signals.worker_process_shutdown.connect
def close_client(**_):
    client.close()
# The sample ends.


billing.hold_until_exit(client)
