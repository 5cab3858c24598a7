"""RabbitMQ itself as a child process, on loopback and ports of the kernel's choice, with all its files in one folder.

    with rabbitmq_server(management=True) as rabbit:
        pika.BlockingConnection(pika.ConnectionParameters(port=rabbit.port))

The same from a shell; the broker stops with Ctrl-C:

    python -m tooling.processes.rabbit --management vm_memory_high_watermark.absolute=512MB

Debian's package `rabbitmq-server` brings the broker and a service, and the service is not used.  The script in /usr/sbin
changes the user and the folder, so the one below /usr/lib is called, with an environment of its own: otherwise the files in
/etc/rabbitmq count.

A node of Erlang registers its name with a program named epmd.  If none runs, Erlang starts one that outlives the broker
and listens on every address.  So each broker here has an epmd of its own, on loopback and a private port, that ends with
the broker.
"""

import argparse
import os
import shutil
import signal
import socket
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex

from tooling.processes import own_connections
from tooling.processes.child import Child, ChildError, free_port, our_program
from tooling.processes.peer import ATTEMPTS, Peer, PeerMissing, how_to_get, running

SCRIPTS = Path("/usr/lib/rabbitmq/bin")
RABBITMQ_4 = Path(sys.prefix) / "rabbitmq-4" / "bin" / "rabbitmq-server"
"""Where `make real-rabbit-4` puts conda-forge's RabbitMQ."""
COOKIE = token_hex(32)
"""The secret of the nodes that this process starts.  Whoever knows it can pose as one of them."""
PLUGINS = ("rabbitmq_consistent_hash_exchange",)
MANAGEMENT = ("rabbitmq_management", "rabbitmq_prometheus")
PORT_LOST = ("eaddrinuse", "ddress already in use", "port_in_use")
START_DEADLINE_S = 240.0


@dataclass(frozen=True)
class Rabbit:
    """A running broker.  `management_port` and `metrics_port` are 0 without the management plugin."""

    port: int
    management_port: int
    metrics_port: int
    child: Child
    epmd: Child
    directory: Path
    environment: dict[str, str]

    def start(self) -> None:
        """Start again on the same ports and files; returns when the broker answers."""
        if not self.epmd.running:
            self.epmd.start()
            self.epmd.wait_ready(lambda: accepts(int(self.environment["ERL_EPMD_PORT"])))
        self.child.start()
        self.child.wait_ready(lambda: rabbit_answers(self.port), START_DEADLINE_S)

    def stop(self) -> None:
        """Stop the broker and its epmd."""
        self.child.stop(30.0)
        self.epmd.stop()


def accepts(port: int) -> bool:
    """Return whether something listens on that port of the loopback."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1.0):
        return True
    return False


def rabbit_answers(port: int, host: str = "127.0.0.1", timeout_s: float = 2.0) -> bool:
    """Return whether the AMQP protocol header is answered with Connection.Start on that port."""
    try:
        with own_connections.connect(host, port, timeout_s) as connection:
            connection.sendall(b"AMQP\0\0\x09\x01")
            return connection.recv(11, socket.MSG_WAITALL)[7:] == b"\0\x0a\0\x0a"
    except OSError:
        return False


def server_script() -> Path:
    """Return the path of RabbitMQ's start script, in Debian's folder or else on the PATH.  Raises PeerMissing."""
    if script := shutil.which("rabbitmq-server", path=SCRIPTS) or shutil.which("rabbitmq-server"):
        if not shutil.which("epmd"):
            raise PeerMissing(f"{script} needs Erlang's epmd on the PATH")
        return Path(script)
    raise PeerMissing(f"RabbitMQ is not here; {how_to_get('real-rabbit', 'apt-get install rabbitmq-server')}")


def newest_script() -> Path:
    """Return the start script of RabbitMQ 4 if it was fetched, and otherwise the system's.  Raises PeerMissing."""
    return RABBITMQ_4 if RABBITMQ_4.exists() else server_script()


@contextmanager
def rabbitmq_server(
    *settings: str, management: bool = False, joins: Rabbit | None = None, script: Path | None = None
) -> Iterator[Rabbit]:
    """Run RabbitMQ.  Each setting is `key=value`, as in rabbitmq.conf.  Raises ChildError, PeerMissing.

    The broker is stopped, and its folder removed, on leaving.

    joins   a running broker with which this one forms a cluster
    script  the start script, by default the system's
    """
    with tempfile.TemporaryDirectory(prefix="mini-rabbitmq-") as folder:
        for attempt in range(1, ATTEMPTS + 1):
            rabbit = planned(settings, management, Path(folder) / str(attempt), joins, script)
            try:
                rabbit.start()
                break
            except ChildError as error:
                rabbit.stop()
                log = str(error) + rabbit.child.last_lines(100)
                if not any(text in log for text in PORT_LOST) or attempt == ATTEMPTS:
                    raise
            except BaseException:
                rabbit.stop()
                raise
        try:
            yield rabbit
        finally:
            rabbit.stop()


def newest_rabbitmq() -> AbstractContextManager[Rabbit]:
    """Run the RabbitMQ that the benchmarks compare with."""
    return rabbitmq_server(script=newest_script())


@contextmanager
def rabbitmq_cluster(nodes: int = 3, script: Path | None = None) -> Iterator[list[Rabbit]]:
    """Run a cluster of RabbitMQ.  The nodes start one after the other.  Raises ChildError, PeerMissing."""
    with ExitStack() as stack:
        first = stack.enter_context(rabbitmq_server(script=script))
        others = [stack.enter_context(rabbitmq_server(joins=first, script=script)) for _ in range(nodes - 1)]
        # A node that cannot reach its peer starts alone, so the first node must have seen the others.
        lines = [f"rabbit on node {other.environment['RABBITMQ_NODENAME']} up" for other in others]
        first.child.wait_ready(lambda: all(line in first.child.log.read_text() for line in lines))
        yield [first, *others]


def planned(
    settings: tuple[str, ...], management: bool, folder: Path, joins: Rabbit | None = None, script: Path | None = None
) -> Rabbit:
    """Choose ports and write the files of a broker, without starting it."""
    script = script or server_script()
    folder.mkdir(parents=True)
    ports = [free_port() for _ in range(5)]
    port, distribution_port, epmd_port, management_port, metrics_port = ports

    # Write the settings, the list of plugins and Erlang's cookie.
    lines = {
        "listeners.tcp.1": f"127.0.0.1:{port}",
        "log.console": "true",
        "log.console.level": "info",
        "log.file": "false",
        "disk_free_limit.absolute": "50MB",
    }
    if management:
        lines |= {
            "management.tcp.ip": "127.0.0.1",
            "management.tcp.port": str(management_port),
            "prometheus.tcp.ip": "127.0.0.1",
            "prometheus.tcp.port": str(metrics_port),
        }
    if joins:
        lines["cluster_formation.peer_discovery_backend"] = "classic_config"
        lines["cluster_formation.classic_config.nodes.1"] = joins.environment["RABBITMQ_NODENAME"]
    lines |= {key.strip(): value.strip() for key, _, value in (setting.partition("=") for setting in settings)}
    (folder / "rabbitmq.conf").write_text("".join(f"{key} = {value}\n" for key, value in lines.items()))
    (folder / "enabled_plugins").write_text(f"[{','.join(PLUGINS + (MANAGEMENT if management else ()))}].\n")
    (folder / "environment").touch()
    cookie = folder / ".erlang.cookie"
    cookie.touch(0o600)
    cookie.write_text(COOKIE)
    cookie.chmod(0o400)

    # Point every path and port into this folder and to the loopback, so that /etc/rabbitmq has no effect.
    environment = {
        "PATH": f"{script.parent}:{os.environ.get('PATH', '/usr/bin:/bin')}",  # its own Erlang comes first
        "LANG": "C.UTF-8",
        "HOME": str(folder),
        "ERL_EPMD_PORT": joins.environment["ERL_EPMD_PORT"] if joins else str(epmd_port),  # where it finds its peers
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "RABBITMQ_NODENAME": f"rabbit{port}@localhost",
        "RABBITMQ_DIST_PORT": str(distribution_port),
        "RABBITMQ_CONF_ENV_FILE": str(folder / "environment"),
        "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
        "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "advanced.config"),
        "RABBITMQ_GENERATED_CONFIG_DIR": str(folder / "generated"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
        "RABBITMQ_MNESIA_BASE": str(folder / "data"),
        "RABBITMQ_LOG_BASE": str(folder / "log"),
        "RABBITMQ_PID_FILE": str(folder / "pid"),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false",
        "RUNNING_UNDER_SYSTEMD": "true",  # the script is replaced by the virtual machine, whose pid is then ours
    }
    return Rabbit(
        port,
        management_port if management else 0,
        metrics_port if management else 0,
        Child("rabbitmq-server", [str(script)], folder / "server.log", environment),
        Child("epmd", ["epmd", "-address", "127.0.0.1", "-port", str(epmd_port)], folder / "epmd.log", environment),
        folder,
        environment,
    )


@contextmanager
def mini_rabbit(*words: str) -> Iterator[Peer]:
    """Run minirabbit on a free port and in a temporary folder, for the length of a block."""

    def command(port: int, directory: Path) -> list[str]:
        ports = ("--port", str(port), "--management-port", "0")
        return our_program("cli.main", "rabbit", "start", *ports, "--dir", str(directory / "data"), *words)

    with running("mini-rabbit", command, rabbit_answers) as peer:
        yield peer


def rabbit_command(port: int, directory: Path, management: int, prometheus: int) -> list[str]:
    """Return the command of minirabbit in `mini up`, with its management site and its metrics."""
    ports = ("--port", str(port), "--management-port", str(management), "--prometheus.tcp.port", str(prometheus))
    both_loopbacks = ("--management.tcp.ip", "localhost", "--prometheus.tcp.ip", "localhost")
    return our_program("cli.main", "rabbit", "start", "--dir", str(directory), *ports, *both_loopbacks)


def main() -> None:
    """Run a broker until Ctrl-C or SIGTERM, and print where it listens."""
    parser = argparse.ArgumentParser(
        prog="python -m tooling.processes.rabbit", description="Run Debian's RabbitMQ for a while."
    )
    parser.add_argument("settings", nargs="*", metavar="key=value", help="a line of rabbitmq.conf")
    parser.add_argument("--management", action="store_true", help="with the management API and the metrics")
    parser.add_argument("--seconds", type=float, help="stop by itself after this time")
    arguments = parser.parse_args()
    over = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: over.set())
    with suppress(KeyboardInterrupt), rabbitmq_server(*arguments.settings, management=arguments.management) as rabbit:
        print(f"amqp://guest:guest@127.0.0.1:{rabbit.port}/")
        if rabbit.management_port:
            print(f"http://guest:guest@127.0.0.1:{rabbit.management_port}/api/overview")
            print(f"http://127.0.0.1:{rabbit.metrics_port}/metrics")
        print(f"log: {rabbit.child.log}")
        sys.stdout.flush()
        over.wait(arguments.seconds)


if __name__ == "__main__":
    main()
