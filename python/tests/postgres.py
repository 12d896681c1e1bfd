"""A private PostgreSQL server on loopback."""

import csv
import io
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path
from unittest import SkipTest

from harness import free_port, until


def program(name):
    found = max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=shutil.which(name))
    if not found:
        raise SkipTest("it needs the package postgresql")
    return found


def query(url, sql):
    """Returns the rows as lists of strings. Null is an empty string."""
    command = [program("psql"), "-X", "--csv", "--tuples-only", "-d", url, "-c", sql]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return list(csv.reader(io.StringIO(output)))


@contextmanager
def server():
    """Runs a server, and yields the URL of its database."""
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.getuid() == 0 else None
    options = {"user": user, "cwd": "/", "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    initdb, port = program("initdb"), str(free_port())

    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)
        create = [initdb, "--username=lab", "--auth=trust", "--no-sync", "--locale=C", folder]
        subprocess.run(create, check=True, **options)

        start = [program("postgres"), "-D", folder, "-F", "-h", "127.0.0.1", "-k", "", "-p", port]
        with subprocess.Popen(start, **options) as process:
            try:
                is_ready = [program("pg_isready"), "-h", "127.0.0.1", "-p", port]
                until(lambda: subprocess.run(is_ready, **options).returncode == 0, "it is ready")
                yield f"postgresql://lab@127.0.0.1:{port}/postgres"
            finally:
                process.send_signal(signal.SIGQUIT)
