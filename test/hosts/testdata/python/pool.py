"""A web server that hands each request to a pool of processes. Its argument is the start method."""
import http.server
import multiprocessing
import os
import signal
import sys
import threading

import billing
import coordd

client = coordd.Client(ttl=30)


def invoice(shop):
    with client.lock(f"numbers/{shop}", interrupt=False) as hold:
        number = billing.next_number(hold.token)  # fenced
    with client.semaphore(f"printers/{shop}", 4) as permit:
        for page in billing.pages(number):
            permit.check()  # raises HoldLost
            billing.print_page(page, permit.slot)
    return number


# The sample begins.
def main():
    with multiprocessing.Pool(8) as pool:
        serve(lambda shop: pool.apply(invoice, [shop]))
        pool.close()
        pool.join()
# The sample ends.


class Server(http.server.ThreadingHTTPServer):
    daemon_threads = False  # so that it waits for its requests when it closes
    request_queue_size = 16


def serve(work):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            try:
                status, answer = 200, work(self.path[1:])
            except coordd.Error as error:
                status, answer = 503, error
            except Exception as error:
                status, answer = 500, error
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(repr(answer).encode())

    with Server(("127.0.0.1", int(os.environ["PORT"])), Handler) as server:
        signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
        server.serve_forever()


billing.hold_until_exit(client)

if __name__ == "__main__":
    multiprocessing.set_start_method(sys.argv[1])
    main()
