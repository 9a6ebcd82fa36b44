"""A configuration for gunicorn with gevent and --preload, as docs/frameworks.md recommends."""
from gevent import monkey

monkey.patch_all()
