"""Runs a real coordd node for tests. With pytest, use the fixtures in `coordd.pytest_plugin` instead."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .errors import Error

__all__ = ["node"]

_POLL_INTERVAL = 0.02  # seconds
_STOP_TIMEOUT = 10.0  # seconds
_LOG_TAIL = 4000  # characters of the log in an error

# With port 0 the node chooses free ports itself, so no other test run can take them first. A single node has no
# successor, so it should not stop when its disk is slow.
_FLAGS = (
    "--listen-client=127.0.0.1:0",
    "--listen-peer=127.0.0.1:0",
    "--listen-admin=127.0.0.1:0",
    "--disk-stall-limit=1m",
    "--log-format=json",
)

# The node would read its settings from these variables, and report to the user's collector or to systemd.
_IGNORED_VARIABLES = ("COORDD_", "OTEL_", "NOTIFY_SOCKET", "WATCHDOG_")

_HOW_TO_GET = (
    "install the coordd server, or run `make build` in its source tree; "
    "then put coordd on PATH, or set COORDD_BINARY to its path"
)


@contextlib.contextmanager
def node(binary: str | os.PathLike[str] | None = None, *, timeout: float = 60) -> Iterator[str]:
    """Start an empty node on free loopback ports and yield its endpoint as "host:port".

        with coordd.testing.node() as endpoints, coordd.Client(endpoints) as client:
            ...

    `binary` defaults to $COORDD_BINARY, or to coordd on PATH. When the block exits, the node is stopped and its
    data is removed.

    Raises coordd.Error if the binary is missing, or if the node exits or is not ready within `timeout` seconds. The
    message includes the tail of the node's log.
    """
    program = _find(binary)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(_IGNORED_VARIABLES)}
    with tempfile.TemporaryDirectory(prefix="coordd-test-") as directory:
        log = Path(directory, "log")
        command = [program, "serve", "--data-dir", os.path.join(directory, "data"), *_FLAGS]
        with log.open("wb") as output:
            try:
                process = subprocess.Popen(
                    command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                )
            except OSError as error:
                raise Error(f"start {program}: {error}; {_HOW_TO_GET}") from error
        try:
            yield _await_ready(program, process, log, timeout)
        finally:
            _stop(process)


def _find(binary: str | os.PathLike[str] | None) -> str:
    name = os.fspath(binary or os.environ.get("COORDD_BINARY") or "coordd")
    program = shutil.which(name)
    if program is None:
        raise Error(f"the program {name} was not found, or is not executable: {_HOW_TO_GET}")
    return program


def _await_ready(program: str, process: subprocess.Popen[bytes], log: Path, timeout: float) -> str:
    deadline = time.monotonic() + timeout
    while True:
        status = process.poll()  # before the log is read, so that an error has the last lines
        text = log.read_text(encoding="utf-8", errors="replace")
        if status is not None:
            raise Error(f"{program} exited with status {status} during startup. Its log:\n{text[-_LOG_TAIL:]}")
        endpoint = _ready_endpoint(text)
        if endpoint:
            return endpoint
        if time.monotonic() >= deadline:
            raise Error(f"{program} was not ready after {timeout:g} s. Its log:\n{text[-_LOG_TAIL:]}")
        time.sleep(_POLL_INTERVAL)


def _ready_endpoint(log: str) -> str:
    """Return the client address if the log says that the node is ready, and otherwise an empty string."""
    endpoint = ""
    for line in log.splitlines():
        try:
            record = json.loads(line)
        except ValueError:
            continue  # the node is still writing this line, or it is not from the logger
        message = record.get("msg") if isinstance(record, dict) else None
        if message == "coordd starts":
            endpoint = record["client"]
        elif message == "ready":
            return endpoint
    return ""


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(_STOP_TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
