"""Which programs of a test are forked, and what their fork servers import.  Each kind of program has its own."""

import os
import re
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from cli.words import SERVERS as WITH_CLIENTS
from mini_infra.servers import TABLE
from tests.forks import server
from tests.tiers import tier_of_test

ROOT = Path(__file__).parents[2]
IMPORTED_LATE = {
    "minirabbit": ("minirabbit.cluster.server", "minirabbit.management.site", "minirabbit.management.metrics"),
    "ratelimit": ("ratelimit.main", "ratelimit.server", "ratelimit.stores.redis"),
    "lb": ("lb.main", "lb.server", "lb.admin.site"),
}
"""What the server of a package imports only while it starts."""
SERVERS = {row.name: (*row.modules, *IMPORTED_LATE.get(row.fixture and row.fixture.package, ())) for row in TABLE}
EACH_COMMAND = ("cli.other_lab", "lab.overview", "rich.console", "rich.table", "encodings.idna")
"""What a command imports to find its lab, to connect, and to print."""
CLIENTS = {
    name: (
        f"cli.{name}",
        *sorted(f"cli.{name}.{file.stem}" for file in ROOT.glob(f"cli/{name}/[a-z]*.py")),
        *EACH_COMMAND,
    )
    for name in WITH_CLIENTS
}
"""The modules for the commands of a server that do not start it, such as `mini kafka topics`."""
STARTING = ("start", "sentinel", "cluster", "demo")
"""The commands of a server that do."""
COMMANDS_OF_A_LAB = ("cli.up", "cli.logs", "cli.events", "psutil", *EACH_COMMAND)
WHOLE_LAB = (
    *COMMANDS_OF_A_LAB,
    "cli.run",
    "lab.run.servers",
    "lab.supervisor",
    "lab.dashboard.routes",
    *dict.fromkeys(module for modules in SERVERS.values() for module in modules),
)
COMMANDS = {
    **SERVERS,
    **dict.fromkeys(("up", "example", "run"), WHOLE_LAB),
    **dict.fromkeys(("ps", "wait", "events", "logs", "env", "port"), COMMANDS_OF_A_LAB),
    **dict.fromkeys(("down", "start", "stop", "restart"), COMMANDS_OF_A_LAB),
    **dict.fromkeys(("kill", "pause", "resume", "partition", "slow", "heal", "wipe", "traffic"), COMMANDS_OF_A_LAB),
}
"""The modules for each command of `mini`."""
FIXTURES = {
    "launcher.py": ("mini_infra.testing.launcher", "uvloop"),
    "network.py": ("mini_infra.testing.network", "uvloop"),
    "supervisor.py": ("mini_infra.testing.chaos.supervisor", "uvloop"),
}
"""The modules for each program of the fixtures."""
WEB = (
    "fastapi",
    "pydantic.v1",
    "uvicorn.protocols.http.auto",
    "uvicorn.protocols.websockets.auto",
    "uvloop",
    "sqlite3",
    "encodings.idna",
)
EXAMPLES = {
    "chat": (*WEB, "redis.asyncio"),
    "judge": (*WEB, "aio_pika"),
    "orders": (*WEB, "aiokafka", "aiokafka.admin"),
    "shortener": (*WEB, "httpx", "httpcore", "redis.asyncio"),
}
"""The libraries of each application in examples/.  Its own source is not among them, because a chaos test edits that."""

READ_AT_START = re.compile(r"PYTHON(?!PATH|UNBUFFERED)|LANG|LC_|TZ|SSL_|HOME|LD_|MINI_FSYNC_")
"""How the names of the variables begin that the dynamic linker, Python or a library reads only once."""
RUNNING = {}
"""The process and the socket of each fork server, by all that a program inherits from it."""
LOCK = threading.RLock()


def modules_for(order):
    """Return the modules that a program would import, or nothing if it is none of those that are forked."""
    match words := order.words:
        case "-m", module, *_ if (package := module.partition(".")[0]) in EXAMPLES:
            return EXAMPLES[package]
        case _ if not order.has_safe_path:  # its folder may have other packages with the names of ours
            return ()
        case [*_] if "cli.main" in words[:-1]:  # also behind the program that plants a bug or checks a release
            return modules_of_command(words[words.index("cli.main") + 1 :])
        case "-m", "tooling.processes.forker":
            return WHOLE_LAB
        case script, _, package, *preloaded if script.endswith("/mini_infra/testing/launcher.py"):
            return modules_of_launcher(package, preloaded)
        case script, _, _, package, *preloaded if script.endswith("/tests/contracts/forgetting/census.py"):
            return modules_of_launcher(package, preloaded)
        case script, *_ if "/mini_infra/testing/" in script:
            return FIXTURES.get(Path(script).name, ())
    return ()


def modules_of_command(words):
    """Return the modules for `mini WORDS`, or nothing if it is not forked."""
    match words:
        case name, verb, *_ if name in CLIENTS and verb not in STARTING:
            return CLIENTS[name]
    return COMMANDS.get(words[0], ())


def modules_of_launcher(package, preloaded):
    return *FIXTURES["launcher.py"], f"{package}.main", *preloaded, *IMPORTED_LATE.get(package, ())


def connection_for(modules, environment):
    """Return the socket of the fork server for these modules, and start that if it does not run yet."""
    path = server.path_of(environment) or (str(ROOT),)  # without a PYTHONPATH, Python finds the same packages
    variables = {name: value for name, value in environment.items() if READ_AT_START.match(name)}
    umask_and_ignored_signals = re.findall(r"(?m)^(?:Umask|SigIgn):.*", Path("/proc/self/status").read_text())
    key = modules, path, frozenset(variables.items()), *umask_and_ignored_signals, Path("/proc/self/limits").read_text()

    if key not in RUNNING:
        # A lab kills all processes that have the mark of a command's family.
        unmarked = {name: value for name, value in environment.items() if not name.startswith("MINI_FAMILY_")}
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            process = subprocess.Popen(
                [sys.executable, "-P", server.__file__, *modules],
                stdin=theirs,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env=unmarked | {"PYTHONPATH": os.pathsep.join(path)},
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
    modules = order and modules_for(order)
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
