"""Settings of features that this broker does not have: tiered storage, share groups, streams groups, quotas.

A client that asks for one of these features is refused, so their settings can be accepted without harm.  Tiered storage
is the exception: an operator who turns it on expects copies of the records elsewhere, and would have none.

Source: Apache Kafka 4.1.1, `RemoteLogManagerConfig`, `GroupCoordinatorConfig`, `ShareGroupConfig`,
`ShareCoordinatorConfig`, `QuotaConfig`.
"""

from typing import Any

from minikafka.settings.kinds import Boolean, Double, Int, JavaList, Long, OneInAnyCase, Short, compression_codec
from minikafka.settings.security_options import lacking
from minikafka.settings.silent_options import silent
from serving.kinds import Text

INT_MAX = 2**31 - 1
LONG_MAX = 2**63 - 1

NO_TIERS = (
    "minikafka has no tiered storage: nothing would be copied away, and old records would be lost where you expect "
    "copies; leave the setting out"
)


def not_empty(value: Any) -> None:
    if not value:
        raise ValueError("String must be non-empty")


# fmt: off
TIERED_STORAGE = [
    lacking("remote.log.storage.system.enable", Boolean, "false", NO_TIERS),
    silent("remote.fetch.max.wait.ms", Int, 500, mutable=True, minimum=1),
    silent("remote.list.offsets.request.timeout.ms", Long, 30_000, mutable=True, minimum=1),
    silent("remote.log.index.file.cache.total.size.bytes", Long, 1_073_741_824, mutable=True, minimum=1),
    silent("remote.log.manager.copier.thread.pool.size", Int, 10, mutable=True, minimum=1),
    silent("remote.log.manager.copy.max.bytes.per.second", Long, LONG_MAX, mutable=True, minimum=1),
    silent("remote.log.manager.copy.quota.window.num", Int, 11, minimum=1),
    silent("remote.log.manager.copy.quota.window.size.seconds", Int, 1, minimum=1),
    silent("remote.log.manager.expiration.thread.pool.size", Int, 10, mutable=True, minimum=1),
    silent("remote.log.manager.fetch.max.bytes.per.second", Long, LONG_MAX, mutable=True, minimum=1),
    silent("remote.log.manager.fetch.quota.window.num", Int, 11, minimum=1),
    silent("remote.log.manager.fetch.quota.window.size.seconds", Int, 1, minimum=1),
    silent("remote.log.manager.task.interval.ms", Long, 30_000, minimum=1),
    silent("remote.log.manager.task.retry.backoff.max.ms", Long, 30_000, minimum=1, hidden=True),
    silent("remote.log.manager.task.retry.backoff.ms", Long, 500, minimum=1, hidden=True),
    silent("remote.log.manager.task.retry.jitter", Double, 0.2, minimum=0, maximum=0.5, hidden=True),
    silent("remote.log.manager.thread.pool.size", Int, 2, minimum=1),
    silent("remote.log.metadata.custom.metadata.max.bytes", Int, 128, minimum=0),
    silent("remote.log.metadata.manager.class.name", Text,
           "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", check=not_empty),
    silent("remote.log.metadata.manager.class.path", Text, ""),
    silent("remote.log.metadata.manager.impl.prefix", Text, "rlmm.config.", check=not_empty),
    silent("remote.log.metadata.manager.listener.name", Text, ""),
    silent("remote.log.reader.max.pending.tasks", Int, 100, minimum=1),
    silent("remote.log.reader.threads", Int, 10, mutable=True, minimum=1),
    silent("remote.log.storage.manager.class.name", Text, ""),
    silent("remote.log.storage.manager.class.path", Text, ""),
    silent("remote.log.storage.manager.impl.prefix", Text, "rsm.config.", check=not_empty),
]

CONSUMER_GROUPS = [  # groups never mix the protocols, and patterns are matched again whenever the topics change
    silent("group.consumer.migration.policy", OneInAnyCase, "bidirectional",
           choices=("DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL")),
    silent("group.consumer.regex.refresh.interval.ms", Int, 600_000, minimum=10_000, hidden=True),
]

SHARE_GROUPS = [
    silent("share.coordinator.state.topic.replication.factor", Short, 3, minimum=1),
    silent("share.coordinator.state.topic.min.isr", Short, 2, minimum=1),
    silent("group.share.assignors", JavaList, "simple"),
    silent("group.share.delivery.count.limit", Int, 5, minimum=2, maximum=10),
    silent("group.share.enable", Boolean, "false", hidden=True),
    silent("group.share.heartbeat.interval.ms", Int, 5000, minimum=1),
    silent("group.share.max.heartbeat.interval.ms", Int, 15_000, minimum=1),
    silent("group.share.max.record.lock.duration.ms", Int, 60_000, minimum=30_000, maximum=3_600_000),
    silent("group.share.max.session.timeout.ms", Int, 60_000, minimum=1),
    silent("group.share.max.share.sessions", Int, 2000, minimum=1),
    silent("group.share.max.size", Int, 200, minimum=1, maximum=1000),
    silent("group.share.min.heartbeat.interval.ms", Int, 5000, minimum=1),
    silent("group.share.min.record.lock.duration.ms", Int, 15_000, minimum=1000, maximum=30_000),
    silent("group.share.min.session.timeout.ms", Int, 45_000, minimum=1),
    silent("group.share.partition.max.record.locks", Int, 2000, minimum=100, maximum=10_000),
    silent("group.share.persister.class.name", Text,
           "org.apache.kafka.server.share.persister.DefaultStatePersister", hidden=True),
    silent("group.share.record.lock.duration.ms", Int, 30_000, minimum=1000, maximum=3_600_000),
    silent("group.share.session.timeout.ms", Int, 45_000, minimum=1),
    silent("share.coordinator.append.linger.ms", Int, 5, minimum=0),
    silent("share.coordinator.cold.partition.snapshot.interval.ms", Int, 300_000, minimum=1, hidden=True),
    silent("share.coordinator.load.buffer.size", Int, 5_242_880, minimum=1),
    silent("share.coordinator.snapshot.update.records.per.snapshot", Int, 500, minimum=0, maximum=500),
    silent("share.coordinator.state.topic.compression.codec", Int, 0, check=compression_codec),
    silent("share.coordinator.state.topic.num.partitions", Int, 50, minimum=1),
    silent("share.coordinator.state.topic.prune.interval.ms", Int, 300_000, minimum=1, hidden=True),
    silent("share.coordinator.state.topic.segment.bytes", Int, 104_857_600, minimum=1),
    silent("share.coordinator.threads", Int, 1, minimum=1),
    silent("share.coordinator.write.timeout.ms", Int, 5000, minimum=1),
    silent("share.fetch.purgatory.purge.interval.requests", Int, 1000),
]

STREAMS_GROUPS = [
    silent("group.streams.heartbeat.interval.ms", Int, 5000, minimum=1),
    silent("group.streams.max.heartbeat.interval.ms", Int, 15_000, minimum=1),
    silent("group.streams.max.session.timeout.ms", Int, 60_000, minimum=1),
    silent("group.streams.max.size", Int, INT_MAX, minimum=1),
    silent("group.streams.max.standby.replicas", Int, 2, minimum=0),
    silent("group.streams.min.heartbeat.interval.ms", Int, 5000, minimum=1),
    silent("group.streams.min.session.timeout.ms", Int, 45_000, minimum=1),
    silent("group.streams.num.standby.replicas", Int, 0, minimum=0),
    silent("group.streams.session.timeout.ms", Int, 45_000, minimum=1),
]

QUOTAS = [
    silent("alter.log.dirs.replication.quota.window.num", Int, 11, minimum=1),
    silent("alter.log.dirs.replication.quota.window.size.seconds", Int, 1, minimum=1),
    silent("controller.quota.window.num", Int, 11, minimum=1),
    silent("controller.quota.window.size.seconds", Int, 1, minimum=1),
    silent("quota.window.num", Int, 11, minimum=1),
    silent("quota.window.size.seconds", Int, 1, minimum=1),
    silent("replication.quota.window.num", Int, 11, minimum=1),
    silent("replication.quota.window.size.seconds", Int, 1, minimum=1),
    silent("telemetry.max.bytes", Int, 1_048_576, minimum=1),
]
# fmt: on

FEATURE_OPTIONS = [*TIERED_STORAGE, *CONSUMER_GROUPS, *SHARE_GROUPS, *STREAMS_GROUPS, *QUOTAS]
