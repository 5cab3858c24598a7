"""The table of servers.  `mini up`, the fixtures and the tests in tests/contracts learn of a server from its row.

It imports no other package of ours, because the fixtures must work in a project that has a `tooling` of its own.
"""

from dataclasses import dataclass

from mini_infra.testing.server import Server
from mini_infra.testing.servers import Kafka, KeyValueStore, LoadBalancer, Rabbit, RateLimiter, Redis


@dataclass(frozen=True)
class Row:
    """One server.  `mini up` runs it with `NAME_command` and `NAME_answers` of tooling/processes/NAME.py."""

    name: str
    doc: str
    fixture: type[Server] | None  # runs one node for a test, and names the server's package
    port: int  # if it is taken, `mini up` uses the next free one
    connect: str  # what a newcomer types to try it; {port} and the further ports are filled in
    further: tuple[tuple[str, int], ...] = ()  # the names and preferred numbers of its other ports
    nodes: int = 1  # the number of processes in `mini up`
    ports_each: int = 1  # neighbouring ports of each node; clients connect to the first; 0 if it does not listen
    beside: tuple[str, ...] = ()  # the servers that it needs, which are above it in the table
    folder_is_spent: str = ""  # the words in its log with which a node refuses its own folder for good
    metrics_setting: str = "admin-port"  # the setting for the port of /metrics
    node_names: tuple[str, ...] = ()  # of its nodes, if they are not NAME-1, NAME-2 and so on
    nodes_max: int = 0  # `mini start NAME-6` can add nodes up to this number; NODES_MAX in tooling must be the same
    linked: bool = False  # whether its nodes dial each other; its command then gets `nodes` and a `dial` (links.py)
    plays_faults: bool = False  # whether its nodes play `mini partition` and `mini slow` themselves
    stops_in_turn: bool = False  # whether `mini down` stops its nodes one after the other
    by_default: bool = True  # whether a bare `mini up` starts it
    modules: tuple[str, ...] = ()  # what its processes import; `mini up` imports them once for all (forker.py)
    needs_majority: bool = False  # whether a node serves only while it reaches most of the first `nodes`


TABLE = (
    Row(
        "redis",
        "data structures in memory, an append-only file on disk",
        Redis,
        port=6379,
        connect="redis-cli -p {port}",
        modules=("cli.redis", "uvloop", "miniredis.main"),
    ),
    Row(
        "kafka",
        "a log of records in partitions, each on three brokers",
        Kafka,
        port=9092,
        connect="mini kafka topics list --bootstrap-server 127.0.0.1:{port}",
        nodes=3,
        ports_each=2,
        nodes_max=5,
        stops_in_turn=True,
        needs_majority=True,
        linked=True,
        modules=("cli.kafka", "uvloop", "minikafka.main"),
    ),
    Row(
        "rabbit",
        "queues, exchanges, acknowledgements; durable ones survive",
        Rabbit,
        port=5672,
        connect="mini rabbit publish --declare --key greetings hello --url amqp://127.0.0.1:{port}"
        "   page for guest, guest: http://127.0.0.1:{management}",
        further=(("management", 15672), ("prometheus", 15692)),
        metrics_setting="prometheus.tcp.port",
        modules=("cli.rabbit", "uvloop", "minirabbit.main"),
    ),
    Row(
        "kv",
        "keys on a ring, each on three nodes; Dynamo",
        KeyValueStore,
        port=8098,
        connect="mini kv ring --node {port}   or: redis-cli -p {resp}",
        further=(("resp", 7001), ("peer", 7101)),
        nodes=5,
        folder_is_spent="has left its cluster or was removed",
        nodes_max=9,
        linked=True,
        modules=("cli.kv", "uvloop", "kvstore.main", "kvstore.api.sites"),
    ),
    Row(
        "ratelimit",
        "200 or 429: limits by rules, counted in redis",
        RateLimiter,
        port=8429,
        connect="curl -i localhost:{port}/auth",
        beside=("redis",),
        modules=("cli.ratelimit", "uvloop"),
    ),
    Row(
        "demo",
        "three HTTP backends that say who answered",
        None,
        port=8001,
        connect="curl localhost:{port}",
        nodes=3,
        plays_faults=True,
        modules=("cli.lb", "tooling.processes.demo_backend"),
    ),
    Row(
        "lb",
        "a load balancer in front of the demo backends",
        LoadBalancer,
        port=8080,
        connect="curl localhost:{port}   page: http://127.0.0.1:{admin}",
        further=(("admin", 8404),),
        beside=("demo",),
        modules=("cli.lb", "uvloop"),
    ),
    Row(
        "redis-ha",
        "a Redis master, two replicas, and three sentinels that promote one",
        None,
        port=6400,
        connect="redis-cli -p {port} role   the sentinels call the master `mymaster`",
        nodes=6,
        node_names=("ha-1", "ha-2", "ha-3", "sentinel-1", "sentinel-2", "sentinel-3"),
        linked=True,
        by_default=False,
        modules=("cli.redis", "uvloop", "miniredis.main", "miniredis.sentinel.main"),
    ),
    Row(
        "redis-cluster",
        "keys in 16,384 slots on three masters, each with a replica",
        None,
        port=6500,
        connect="redis-cli -c -p {port}   -c follows the redirections to other nodes",
        further=(("bus", 16500),),
        nodes=6,
        linked=True,
        by_default=False,
        modules=("cli.redis", "uvloop", "miniredis.main"),
    ),
    Row(
        "rabbit-cluster",
        "queues on three nodes; if the leader dies, a follower takes over",
        None,
        port=5681,
        connect="mini rabbit status --address {management}   any node takes clients: amqp://127.0.0.1:{port}",
        further=(("management", 15681), ("prometheus", 15781), ("cluster", 25681)),
        nodes=3,
        linked=True,
        needs_majority=True,
        by_default=False,
        modules=("cli.rabbit", "uvloop", "minirabbit.main", "minirabbit.cluster.server"),
    ),
)

FIXTURES = {row.name: row.fixture for row in TABLE if row.fixture}
"""The class that runs each of our servers for a test."""
