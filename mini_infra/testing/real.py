"""A launcher for the real engines: redis-server, Apache Kafka and RabbitMQ.

    launcher ── fork ──▶ child: translates our arguments into the engine's files, and then becomes the engine (exec)
                           └─▶ watcher: creates the ready file as soon as the engine answers

So an engine starts, pauses and ends as one of our servers does (launcher.py).  It is always a new process with a
temporary folder.  Nothing here connects to a server that somebody else has started.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple, NoReturn
from unittest import SkipTest

from mini_infra.testing.launcher import Launcher, launch
from miniredis.settings import options as _redis_options
from serving import words as _words
from tooling.processes import kafka, rabbit, redis
from tooling.processes.child import POLL_S
from tooling.processes.peer import PeerMissing

Pairs = list[tuple[str, str]]
"""The names and values of settings.  A name may occur several times."""


def find_redis() -> str:
    """Return the path of redis-server.  Debian's redis-check-rdb is the same program, and looks at the name it is given."""
    return redis.real_redis_server() or redis.tool(
        "redis-check-rdb" if shutil.which("redis-check-rdb") else "redis-server"
    )


def _unnamed_file(text: str) -> str:
    """Return a path at which the next program of this process can read a secret.  An argument would be public."""
    with tempfile.TemporaryFile() as file:
        file.write(os.fsencode(text))
        file.seek(0)
        descriptor = os.dup(file.fileno())
    os.set_inheritable(descriptor, True)
    return f"/dev/fd/{descriptor}"


def become_redis(settings: Pairs, *mode: str) -> NoReturn:
    secret_names = {option.name for option in _redis_options.OPTIONS.options if option.secret}
    words = []
    for name, value in settings:  # a configuration file comes first, and has no name
        if name == "redis-version":  # the real server has no such setting
            continue
        if name == "file":
            words.append(value)
        elif name in secret_names:
            values = value.split() if name == "user" else [value]
            line = " ".join([name, *map(_words.quote, values)])
            words += ["--include", _unnamed_file(line)]
        else:
            words += [f"--{name}", value]
    os.execv(find_redis(), ["redis-server", *words, *mode])


def become_sentinel(settings: Pairs) -> NoReturn:
    become_redis(settings, "--sentinel")


def become_kafka(settings: Pairs) -> NoReturn:
    given = dict(settings)
    if "log.dirs" not in given:
        sys.exit(f"log.dirs cannot name {given['log.dir']}, which has a comma; choose another TMPDIR")
    data = Path(given["log.dirs"].partition(",")[0])
    node_id = int(given.get("node.id", 1))
    controller = given["listeners"].partition("CONTROLLER://")[2].partition(",")[0]
    properties = kafka.server_properties(node_id, 0, 0, f"{node_id}@{controller}", data, size=1) | kafka.SMALL
    del properties["advertised.listeners"]
    with tempfile.NamedTemporaryFile("w", dir=data, suffix=".properties", delete=False) as file:
        file.writelines(f"{name}={value}\n" for name, value in (properties | given).items())
    if not (data / "meta.properties").exists():
        words: tuple[str, ...] = ("format", "--cluster-id", kafka.CLUSTER_ID, "--config", file.name)
        words += tuple(f"--add-scram={user}" for user in given.get("mini.add.scram", "").split())
        # The arguments may have passwords, so Java reads them from a file.
        java, *arguments = kafka.java_command("kafka.tools.StorageTool", *words)
        quoted = " ".join(json.dumps(argument, ensure_ascii=False) for argument in arguments)
        subprocess.run([java, f"@{_unnamed_file(quoted)}"], check=True, close_fds=False)
    os.execv(kafka.java(), kafka.java_command("kafka.Kafka", file.name, log_level="INFO"))


def become_rabbit(settings: Pairs) -> NoReturn:
    given = dict(settings)
    data = given.pop("dir")
    address = given.pop("listeners.tcp.default")
    given["listeners.tcp.1"] = f"127.0.0.1:{given.pop('port')}" if "port" in given else address
    given.setdefault("management.tcp.port", given.pop("management-port"))
    given.pop("default_delivery_limit", None)  # RabbitMQ has no such setting: version 4 has the limit 20 by itself
    given.pop("rabbitmq_version", None)
    lines = tuple(f"{name}={value}" for name, value in given.items())
    plan = rabbit.planned(lines, management=True, folder=Path(tempfile.mkdtemp(dir=data), "files"))
    # RabbitMQ finds its data again only under the same node name.  Its epmd is private, so the name cannot be taken.
    environment = plan.environment | {"RABBITMQ_NODENAME": "rabbit@localhost", "RABBITMQ_MNESIA_BASE": data}
    epmd = subprocess.Popen(plan.epmd.command, env=environment)  # it is in our process group, and is killed with it
    while epmd.poll() is None and not rabbit.accepts(int(environment["ERL_EPMD_PORT"])):
        time.sleep(POLL_S)
    os.execve(plan.child.command[0], plan.child.command, environment)


class Engine(NamedTuple):
    find: Callable[[], object]  # raises PeerMissing, which says how to install the engine
    become: Callable[[Pairs], NoReturn]
    answers: Callable[[int, str], object]  # port, host -> whether it is ready for clients


ENGINES = {
    "miniredis": Engine(find_redis, become_redis, redis.redis_answers),
    "miniredis.sentinel": Engine(find_redis, become_sentinel, redis.redis_answers),
    "minikafka": Engine(partial(kafka.java_command, ""), become_kafka, kafka.brokers_alive),
    "minirabbit": Engine(rabbit.server_script, become_rabbit, rabbit.rabbit_answers),
}
"""The real counterpart of each of our packages."""


def skip_if_missing(package: str) -> None:
    """Raise SkipTest if the real counterpart of `package` is not installed."""
    try:
        ENGINES[package].find()
    except PeerMissing as error:
        raise SkipTest(str(error)) from None


def run(engine: Engine, arguments: list[str]) -> NoReturn:
    """Turn this process into `engine`.  `arguments` are its `host:port`, and then pairs of `--name` and value."""
    address, *words, _, ready_file = arguments
    host, _, port = address.replace("[", "").replace("]", "").rpartition(":")

    # If the settings name a port that is taken, this raises OSError.  The watcher would take that server for ours.
    socket.create_server((host, int(port)), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    settings = [(name[2:], value) for name, value in zip(words[::2], words[1::2], strict=True)]

    # The watcher is a grandchild, because an engine would be surprised by a child that it has not started.
    if child := os.fork():
        os.waitpid(child, 0)
        engine.become([(name, value) for name, value in settings if name != "drain-seconds"])
    if not os.fork():
        # A Kafka with TLS or authentication would not answer us.  It opens its port when it is ready.
        is_protected = dict(settings).get("security.inter.broker.protocol", "PLAINTEXT") != "PLAINTEXT"
        while not (rabbit.accepts(int(port)) if is_protected else engine.answers(int(port), host)):
            time.sleep(POLL_S)
        Path(ready_file).touch()
    os._exit(0)


if __name__ == "__main__":
    Launcher.deadline_s = rabbit.START_DEADLINE_S  # a JVM or an Erlang node starts far more slowly than a fork
    launch(partial(run, ENGINES[sys.argv[2]]), sys.argv[2], int(sys.argv[1]))
