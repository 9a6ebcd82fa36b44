"""A Django application for gunicorn."""
import billing
import coordd
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

# The sample begins.
client = coordd.Client(ttl=30)


def invoice(request, shop):
    with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        hold.check()
        number = billing.next_number(hold.token)
    with client.semaphore(f"printers/{shop}", 4) as permit:
        billing.print_invoice(number, permit.slot)
    return HttpResponse(number)
# The sample ends.


urlpatterns = [path("<shop>", invoice)]
application = get_wsgi_application()
billing.hold_until_exit(client)
