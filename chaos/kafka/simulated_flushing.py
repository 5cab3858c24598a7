"""An operator who changes how often simulated brokers sync, while the clients write.

    flush.messages                the setting of one topic
    log.flush.interval.messages   the brokers' default for all other topics

Each is set to 1, set to a larger value, or deleted.  After each change, the clients must still be served.  A broker that
waits for an fsync by the old value, but starts one by the new value, would commit nothing.

If the nemesis may cut the power of all machines afterwards, the last changes give all topics the value 1.  If the
brokers' files have no flush setting, they only delete the settings, so that the default holds again.  The faults
begin only when all replicas have that value and have synced.  Otherwise the faults meet whichever values were drawn last.

Source: Kafka's documentation, "Application vs. OS flush management" and "Updating Broker Configs".
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from chaos.frame import Violated, wait_until
from chaos.kafka.admin import TOPIC_RESOURCE, configure
from chaos.kafka.clients import Client, Environment, Workload
from chaos.kafka.invariants import newest_image
from chaos.kafka.moves import BROKER_RESOURCE
from chaos.kafka.outage import Demand, demand_progress
from chaos.kafka.simulated_cluster import SimulatedCluster
from minikafka.broker import Broker
from minikafka.replication.partition import Partition

CHANGES = 6
ATTEMPTS = 20
TOPIC_SETTING = "flush.messages"
BROKER_SETTING = "log.flush.interval.messages"
VALUES = {"1": "set to 1", "3": "set above 1", "1000": "set above 1", None: "deleted"}
"""The values that a setting gets, each with its name in the report of a run."""
ACTIONS = tuple(f"{name} {how}" for name in (TOPIC_SETTING, BROKER_SETTING) for how in dict.fromkeys(VALUES.values()))


class Setting(NamedTuple):
    """A setting, as IncrementalAlterConfigs names it."""

    resource_type: int
    resource: str
    name: str


DEFAULT_OF_BROKERS = Setting(BROKER_RESOURCE, "", BROKER_SETTING)


class FlushChanges:
    """The changes of one run.  With `ends_flushed`, they end with an fsync for each record of each topic."""

    def __init__(self, cluster: SimulatedCluster, ends_flushed: bool) -> None:
        self._cluster = cluster
        self._ends_flushed = ends_flushed
        self._random = cluster.world.random("changes of flushing")  # its own, so that it shifts no other draw
        self._values: dict[Setting, str | None] = {}

    async def run(
        self,
        environment: Environment,
        workload: Workload,
        topics: Sequence[str],
        demands: list[Demand],
        timeout_s: float,
    ) -> None:
        """Change the settings of `topics` and of the brokers, and demand progress after each change.  Raises Violated."""
        # The operator waits long for each response.  A request that it had given up could undo a later one.
        operator = Client("flush operator", environment, replace(workload, response_timeout_s=timeout_s), self._random)
        try:
            for _ in range(CHANGES):
                setting = self._draw_setting(topics)
                value = self._draw_value(setting)
                await self._change(operator, setting, value)
                change = f"{setting.name} {VALUES[value]}"
                self._cluster.met("operator", change)
                await demand_progress(demands, f"a change of settings ({change})", timeout_s)

            # A follower that syncs a slow disk after each small fetch may never catch up with busy producers.
            with self._cluster.good_network_and_disks():
                await wait_until("every replica to be in sync after the changes", self._cluster.all_in_sync, timeout_s)
                if self._ends_flushed:
                    await self._flush_all_topics(operator, timeout_s)
        finally:
            operator.close()

    def _draw_setting(self, topics: Sequence[str]) -> Setting:
        of_topic = Setting(TOPIC_RESOURCE, self._random.choice(topics), TOPIC_SETTING)
        return self._random.choice((of_topic, DEFAULT_OF_BROKERS))

    def _draw_value(self, setting: Setting) -> str | None:
        """Return a value that `setting` does not have.  It is 1 more often than any other."""
        others = [value for value in ("1", *VALUES) if value != self._values.get(setting)]
        return self._random.choice(others)

    async def _change(self, operator: Client, setting: Setting, value: str | None) -> None:
        """Set `setting`, or delete it if `value` is None.  Wait until all brokers have read that.  Raises Violated."""
        for _ in range(ATTEMPTS):
            if await configure(operator, *setting, value):
                break
            await operator.pause()
        else:
            raise Violated(f"the brokers do not accept {setting.name}={value}")
        self._values[setting] = value

        image = newest_image(self._cluster.live())
        assert image is not None
        offset = image.offset

        def all_have_read() -> bool:
            return all(broker.image.offset >= offset for broker in self._brokers())

        await wait_until(
            f"every broker to read the change of {setting.name}", all_have_read, operator.workload.response_timeout_s
        )

    async def _flush_all_topics(self, operator: Client, timeout_s: float) -> None:
        """Give all topics the value 1, and wait until all replicas have synced what they hold.  Raises Violated."""
        for setting in list(self._values):
            await self._change(operator, setting, None)
        if not self._cluster.flushes_by_default():
            await self._change(operator, DEFAULT_OF_BROKERS, "1")

        def all_have_the_value() -> bool:
            return all(replica.settings.flush_messages == 1 for replica in self._replicas())

        await wait_until("every replica to have flush.messages=1", all_have_the_value, timeout_s)

        # The producers go on, so a log may never be synced up to its end.  Its end at this moment is enough.
        ends = {replica.log: replica.log.log_end_offset for replica in self._replicas()}

        def all_have_synced() -> bool:
            return all(log.recovery_point >= min(end, log.log_end_offset) for log, end in ends.items())

        await wait_until("every replica to sync its earlier records", all_have_synced, timeout_s)

    def _brokers(self) -> list[Broker]:
        return [node.broker for node in self._cluster.live().values() if node.broker is not None]

    def _replicas(self) -> list[Partition]:
        return [partition for broker in self._brokers() for partition in broker.partitions.values()]
