"""The three variants of each example, and a throw-away PostgreSQL.  Your tests can use any that listens on the loopback."""

import glob
import os
import shutil
import socket
import sys
import tempfile
from subprocess import PIPE, Popen

import pytest

RUN_POSTGRES = """
set -e
"$1/initdb" --no-sync --no-locale --encoding=UTF8 --auth=trust --username=postgres data >/dev/null
"$1/pg_ctl" start --silent -D data -l log -o "-F -k '' -h 127.0.0.1 -p $2"
trap '' PIPE
echo ready && read nothing || "$1/pg_ctl" stop --silent -D data -m immediate
"""
"""The server stops when the shell's input ends, and so also if pytest is killed."""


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
        command = ["sh", "-c", RUN_POSTGRES, "sh", programs, str(port)]
        with Popen(command, cwd=folder, user=user, stdin=PIPE, stdout=PIPE, start_new_session=True) as shell:
            assert shell.stdout.readline(), "PostgreSQL has not started"
            yield f"postgresql://postgres@127.0.0.1:{port}/postgres"


@pytest.fixture
def ledger(postgres_url):
    """A function that returns the payments in a new table.  Rows without an idempotency key never conflict."""
    import psycopg  # the examples on Redis run without it

    with psycopg.connect(postgres_url, autocommit=True) as database:
        database.execute("DROP TABLE IF EXISTS ledger; CREATE TABLE ledger (payment int, idempotency_key int UNIQUE)")
        yield lambda: [payment for (payment,) in database.execute("SELECT payment FROM ledger")]


WRONG = pytest.mark.xfail(raises=AssertionError, reason="this variant has a bug; --runxfail shows it")


@pytest.fixture(params=[pytest.param("loses", marks=WRONG), pytest.param("duplicates", marks=WRONG), "correct"])
def variant(request):
    return request.param
