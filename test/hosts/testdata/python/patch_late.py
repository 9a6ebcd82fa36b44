"""A configuration for gunicorn with gevent and --preload, in which only the workers are patched.

The client supports this, but Django would share one database connection between all greenlets.
"""


def post_worker_init(worker):
    from django.db import connections

    connections.__init__()  # replaces its thread-local storage with gevent's
