"""Apache Kafka itself as child processes: one broker or several, and the tools in its jars.

    with kafka_broker("log.segment.bytes=1048576") as kafka:
        tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", kafka.bootstrap, "--list")

    with kafka_cluster(3) as kafka:
        kafka.nodes[0].child.kill()

Every node is both broker and controller (KRaft's combined mode).  It listens on free ports of the loopback, and keeps
its data, settings and log in a temporary folder.  It is ready when its Metadata lists every node.  `make real-kafka`
fetches the jars into `.real-kafka/`; the environment variable REAL_KAFKA can name another folder.

The JVM has two sets of options.  With RECORDING it optimises little and has one collector thread, so it starts sooner
and leaves a core to others.  With MEASURING it runs as in production, with a heap of one gigabyte.
"""

import os
import shutil
import socket
import struct
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from tooling.processes import kafka_nodes, own_connections
from tooling.processes.child import PORT_TAKEN, ROOT, Child, ChildError, free_port, our_program
from tooling.processes.links import Dial
from tooling.processes.peer import ATTEMPTS, PeerMissing, how_to_get

NODES_MAX = 5  # `mini start` can grow a lab's cluster to this size
CLUSTER_ID = "bWluaS1nb2xkZW4tZmlsZQ"  # any 16 bytes in url-safe base64
RECORDING = ("-Xms128m", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto")
MEASURING = ("-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20")
LOGGING = f"-Dlog4j2.configurationFile={ROOT / 'tooling/processes/apache_kafka/log4j2.properties'}"

PORT_LOST = ("BindException", "ddress already in use", f"exit code {PORT_TAKEN}\n")

FEWER = {
    "offsets.topic.num.partitions": "4",  # 50 otherwise, each with its folder and three files
    "transaction.state.log.num.partitions": "4",
}
SMALL = FEWER | {
    "log.cleaner.dedupe.buffer.size": "16777216",  # 128 MB of the heap otherwise, taken at the start
    "num.network.threads": "2",
    "num.io.threads": "4",
    "num.recovery.threads.per.data.dir": "1",
}
"""Settings that make a broker small enough for tests.  They are not used with MEASURING."""


@dataclass(frozen=True)
class KafkaNode:
    """One JVM: broker and controller `node_id`, answering clients on `port`."""

    node_id: int
    port: int
    controller_port: int
    child: Child
    directory: Path

    @property
    def data(self) -> Path:
        """The log folder: what DumpLogSegments and `mini kafka dump-log` read."""
        return self.directory / "data"

    def start(self) -> None:
        """Start again on the same ports and files; returns when it answers."""
        self.child.start()
        self.child.wait_ready(lambda: kafka_answers(self.port), 60.0)


@dataclass(frozen=True)
class Kafka:
    """A running cluster of one or more nodes."""

    nodes: list[KafkaNode] = field(default_factory=list)

    @property
    def port(self) -> int:
        return self.nodes[0].port

    @property
    def bootstrap(self) -> str:
        """The value for a client's `bootstrap.servers`."""
        return ",".join(f"127.0.0.1:{node.port}" for node in self.nodes)

    def node(self, node_id: int) -> KafkaNode:
        return next(node for node in self.nodes if node.node_id == node_id)


def jars() -> Path:
    """Return the folder of Kafka's jars.  Raises PeerMissing."""
    folder = Path(os.environ.get("REAL_KAFKA", ROOT / ".real-kafka"))
    if not any(folder.glob("kafka_2.13-*.jar")):
        pom = ROOT / "tooling/processes/apache_kafka/pom.xml"
        fetch = f"mvn -f {pom} dependency:copy-dependencies -DoutputDirectory=$REAL_KAFKA"
        advice = how_to_get("real-kafka", f"export REAL_KAFKA=$HOME/.cache/mini/kafka; {fetch}")
        raise PeerMissing(f"{folder} holds no Apache Kafka; {advice}")
    return folder


def java() -> str:
    """Return the path of the JVM.  Raises PeerMissing."""
    if found := shutil.which("java"):
        return found
    raise PeerMissing("java is not here; Apache Kafka needs JDK 25 on the PATH")


def java_command(main: str, *arguments: str, jvm: Sequence[str] = RECORDING, log_level: str = "WARN") -> list[str]:
    """Return the command that runs `main` with Kafka's jars.  `main` is a class, or the path of a source file."""
    return [java(), *jvm, LOGGING, f"-Dkafka.log.level={log_level}", "-cp", f"{jars()}/*", main, *arguments]


def tool(
    main: str,
    *arguments: str,
    stdin: str = "",
    jvm: Sequence[str] = RECORDING,
    timeout_s: float = 60.0,
    check: bool = True,
) -> subprocess.CompletedProcess[str]:
    """Run one of Kafka's programs, such as the class `kafka.tools.DumpLogSegments`, and return its output.

    Raises ChildError if `check` is set and the program fails, and subprocess.TimeoutExpired after `timeout_s`.
    """
    command = java_command(main, *arguments, jvm=jvm)
    ended = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=timeout_s, check=False)
    if check and ended.returncode:
        raise ChildError(f"{main} ended with exit code {ended.returncode}\n{ended.stderr or ended.stdout}".rstrip())
    return ended


def kafka_answers(port: int, host: str = "127.0.0.1", timeout_s: float = 2.0) -> bool:
    """Return whether ApiVersions is answered without an error on that port."""
    try:
        with own_connections.connect(host, port, timeout_s) as connection:
            connection.sendall(struct.pack(">ihhih", 10, 18, 0, 7, -1))
            answer = connection.recv(10, socket.MSG_WAITALL)
            return len(answer) == 10 and struct.unpack_from(">ih", answer, 4) == (7, 0)
    except OSError:
        return False


def brokers_alive(port: int, host: str = "127.0.0.1", timeout_s: float = 2.0) -> int:
    """Return how many unfenced brokers the Metadata on that port lists, or 0 if nothing answers."""
    try:
        with own_connections.connect(host, port, timeout_s) as connection:
            connection.sendall(struct.pack(">ihhihi", 14, 3, 1, 7, -1, 0))
            head = connection.recv(12, socket.MSG_WAITALL)
            return int(struct.unpack_from(">i", head, 8)[0]) if len(head) == 12 else 0
    except OSError:
        return 0


@contextmanager
def kafka_broker(*overrides: str, jvm: Sequence[str] = RECORDING) -> Iterator[Kafka]:
    """Run a single Apache Kafka broker.  Each override is `key=value`, as in server.properties."""
    with kafka_cluster(1, *overrides, jvm=jvm) as kafka:
        yield kafka


@contextmanager
def kafka_cluster(size: int = 3, *overrides: str, jvm: Sequence[str] = RECORDING) -> Iterator[Kafka]:
    """Run nodes 1 to `size` of Apache Kafka for the length of a block.  Raises ChildError, PeerMissing."""
    standing = {} if jvm is MEASURING else SMALL

    def command(settings: Path) -> list[str]:
        return java_command("kafka.Kafka", str(settings), jvm=jvm, log_level="INFO")

    with _cluster(
        size, [*(f"{key}={value}" for key, value in standing.items()), *overrides], command, _format
    ) as kafka:
        yield kafka


@contextmanager
def mini_kafka_cluster(size: int = 1, *overrides: str) -> Iterator[Kafka]:
    """Run nodes 1 to `size` of minikafka, with the settings file that Apache Kafka would get."""

    def command(settings: Path) -> list[str]:
        return our_program("cli.main", "kafka", "start", str(settings))

    with _cluster(size, [f"{key}={value}" for key, value in FEWER.items()] + [*overrides], command) as kafka:
        yield kafka


@contextmanager
def _cluster(
    size: int,
    overrides: Sequence[str],
    command: Callable[[Path], list[str]],
    prepare: Callable[[Kafka], None] = lambda kafka: None,
) -> Iterator[Kafka]:
    with tempfile.TemporaryDirectory(prefix="mini-kafka-") as folder, ExitStack() as stack:
        for attempt in range(1, ATTEMPTS + 1):
            kafka = _planned(size, overrides, command, Path(folder) / str(attempt))
            try:
                prepare(kafka)
                _start(kafka, any(each.startswith("sasl.enabled.mechanisms=") for each in overrides))
                break
            except ChildError as error:
                _stop(kafka)
                if not any(text in str(error) for text in PORT_LOST) or attempt == ATTEMPTS:
                    raise
            except BaseException:
                _stop(kafka)
                raise
        stack.callback(_stop, kafka)
        yield kafka


def _planned(size: int, overrides: Sequence[str], command: Callable[[Path], list[str]], folder: Path) -> Kafka:
    """Choose ports and write the settings of a cluster, without starting it."""
    ports = {node_id: (free_port(), free_port()) for node_id in range(1, size + 1)}
    voters = ",".join(f"{node_id}@127.0.0.1:{controller}" for node_id, (_, controller) in ports.items())
    nodes = []
    for node_id, (port, controller_port) in ports.items():
        directory = folder / str(node_id)
        (directory / "data").mkdir(parents=True)
        properties = server_properties(node_id, port, controller_port, voters, directory, size)
        properties |= dict(override.split("=", 1) for override in overrides)
        path = directory / "server.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        child = Child(f"kafka-{node_id}", command(path), directory / "server.log")
        nodes.append(KafkaNode(node_id, port, controller_port, child, directory))
    return Kafka(nodes)


def server_properties(
    node_id: int, port: int, controller_port: int, voters: str, directory: Path, size: int
) -> dict[str, str]:
    """Return the required settings of a node.  Internal topics get a replica on each node, and three at most."""
    copies = str(min(size, 3))
    return {
        "process.roles": "broker,controller",
        "node.id": str(node_id),
        "controller.quorum.voters": voters,
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": str(directory / "data"),
        "offsets.topic.replication.factor": copies,
        "transaction.state.log.replication.factor": copies,
        "transaction.state.log.min.isr": str(min(size, 2)),
    }


def _format(kafka: Kafka) -> None:
    """Format the data folders, because Apache Kafka starts only on a folder that has a cluster id."""
    for node in kafka.nodes:
        settings = str(node.directory / "server.properties")
        tool("kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", settings)


def _start(kafka: Kafka, has_logins: bool = False) -> None:
    """Start the nodes, and wait until they know each other.  Nodes that require authentication only show that they answer."""
    for node in kafka.nodes:
        node.child.start()
    if has_logins:
        for node in kafka.nodes:
            node.child.wait_ready(partial(kafka_answers, node.port), 60.0)
    else:
        wait_formed(kafka)


def wait_formed(kafka: Kafka, deadline_s: float = 60.0) -> None:
    """Wait until each node's Metadata lists every node.  Raises ChildError, at once if any node has ended."""

    def lists_all(port: int) -> bool:
        for node in kafka.nodes:
            if not node.child.running:
                raise ChildError(
                    f"{node.child.name} has ended with exit code {node.child.exit_code}\n{node.child.last_lines()}"
                )
        return brokers_alive(port) == len(kafka.nodes)

    for node in kafka.nodes:
        node.child.wait_ready(partial(lists_all, node.port), deadline_s)


def _stop(kafka: Kafka) -> None:
    """Kill all nodes.  Their data is thrown away, and without a quorum a clean stop would take seconds."""
    for node in kafka.nodes:
        node.child.kill()


def kafka_command(
    port: int, directory: Path, number: int, *, nodes: int, dial: Dial | None = None, voters: int = 0
) -> list[str]:
    """Return the command of one node of `mini up`.  `port` is the first node's.  By default, all `nodes` vote."""
    properties = kafka_nodes.properties_of(port, number, nodes, directory, voters)
    # A broker gives up after a minute without a majority.  In the lab, the user starts the next one at leisure.
    properties["initial.broker.registration.timeout.ms"] = str(2**31 - 1)
    properties["mini.ipv6.loopback"] = "true"
    if dial:
        properties |= kafka_nodes.dialling(number, voters or nodes, dial, max(nodes, NODES_MAX))
    return kafka_nodes.command_of(properties)
