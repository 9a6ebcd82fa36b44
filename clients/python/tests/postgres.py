"""A PostgreSQL server for tests. Its data and its Unix socket are in a temporary directory, so it needs no port."""

import contextlib
import functools
import importlib.util
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from support import PATIENCE, until


def programs():
    """Return the directory of initdb and postgres, or None."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    initdb = found[-1] if found else shutil.which("initdb")
    return initdb and Path(initdb).resolve().parent


def missing():
    """Say what has to be installed, or return an empty string."""
    if not programs():
        return "PostgreSQL is not installed: apt-get install postgresql"
    if not importlib.util.find_spec("psycopg2"):
        return "psycopg2 is not installed; see CONTRIBUTING.md"
    return ""


@contextlib.contextmanager
def server():
    """Run a server, and yield a function that opens a connection to it."""
    driver = importlib.import_module("psycopg2")
    with tempfile.TemporaryDirectory(prefix="coordd-postgres-") as directory:
        options = {"cwd": directory, "env": {"LC_ALL": "C"}}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            shutil.chown(directory, "postgres", "postgres")
            options.update(user="postgres", group="postgres")
        initdb = [programs() / "initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"]
        subprocess.run(initdb, check=True, **options)
        connect = functools.partial(driver.connect, host=directory, port=5432, user="postgres", dbname="postgres")
        command = [programs() / "postgres", "-D", "data", "-k", directory, "-F", "-c", "listen_addresses="]
        process = subprocess.Popen(command, **options)

        def ready():
            assert process.poll() is None, "PostgreSQL ended; see the captured output"
            with contextlib.suppress(driver.OperationalError):
                connect().close()
                return True

        try:
            until(ready)
            yield connect
        finally:
            process.send_signal(signal.SIGINT)  # also closes all connections
            process.wait(PATIENCE)
