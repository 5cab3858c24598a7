"""The three forms of each example, and a throw-away PostgreSQL.  Your tests can use any that listens on the loopback."""

import glob
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

import psycopg
import pytest


@pytest.fixture(scope="session")
def postgres_url():
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    assert initdb, "this example needs PostgreSQL: apt-get install postgresql"
    programs = os.path.dirname(os.path.realpath(initdb))
    user = "nobody" if os.getuid() == 0 else None  # PostgreSQL refuses to run as root
    with tempfile.TemporaryDirectory() as folder, socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        if sys.platform != "linux":  # only Linux lets a server listen on a port that is reserved so
            reserved.close()
        if user:
            shutil.chown(folder, user)
        options = ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=postgres"]
        subprocess.run([initdb, *options, "data"], cwd=folder, user=user, check=True, stdout=subprocess.DEVNULL)
        command = [f"{programs}/postgres", "-D", "data", "-F", "-k", "", "-h", "127.0.0.1", "-p", str(port)]
        url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        with subprocess.Popen([*command, "--log_min_messages=panic"], cwd=folder, user=user) as server:
            try:
                while subprocess.run([f"{programs}/pg_isready", "-q", "-d", url]).returncode:
                    assert server.poll() is None, "PostgreSQL has not started"
                    time.sleep(0.05)
                yield url
            finally:
                server.send_signal(signal.SIGINT)


@pytest.fixture
def ledger(postgres_url):
    """A function that returns the payments in a new table.  Rows without an idempotency key never conflict."""
    with psycopg.connect(postgres_url, autocommit=True) as database:
        database.execute("DROP TABLE IF EXISTS ledger; CREATE TABLE ledger (payment int, idempotency_key int UNIQUE)")
        yield lambda: [payment for (payment,) in database.execute("SELECT payment FROM ledger")]


WRONG = pytest.mark.xfail(raises=AssertionError, reason="this form has a bug; --runxfail shows it")


@pytest.fixture(params=[pytest.param("loses", marks=WRONG), pytest.param("duplicates", marks=WRONG), "correct"])
def form(request):
    return request.param
