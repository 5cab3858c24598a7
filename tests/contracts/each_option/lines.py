"""For each client command, the arguments with which it is typed.  Together, they have each of its options but `--json`.

A word in braces is a port or a name that lab.py fills in.  The order of the lines must not matter.  So a line that would
spoil a thing for another line takes a new one, such as `{topic}`.
"""

CTRL_C = " ^C"
"""The end of a line whose command runs until it is interrupted."""


def each(arguments, *options):
    """Return a line with the arguments alone, and a line with each of the options behind them."""
    return [arguments, *(f"{arguments} {option}" for option in options)]


# fmt: off
REDIS = {
    "status": each("", "--address redis", "--port {redis}", "--user default", "--user default --password any"),
}

BROKER = ("--address kafka-2", "--bootstrap-server 127.0.0.1:{kafka-2}", "--command-config empty.properties")
KAFKA = {
    "status": each("", *BROKER, "orders", "--bootstrap-controller 127.0.0.1:{controller}", "--limit 1"),
    "topics list": each("", *BROKER, "--exclude-internal"),
    "topics describe": each(
        "orders", *BROKER, "--if-exists", "--exclude-internal", "--topics-with-overrides", "--unavailable-partitions",
        "--under-replicated-partitions", "--under-min-isr-partitions", "--at-min-isr-partitions",
    ),
    "topics create": each(
        "{new}", *BROKER, "--partitions 2", "--replication-factor 2", "--replica-assignment 1:2",
        "--config retention.ms=60000", "--if-not-exists",
    ),
    "topics alter": each("{topic} --partitions 2", *BROKER, "--replica-assignment 1:2:3", "--if-exists"),
    "topics delete": each("{topic}", *BROKER, "--if-exists"),
    "produce": each(
        "orders ann:milk", *BROKER, "--key-separator :", "--null-marker ann:milk", "--header shop=1", "--partition 0",
        "--acks 1", "--codec gzip", "--idempotent", "--not-idempotent", "--linger-ms 1", "--batch-size 100",
        "--request-timeout-ms 30000", "--delivery-timeout-ms 60000",
    ),
    "consume": [
        *each(
            "orders --from-beginning --count 1", *BROKER, "--partition 0", "--timeout 60", "--timeout-ms 60000",
            "--group {new}", "--group {new} --instance-id one", "--group {new} --assignor roundrobin",
            "--isolation-level read_committed", "--print-timestamp", "--print-partition", "--print-offset",
            "--print-headers", "--print-key", "--print-key --key-separator :",
        ),
        "orders --partition 0 --offset 0 --count 1",
    ],
    "groups list": each("", *BROKER, "--state", "--type"),
    "groups describe": [*each("billing", *BROKER, "--offsets", "--members", "--state"), "--all-groups"],
    "groups reset-offsets": [
        *each("billing --topic orders --to-earliest", *BROKER, "--dry-run"),
        "billing --all-topics --to-earliest",
        "billing --topic orders --to-latest",
        "billing --topic orders --to-current",
        "billing --topic orders --to-offset 1",
        "billing --topic orders --shift-by 1",
        "billing --topic orders --to-datetime 2020-01-01T00:00:00",
        "billing --topic orders --by-duration PT1H",
        "{group} --topic orders:0 --to-latest --execute",
    ],
    "groups delete-offsets": each("{group} --topic orders", *BROKER),
    "groups delete": each("{group}", *BROKER),
    "configs describe": [
        *each("--topic orders", *BROKER, "--all"),
        "--entity-type topics --entity-name orders",
        "--entity-type brokers --entity-default",
        "--broker 2",
        "--broker-defaults",
        "--group billing",
    ],
    "configs alter": [
        *each("--topic {topic} --add-config retention.ms=60000", *BROKER),
        "--entity-type topics --entity-name {topic} --delete-config retention.ms",
        # These settings were never set, so no other line notices their deletion.
        "--entity-type brokers --entity-default --delete-config log.retention.ms",
        "--broker 2 --delete-config log.retention.ms",
        "--broker-defaults --delete-config log.retention.ms",
        "--group billing --delete-config consumer.session.timeout.ms",
    ],
    "rebalance": [
        *each("orders", *BROKER, "--replication-factor 2", "--replication-factor 2 --empty 3", "--limit 1"),
        "{topic} --replication-factor 2 --execute",
        "{topic} --replication-factor 2 --execute --throttle 1000000",
        "--cancel",
    ],
    "elect": each("orders", *BROKER, "--partition 0", "--unclean", "--limit 1"),
    "features describe": each("", *BROKER),
    "features upgrade": each("", *BROKER),
}

AMQP = ("--address rabbit", "--url amqp://127.0.0.1:{rabbit}")
MANAGEMENT = ("--address rabbit", "--api http://127.0.0.1:{management}")
RABBIT = {
    "status": each("", *MANAGEMENT, "--limit 1"),
    "queues": each("", *MANAGEMENT, "--vhost /"),
    "exchanges": each("", *MANAGEMENT, "--vhost /"),
    "bindings": each("", *MANAGEMENT, "--vhost /"),
    "export": each("", *MANAGEMENT, "--vhost /", "{new}.json"),
    "import": each("definitions.json", *MANAGEMENT, "--vhost /"),
    "declare-exchange": each("{new}", *AMQP, "--type topic", "--argument alternate-exchange=amq.fanout"),
    "declare-queue": each(
        "{new}", *AMQP, "--dead-letter-exchange amq.fanout", "--dead-letter-exchange amq.fanout --dead-letter-key dead",
        "--ttl-ms 1000", "--argument x-max-length:=10",
    ),
    "delete-queue": each("{queue}", *AMQP),
    "bind": each("{queue} --exchange amq.headers", *AMQP, "--key any", "--argument shop=1"),
    "publish": [
        *each(
            "hello --key {queue}", *AMQP, "--header shop=1", "--property priority=5", "--transient", "--mandatory",
            "--not-mandatory",
        ),
        "hello --key {new} --declare",
        "hello --exchange amq.topic --not-mandatory",
        "--key {queue} --lines",
    ],
    "consume": [
        *each("{queue} --count 1", *AMQP, "--timeout 60", "--ack", "--requeue"),
        *each("--exchange amq.topic --timeout 0.1", "--key any"),
    ],
    "get": each("{queue}", *AMQP, "--count 2", "--ack", "--requeue"),
    "reject": each("{queue}", *AMQP),
    "purge": each("{queue}", *AMQP),
}

NODE = ("--address kv-2", "--node {kv-2}")
KV = {
    "status": each("", *NODE, "--node kv-1,kv-2", "--watch ^C"),
    "stats": each("", *NODE, "--node kv-1,kv-2", "--watch ^C"),
    "inspect": each("carts ann", *NODE, "--node kv-1,kv-2", "--type default", "--watch ^C"),
    "members": each("", *NODE, "--watch ^C"),
    "ring": each("", *NODE, "carts ann", "carts ann --type default"),
    "keys": each("carts", *NODE, "--type default", "--local"),
    "props": [*each("carts", *NODE, "--type default"), "{new} allow_mult=true"],
    "get": each("carts ann", *NODE, "--type default", "--r 1", "--pr 1", "--local --node {owner}", "--context", "--raw"),
    "put": [
        *each("carts {new} milk", *NODE, "--type default", "--w 1", "--pw 1", "--dw 1", "--content-type text/html"),
        "carts {key} tea --context {context}",
    ],
    "del": [*each("carts {key}", *NODE, "--type default", "--r 2", "--w 1", "--pw 1"), "carts {key} --context {context}"],
    "repair": each("", *NODE),
}

ADMIN = ("--address lb", "--admin {admin}", "--password any")
LB = {
    "status": each("", *ADMIN),
    "reload": each("", *ADMIN),
    "purge": each("/cached/*", *ADMIN),
    "drain": each("{demo-1}", *ADMIN, "--pool demo", "--wait"),
    "disable": each("{demo-1}", *ADMIN, "--pool demo", "--wait"),
    "enable": each("{demo-1}", *ADMIN, "--pool demo"),
    "failover": each("with-standby", *ADMIN),
    "failback": each("with-standby", *ADMIN),
    "register": [
        line + CTRL_C
        for line in each("{new} {demo-1} --registry redis://127.0.0.1:{redis}", "--lease 1m", "--weight 2", "--standby")
    ],
}

LIMITER = ("--address ratelimit", "--url http://127.0.0.1:{ratelimit}")
RATELIMIT = {
    "status": each("", *LIMITER, "--limit 1"),
    "check": each(
        "", *LIMITER, "--ip 127.0.0.9", "--user ann", "--path /login", "--method POST", "--header Shop:1", "--cost 2",
        "--times 2", "rules.toml", "rules.toml --ip 127.0.0.9",
    ),
    "watch": [*each("--once", *LIMITER, "--top 1"), "--every 1 ^C"],
    "plot": each("", "--limit 5/second", "--algorithms gcra", "--seed 7", "--svg {new}.svg", "--width 40"),
}
# fmt: on

TABLES = {"redis": REDIS, "kafka": KAFKA, "rabbit": RABBIT, "kv": KV, "lb": LB, "ratelimit": RATELIMIT}
LINES = {f"{server} {command}": lines for server, table in TABLES.items() for command, lines in table.items()}

NOT_TYPED = {
    **dict.fromkeys((f"{server} start" for server in TABLES), "It is a server."),
    **dict.fromkeys(("redis sentinel", "kafka cluster", "kv cluster", "lb demo"), "It runs servers."),
    **dict.fromkeys(("kafka show", "lb check", "lb example", "lb settings", "ratelimit example"), "It asks no server."),
    **dict.fromkeys(("kafka dump-log", "rabbit rescue"), "It reads the files of a node, and asks no server."),
    "kv leave": "It stops a node, so the lab would not stay healthy.",
    "kv remove": "It needs a dead node.",
}
"""For a command without lines, the reason.  A single option may have one too, as in "kv get --local"."""
