"""Which programs of a test are forked, and what their fork servers import.  Each kind of program has its own."""

import os
import re
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from mini_infra.servers import TABLE
from tests.forks import server
from tests.tiers import tier_of_test

IMPORTED_LATE = {
    "minirabbit": ("minirabbit.cluster.server", "minirabbit.management.site", "minirabbit.management.metrics"),
    "ratelimit": ("ratelimit.main", "ratelimit.server", "ratelimit.stores.redis"),
    "lb": ("lb.main", "lb.server", "lb.admin.site"),
}
"""What the server of a package imports only while it starts."""
SERVERS = {row.name: (*row.modules, *IMPORTED_LATE.get(row.fixture and row.fixture.package, ())) for row in TABLE}
COMMANDS_OF_A_LAB = ("cli.up", "psutil", "rich.table")
WHOLE_LAB = (
    *COMMANDS_OF_A_LAB,
    "lab.supervisor",
    "lab.dashboard.routes",
    *dict.fromkeys(module for modules in SERVERS.values() for module in modules),
)
COMMANDS = {
    **SERVERS,
    **dict.fromkeys(("up", "example"), WHOLE_LAB),
    **dict.fromkeys(("down", "ps", "wait", "events", "logs", "start", "stop", "restart"), COMMANDS_OF_A_LAB),
    **dict.fromkeys(("kill", "pause", "resume", "partition", "slow", "heal", "wipe", "traffic"), COMMANDS_OF_A_LAB),
}
"""The modules for each command of `mini`."""
FIXTURES = {
    "launcher.py": ("mini_infra.testing.launcher", "uvloop"),
    "network.py": ("mini_infra.testing.network", "uvloop"),
    "supervisor.py": ("mini_infra.testing.chaos.supervisor", "uvloop"),
}
"""The modules for each program of the fixtures."""

READ_AT_START = re.compile(r"PYTHON(?!PATH|UNBUFFERED)|LANG|LC_|TZ|SSL_|TMPDIR|HOME|LD_|MINI_FSYNC_")
"""How the names of the variables begin that the dynamic linker, Python or a library reads only once."""
RUNNING = {}
"""The process and the socket of each fork server, by all that a program inherits from it."""
LOCK = threading.RLock()


def modules_for(words):
    """Return the modules that `python WORDS` would import, or nothing if it is none of the programs that are forked."""
    match words:
        case [*_] if "cli.main" in words[:-1]:  # also behind the program that plants a bug or checks a release
            return COMMANDS.get(words[words.index("cli.main") + 1], ())
        case "-m", "tooling.processes.forker":
            return WHOLE_LAB
        case script, _, package, *preloaded if script.endswith("/mini_infra/testing/launcher.py"):
            return *FIXTURES["launcher.py"], f"{package}.main", *preloaded, *IMPORTED_LATE.get(package, ())
        case script, *_ if "/mini_infra/testing/" in script:
            return FIXTURES.get(Path(script).name, ())
    return ()


def connection_for(modules, environment):
    """Return the socket of the fork server for these modules, and start that if it does not run yet."""
    path = server.path_of(environment)
    variables = {name: value for name, value in environment.items() if READ_AT_START.match(name)}
    umask_and_ignored_signals = re.findall(r"(?m)^(?:Umask|SigIgn):.*", Path("/proc/self/status").read_text())
    key = modules, path, frozenset(variables.items()), *umask_and_ignored_signals, Path("/proc/self/limits").read_text()

    if key not in RUNNING:
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            process = subprocess.Popen(
                [sys.executable, "-P", server.__file__, *modules],
                stdin=theirs,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env=environment | {"PYTHONPATH": os.pathsep.join(path)},
                start_new_session=True,
            )
        RUNNING[key] = process, ours
        assert ours.recv(5) == b"ready", f"a fork server cannot import {modules}"
    return RUNNING[key][1]


def is_customised(environment):
    """Return whether a new Python would first run a `sitecustomize` of the test's, such as the imitation of macOS."""
    return any(Path(folder, "sitecustomize.py").exists() for folder in server.path_of(environment))


def fork_or_exec(*arguments):
    """Start the child of a `Popen`, and return its pid."""
    order = server.order_for(arguments)
    modules = order and modules_for(order.words)
    if not modules or is_customised(order.environment) or "PYTHONHASHSEED" in order.environment:
        return server.FORK_EXEC(*arguments)
    with LOCK:
        return server.send(connection_for(modules, order.environment), order)


def pids():
    return {process.pid for process, _ in RUNNING.values()}


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    if sys.platform != "linux" or tier_of_test(item) != "processes":
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess, "_fork_exec", fork_or_exec)
        return (yield)


def pytest_unconfigure():
    while RUNNING:
        _, (process, connection) = RUNNING.popitem()
        connection.close()
        process.kill()
        process.wait()
