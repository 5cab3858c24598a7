"""The servers that `mini up` starts, one entry each.

An entry says how to run the program, how to check that it answers, and what a newcomer can type to try it.  The
supervisor handles ports, folders, logs and signals.  A cluster is one entry with several `nodes`.  They start together,
since they wait for each other, and each can be killed alone.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

from lab.processes import kafka_nodes
from lab.processes.child import our_program
from lab.processes.kafka import kafka_answers
from lab.processes.kv import Ports, is_member, node_command
from lab.processes.lb import accepts, http_status
from lab.processes.rabbit import rabbit_answers
from lab.processes.redis import mini_redis_command, redis_answers


@dataclass(frozen=True)
class Server:
    """The description of one server or cluster."""

    name: str
    doc: str
    port: int  # if it is taken, the next free one is used
    command: Callable[..., list[str]]  # port, data folder -> program and arguments; with `nodes` also the node's number
    answers: Callable[[int], bool]  # port -> whether it serves; may block for half a second
    connect: str  # what to type, {port} filled in
    start_deadline_s: float = 60.0  # loading a large data set takes its time
    nodes: int = 1  # processes, called name-1, name-2 ... when there are several
    ports_each: int = 1  # of each node; the first is where clients connect
    further: tuple[
        tuple[str, int], ...
    ] = ()  # names and preferred ports beside the first; `command` and `connect` get them
    beside: tuple[str, ...] = ()  # servers above it in the table; `command` gets the port of each of their processes
    folder_is_spent: str = ""  # the words in its log with which a node refuses its own folder for good

    def names(self) -> list[str]:
        """Return the names of this server's processes."""
        return [self.name] if self.nodes == 1 else [f"{self.name}-{number}" for number in range(1, self.nodes + 1)]

    def command_of(
        self, number: int, port: int, folder: Path, beside: Sequence[int] = (), further: Mapping[str, int] | None = None
    ) -> list[str]:
        """Return the command of process `number`, counted from 1.  `port` and `further` are the first process's ports."""
        which = () if self.nodes == 1 else (number,)
        return self.command(port, folder, *which, *beside, **(further or {}))


def redis_command(port: int, directory: Path) -> list[str]:
    """Return the command of miniredis, with an append-only file that is synced every second."""
    durability = ("--appendonly", "yes", "--appendfsync", "everysec")
    return mini_redis_command("--port", str(port), "--dir", str(directory), *durability)


KAFKA_NODES = 3


def kafka_command(port: int, directory: Path, number: int) -> list[str]:
    """Return the command of one of the three Kafka nodes.  `port` is the first node's."""
    return kafka_nodes.command_of(kafka_nodes.properties_of(port, number, KAFKA_NODES, directory))


def rabbit_command(port: int, directory: Path, management: int, prometheus: int) -> list[str]:
    """Return the command of minirabbit, with its management site and its metrics."""
    ports = ("--port", str(port), "--management-port", str(management), "--prometheus.tcp.port", str(prometheus))
    return our_program("cli.main", "rabbit", "start", "--dir", str(directory), *ports)


def ratelimit_command(port: int, directory: Path, redis_port: int) -> list[str]:
    """Return the command of the limiter, which counts in miniredis.  Example rules are written if there are none."""
    rules = directory / "rules.toml"
    if not rules.exists():
        rules.write_text(resources.files("ratelimit").joinpath("example.toml").read_text())
    options = ("--port", str(port), "--store", f"redis://127.0.0.1:{redis_port}")
    return our_program("cli.main", "ratelimit", "start", str(rules), *options)


def ratelimit_answers(port: int, patience_s: float = 0.5) -> bool:
    """Return whether a limiter shows its rules on that port."""
    return http_status(port, "/rules", patience_s) == 200


def demo_command(port: int, directory: Path, number: int) -> list[str]:
    """Return the command of one backend of the demo service.  `port` is the first backend's."""
    return our_program("cli.main", "lb", "demo", str(port + number - 1), "--name", f"demo-{number}")


LB_TOML = """# Change this file, and then type `mini lb reload`.  `mini lb settings` lists all keys.
# At each start, `mini up` sets the port of the first listener and writes backends.txt.

[[listeners]]
listen = 8080
pool = "demo"

[pools.demo]
backends_file = "backends.txt"
algorithm = "round_robin"
check = { path = "/health", interval = "1s", timeout = "500ms", fall = 2 }
"""


def lb_command(port: int, directory: Path, *demo_ports: int, admin: int) -> list[str]:
    """Return the command of the balancer before the demo service.  The reader's changes to its file are kept."""
    file = directory / "lb.toml"
    content = file.read_bytes() if file.exists() else LB_TOML.encode()
    file.write_bytes(re.sub(rb"(?m)^(\s*listen\s*=\s*(?:[\"']\S*:)?)\d+", rb"\g<1>%d" % port, content, count=1))
    (directory / "backends.txt").write_text("".join(f"127.0.0.1:{each}\n" for each in demo_ports))
    return our_program("cli.main", "lb", "start", str(file), "--admin-port", str(admin))


def kv_server(nodes: int, http: int, resp: int, peer: int, options: Sequence[str] = ()) -> Server:
    """Return the entry of a cluster of the key-value store.  The ports are those of its first node."""

    def command(port: int, directory: Path, number: int = 1, *, resp: int, peer: int) -> list[str]:
        ports = Ports(*(first + number - 1 for first in (port, resp, peer)))
        return node_command(directory.name, directory, ports, range(peer, peer + nodes), options)

    return Server(
        name="kv" if nodes > 1 else "kv-1",
        doc="keys on a ring, each on three nodes; Dynamo",
        port=http,
        further=(("resp", resp), ("peer", peer)),
        command=command,
        answers=is_member,
        connect="mini kv ring --node {port}   or: redis-cli -p {resp}",
        nodes=nodes,
        folder_is_spent="has left its cluster or was removed",
    )


SERVERS = (
    Server(
        name="redis",
        doc="data structures in memory, an append-only file on disk",
        port=6379,
        command=redis_command,
        answers=redis_answers,
        connect="redis-cli -p {port}",
    ),
    Server(
        name="kafka",
        doc="a log of records in partitions, each on three brokers",
        port=9092,
        command=kafka_command,
        answers=kafka_answers,
        connect="mini kafka topics list --bootstrap-server 127.0.0.1:{port}",
        nodes=KAFKA_NODES,
        ports_each=kafka_nodes.PORTS_EACH,
    ),
    Server(
        name="rabbit",
        doc="queues, exchanges, acknowledgements; durable ones survive",
        port=5672,
        further=(("management", 15672), ("prometheus", 15692)),
        command=rabbit_command,
        answers=rabbit_answers,
        connect="mini rabbit publish --declare --key greetings hello --url amqp://127.0.0.1:{port}"
        "   page for guest, guest: http://127.0.0.1:{management}",
    ),
    kv_server(nodes=5, http=8098, resp=7001, peer=7101),
    Server(
        name="ratelimit",
        doc="200 or 429: limits by rules, counted in redis",
        port=8429,
        command=ratelimit_command,
        answers=ratelimit_answers,
        connect="curl -i localhost:{port}/auth",
        beside=("redis",),
    ),
    Server(
        name="demo",
        doc="three HTTP backends that say who answered",
        port=8001,
        command=demo_command,
        answers=lambda port: http_status(port, "/health") == 200,
        connect="curl localhost:{port}",
        nodes=3,
    ),
    Server(
        name="lb",
        doc="a load balancer in front of the demo backends",
        port=8080,
        further=(("admin", 8404),),
        command=lb_command,
        answers=accepts,
        connect="curl localhost:{port}   page: http://127.0.0.1:{admin}",
        beside=("demo",),
    ),
)


def with_dependencies(names: Sequence[str]) -> list[Server]:
    """Return the named servers and those that they need, in the order in which they must start."""
    needed = {other for server in SERVERS if server.name in names for other in server.beside}
    return [server for server in SERVERS if server.name in names or server.name in needed]
