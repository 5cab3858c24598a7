"""Settings added to a complete server.properties, and whether Apache Kafka 4.1.1 accepts them.

Each line lists properties to add to `STANDING`, separated by " | "; `!name` leaves one of STANDING out.
tests/clients/test_settings.py asks Apache Kafka itself for every line, so the tables cannot drift from it.
"""

STANDING = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "listeners": "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093",
    "controller.quorum.voters": "1@127.0.0.1:9093",
}
BROKER = "process.roles=broker | node.id=2 | listeners=PLAINTEXT://127.0.0.1:9092"
CONTROLLER = "process.roles=controller | listeners=CONTROLLER://127.0.0.1:9093"
INTERNAL = "listeners=INTERNAL://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"
MAPPED = "listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"

TAKEN = f"""
num.partitions=+4
auto.create.topics.enable=False
log.cleanup.policy=compact , delete
log.cleanup.policy=
log.retention.ms=-5
log.retention.hours=-1
log.retention.bytes=0
log.cleaner.dedupe.buffer.size=1048577
log.dirs=/a , /b
broker.id=1
!node.id | broker.id=1
queued.max.request.bytes=0
queued.max.request.bytes=104857600
connections.max.idle.ms=-1
connections.max.idle.ms=101
group.min.session.timeout.ms=100 | group.max.session.timeout.ms=50
group.coordinator.rebalance.protocols=classic
group.consumer.migration.policy=upgrade
metrics.recording.level=debug
offsets.topic.compression.codec=1
ssl.keystore.location=/keys | ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN | sasl.jaas.config=secret
super.users=User:admin
delegation.token.secret.key=secret
security.inter.broker.protocol=PLAINTEXT
listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT
early.start.listeners=PLAINTEXT
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://[::1]:9092
listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0
listeners=plaintext://127.0.0.1:9092,controller://127.0.0.1:9093
listeners=PLAINTEXT://127.0.0.1:9092,,CONTROLLER://127.0.0.1:9093,
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://0.0.0.0:9093
listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://127.0.0.1:9093 | advertised.listeners=PLAINTEXT://localhost:9092
{INTERNAL} | {MAPPED} | inter.broker.listener.name=internal
listener.security.protocol.map=PLAINTEXT:plaintext,CONTROLLER:PLAINTEXT,OTHER:SSL
advertised.listeners=PLAINTEXT://my_host:9092
advertised.listeners=PLAINTEXT://host:1,CONTROLLER://host:9093
controller.quorum.voters=1@localhost:9093, 2@localhost:9094
!controller.quorum.voters | controller.quorum.bootstrap.servers=localhost:9093
{BROKER}
{BROKER} | !controller.quorum.voters | controller.quorum.bootstrap.servers=one:9093,two:9093
{CONTROLLER}
{CONTROLLER} | advertised.listeners=CONTROLLER://host:9093
""".strip().splitlines()

REFUSED = {
    "num.partitions=": "Not a number of type INT",
    "num.partitions=\u00a04": "Not a number of type INT",
    "log.retention.ms=": "Not a number of type LONG",
    "auto.create.topics.enable=yes": "Expected value to be either true or false",
    "compression.type=GZIP": "String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
    "log.cleanup.policy=delete,": "String must be one of: compact, delete",
    "process.roles=Broker": "String must be one of: broker, controller",
    "process.roles=broker,broker": "names a role twice",
    "node.id=-1": "Value must be at least 0",
    "broker.id=2": "broker.id is the older name of node.id, and they differ: keep one of them",
    "!node.id | broker.id=-1": "must be at least 0",
    "log.retention.hours=0": "would delete every record at once: set at least 1, or -1 to keep records forever",
    "log.retention.minutes=0": "would delete every record at once",
    "log.retention.ms=0": "would delete every record at once",
    "log.roll.ms=-1": "must be at least 1",
    "log.roll.jitter.ms=-1": "must be at least 0",
    "log.dirs=": "names no folder for the data",
    "log.dir=": "names no folder for the data",
    "log.cleaner.threads=0": "needs more than 1 MiB",
    "log.cleaner.threads=200": "needs more than 1 MiB",
    "replica.fetch.wait.max.ms=30001": "must not exceed replica.socket.timeout.ms",
    "replica.lag.time.max.ms=100": "must not exceed replica.lag.time.max.ms",
    "queued.max.request.bytes=1000": "must be at least socket.request.max.bytes",
    "connections.max.idle.ms=100": "must exceed connection.failed.authentication.delay.ms",
    "group.coordinator.rebalance.protocols=consumer": "Disabling the 'classic' protocol is not supported.",
    "group.consumer.session.timeout.ms=7": "must not exceed group.consumer.session.timeout.ms",
    "group.share.heartbeat.interval.ms=60000 | group.share.max.heartbeat.interval.ms=70000": "would be taken for dead",
    "group.streams.num.standby.replicas=5": "must not exceed group.streams.max.standby.replicas",
    "offsets.topic.compression.codec=9": "Unknown compression type id: 9",
    "early.start.listeners=OTHER": "no listener has this name",
    "listeners=nonsense": "expected NAME://host:port",
    "listeners=PLAINTEXT://127.0.0.1:9092": "no listener for the controller",
    "listeners=CONTROLLER://127.0.0.1:9093": "no listener for the broker",
    "listeners=PLAINTEXT://127.0.0.1:1,PLAINTEXT://127.0.0.1:2,CONTROLLER://127.0.0.1:3": "needs a name of its own",
    "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9092": "would listen on the same port",
    "listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://127.0.0.1:9093": "0.0.0.0 is where to listen",
    INTERNAL: "add INTERNAL:PLAINTEXT to listener.security.protocol.map",
    f"{INTERNAL} | {MAPPED}": "brokers talk through the listener PLAINTEXT unless inter.broker.listener.name names",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT": "add CONTROLLER:PLAINTEXT",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:TLS": "expected NAME:protocol",
    "controller.listener.names=CONTROLLER,OTHER": "no listener has this name",
    "security.inter.broker.protocol=SSL": "brokers talk through the listener SSL unless",
    "inter.broker.listener.name=OTHER": "no advertised listener has this name: there are PLAINTEXT",
    "inter.broker.listener.name=": "no advertised listener has this name",
    "inter.broker.listener.name=CONTROLLER": "no advertised listener has this name",
    "inter.broker.listener.name=PLAINTEXT | security.inter.broker.protocol=PLAINTEXT": "leave out",
    "advertised.listeners=PLAINTEXT_HOST://127.0.0.1:22199": "no listener has the name PLAINTEXT_HOST",
    "advertised.listeners=PLAINTEXT://0.0.0.0:9092": "0.0.0.0 is where to listen, and nobody can connect to it",
    "advertised.listeners=PLAINTEXT://host:1,CONTROLLER://0.0.0.0:9093": "0.0.0.0 is where to listen",
    "advertised.listeners=CONTROLLER://127.0.0.1:9093": "no listener of the broker is advertised",
    "advertised.listeners=PLAINTEXT://host:1,PLAINTEXT://host:2": "each listener is advertised once",
    "advertised.listeners=127.0.0.1:9092": "expected NAME://host:port",
    "controller.quorum.voters=2@localhost:1": "node 1 is a controller, but is not listed",
    "controller.quorum.voters=1@localhost": "expected id@host:port",
    "controller.quorum.voters=1@localhost:9093,": "expected id@host:port",
    "controller.quorum.voters=1@localhost:99999": "expected id@host:port",
    "controller.quorum.bootstrap.servers=localhost": "expected host:port",
    "process.roles=broker | listeners=PLAINTEXT://127.0.0.1:9092": "node 1 is listed, but is not a controller",
    "process.roles=broker | node.id=2": "this node is not a controller",
    f"{BROKER} | !controller.quorum.voters": "a broker must know its controllers",
    "process.roles=controller": "this node is not a broker",
}
"""The lines that are refused, each with a part of our error message."""

REFUSED_HERE = {
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer": "minikafka checks no rights",
    "max.connections.per.ip=5": "minikafka limits connections only as a whole",
    "remote.log.storage.system.enable=true": "minikafka has no tiered storage",
    "!controller.quorum.voters | controller.quorum.bootstrap.servers=one:9093,two:9093": "name each in controller.quorum",
}
"""The lines that Apache Kafka accepts and we refuse, because an operator could rely on a feature that we lack."""


def said(line: str) -> dict[str, str]:
    """Return the properties of a file that has the settings of `line`."""
    properties = dict(STANDING)
    for each in line.split(" | "):
        if each.startswith("!"):
            del properties[each[1:]]
        else:
            name, _, value = each.partition("=")
            properties[name] = value
    return properties
