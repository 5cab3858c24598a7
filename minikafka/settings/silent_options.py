"""Common properties of server.properties that have no effect here: thread pools, buffers, fine tuning.

They are accepted, so that anyone's file starts this broker, and clients may ask for them and change them as in Kafka;
the log says once which lines of a file changed nothing.  Properties that protect something are in security_options.py, those
of whole features in feature_options.py.

Source: Apache Kafka 4.1.1, asked for each by DescribeConfigs.
"""

from typing import Any

from minikafka.settings.kinds import Boolean, Double, Int, JavaList, Long, OneInAnyCase, Or, compression_codec
from minikafka.settings.topic_options import as_of_topics
from serving.config import Option
from serving.kinds import Kind, Text

LONG_MAX = 2**63 - 1
DOUBLE_MAX = 1.7976931348623157e308


def silent(name: str, kind: Kind | type[Kind], default: Any, mutable: bool = False, **more: Any) -> Option:
    """Declare a property that has no effect.  If it is `mutable`, clients may change it."""
    check = more.pop("check", None) or as_of_topics(name)
    return Option(name, kind, default, "", mutable=mutable, effect=False, check=check, **more)


def with_classic(protocols: tuple[str, ...]) -> None:
    if "classic" not in protocols:
        raise ValueError("Disabling the 'classic' protocol is not supported.")


# fmt: off
THREADS = [
    silent("num.network.threads", Int, 3, mutable=True, minimum=1),
    silent("num.io.threads", Int, 8, mutable=True, minimum=1),
    silent("background.threads", Int, 10, mutable=True, minimum=1),
    silent("num.recovery.threads.per.data.dir", Int, 2, mutable=True, minimum=1),
    silent("num.replica.alter.log.dirs.threads", Or(Int), None),
    silent("group.coordinator.threads", Int, 4, minimum=1),
]

SOCKETS = [
    silent("socket.send.buffer.bytes", Int, 102_400),
    silent("socket.receive.buffer.bytes", Int, 102_400),
    silent("replica.socket.receive.buffer.bytes", Int, 65_536),
    silent("queued.max.requests", Int, 500, minimum=1),
    silent("socket.connection.setup.timeout.ms", Long, 10_000),
    silent("socket.connection.setup.timeout.max.ms", Long, 30_000),
    silent("controller.socket.timeout.ms", Int, 30_000),
]

# Each transaction has a timer of its own, every write is verified, and a request waits instead of being repeated.
TRANSACTIONS = [
    silent("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, 10_000, minimum=1),
    silent("transaction.remove.expired.transaction.cleanup.interval.ms", Int, 3_600_000, minimum=1),
    silent("transaction.partition.verification.enable", Boolean, "true", mutable=True),
    silent("add.partitions.to.txn.retry.backoff.max.ms", Int, 100, minimum=0),
    silent("add.partitions.to.txn.retry.backoff.ms", Int, 20, minimum=1),
    silent("transaction.state.log.load.buffer.size", Int, 5_242_880, minimum=1),
    silent("transaction.two.phase.commit.enable", Boolean, "false"),
]

LOGS = [
    silent("log.cleaner.threads", Int, 1, mutable=True, minimum=0),
    silent("log.cleaner.io.buffer.size", Int, 524_288, mutable=True, minimum=0),
    silent("log.cleaner.io.buffer.load.factor", Double, 0.9, mutable=True),
    silent("log.preallocate", Boolean, "false", mutable=True),
    silent("log.flush.start.offset.checkpoint.interval.ms", Int, 60_000, minimum=0),
    silent("log.initial.task.delay.ms", Long, 30_000, hidden=True, minimum=0),
    silent("log.dir.failure.timeout.ms", Long, 30_000, minimum=1),
    silent("log.local.retention.ms", Long, -2, mutable=True, minimum=-2),
    silent("log.local.retention.bytes", Long, -2, mutable=True, minimum=-2),
    silent("compression.gzip.level", Int, -1, mutable=True),
    silent("compression.lz4.level", Int, 9, mutable=True, minimum=1, maximum=17),
    silent("compression.zstd.level", Int, 3, mutable=True, minimum=-131_072, maximum=22),
]

REPLICAS = [
    silent("num.replica.fetchers", Int, 1, mutable=True, minimum=1),
    silent("replica.socket.timeout.ms", Int, 30_000),
    silent("replica.selector.class", Text, ""),
    silent("fetch.purgatory.purge.interval.requests", Int, 1_000),
    silent("producer.purgatory.purge.interval.requests", Int, 1_000),
    silent("delete.records.purgatory.purge.interval.requests", Int, 1),
]

CONTROLLER = [
    silent("controller.quorum.fetch.timeout.ms", Int, 2_000, minimum=0),
    silent("controller.quorum.request.timeout.ms", Int, 2_000, minimum=0),
    silent("metadata.log.max.snapshot.interval.ms", Long, 3_600_000, minimum=0),
    silent("controller.quorum.election.backoff.max.ms", Int, 1_000, minimum=0),
    silent("controller.quorum.retry.backoff.ms", Int, 20, minimum=0),
    silent("controller.quorum.append.linger.ms", Int, 25, minimum=0),
    silent("metadata.log.segment.bytes", Int, 1_073_741_824, minimum=8_388_608),
    silent("metadata.log.segment.ms", Long, 604_800_000),
    silent("metadata.max.retention.bytes", Long, 104_857_600),
    silent("metadata.max.retention.ms", Long, 604_800_000),
    silent("metadata.max.idle.interval.ms", Int, 500, minimum=0),
]

GROUPS = [
    silent("group.coordinator.append.linger.ms", Int, 5, minimum=0),
    silent("offsets.load.buffer.size", Int, 5_242_880, minimum=1),
    silent("offsets.topic.compression.codec", Int, 0, check=compression_codec),
]

METRICS = [
    silent("kafka.metrics.reporters", JavaList, ""),
    silent("kafka.metrics.polling.interval.secs", Int, 10, minimum=1),
    silent("metric.reporters", JavaList, "org.apache.kafka.common.metrics.JmxReporter", mutable=True),
    silent("metrics.num.samples", Int, 2, minimum=1),
    silent("metrics.sample.window.ms", Long, 30_000, minimum=1),
    silent("metrics.recording.level", OneInAnyCase, "INFO", choices=("INFO", "DEBUG", "TRACE")),
]

INTERNAL = [
    silent("controller.performance.always.log.threshold.ms", Long, 2_000, hidden=True, minimum=0),
    silent("controller.performance.sample.period.ms", Long, 60_000, hidden=True, minimum=100),
    silent("internal.metadata.delete.delay.millis", Long, 60_000, hidden=True),
    silent("internal.metadata.log.segment.bytes", Or(Int), None, hidden=True),
    silent("internal.metadata.max.batch.size.in.bytes", Int, 8_388_608, hidden=True),
    silent("internal.metadata.max.fetch.size.in.bytes", Int, 8_388_608, hidden=True),
    silent("unstable.api.versions.enable", Boolean, "false", hidden=True),
    silent("unstable.feature.versions.enable", Boolean, "false", hidden=True),
    silent("server.max.startup.time.ms", Long, LONG_MAX, hidden=True, minimum=0),
]
"""Kafka has these properties, but does not list them."""

GONE = [
    silent("zookeeper.connect", Text, "", hidden=True),
    silent("auto.include.jmx.reporter", Boolean, "true", hidden=True),
    silent("leader.imbalance.per.broker.percentage", Int, 10, hidden=True),
]
"""Kafka 4 has removed these properties, but older files still have them."""
# fmt: on

SILENT_OPTIONS = [
    *THREADS,
    *SOCKETS,
    *TRANSACTIONS,
    *LOGS,
    *REPLICAS,
    *CONTROLLER,
    *GROUPS,
    *METRICS,
    *INTERNAL,
    *GONE,
]
