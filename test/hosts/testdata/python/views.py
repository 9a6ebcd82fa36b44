"""A Django application for gunicorn."""
import billing
import coordd
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

# The sample begins.
client = coordd.Client(ttl=30)


def invoice(request, shop):
    try:
        with client.lock(f"numbers/{shop}", interrupt=False) as hold:
            number = billing.next_number(hold.token)  # fenced
        with client.semaphore(f"printers/{shop}", 4) as permit:
            for page in billing.pages(number):
                permit.check()  # raises HoldLost
                billing.print_page(page, permit.slot)
    except coordd.Error as error:
        return HttpResponse(str(error), status=503, content_type="text/plain")
    return HttpResponse(number)
# The sample ends.


urlpatterns = [path("<shop>", invoice)]
application = get_wsgi_application()
billing.hold_until_exit(client)
