"""Runs uvicorn, which raises SIGTERM again after a graceful shutdown.

The handler turns that into the exit code 0, so that the test can tell it from a crash. Like the signal's default
action, it skips Python's exit handlers.
"""
import os
import signal

import uvicorn

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
uvicorn.main()
