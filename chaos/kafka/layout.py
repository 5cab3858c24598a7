"""The shape of a simulated Kafka cluster: how many nodes and replicas it has, and which settings.

A seed draws one of three kinds of settings:

    defaults     those of Apache Kafka.  A session lasts nine seconds, a follower may lag for thirty, and nothing is synced
    unset        what minikafka uses if nothing is set; it finds a dead broker sooner than Kafka does, and syncs each write
    short        timeouts below a second, and drawn values for min.insync.replicas, flushing, codecs and segments

Source: Kafka's documentation, "Broker Configs".  Next: simulated.py runs a scenario on the cluster.
"""

from dataclasses import dataclass, replace

from chaos.kafka.clients import Workload
from chaos.kafka.compression import CODECS
from chaos.kafka.nemesis import FAULTS, FLUSHED_FAULTS, LINK_FAULTS, NemesisSettings
from chaos.kafka.simulated_cluster import FLUSH_SETTING, NEVER, Shape
from simulation.world import World

Settings = dict[str, object]

KAFKAS_DEFAULTS: Settings = {
    "broker.heartbeat.interval.ms": 2000,
    "broker.session.timeout.ms": 9000,
    "controller.quorum.election.timeout.ms": 1000,
    FLUSH_SETTING: NEVER,
}
"""The defaults of Apache Kafka that differ from ours."""
SLOWNESS = {"defaults": 8, "unset": 5, "short": 1}
"""Faults last so many times longer, and clients are so many times slower.  Otherwise no fault would outlast a timeout."""
SEGMENTS: dict[str, Settings] = {
    "1 GiB": {},
    "40 batches": {"log.index.size.max.bytes": 256, "log.index.interval.bytes": 150},
    "6 batches": {"log.index.size.max.bytes": 72, "log.index.interval.bytes": 0},
}
"""`segment.bytes` cannot be below 1 MiB, so a small segment ends because its index is full."""
FIRST_FLUSH_INTERVALS = {"from each write": 1, "from never": NEVER, "from unset": None}
"""The log.flush.interval.messages in the brokers' files, if an operator changes it later (simulated_flushing.py)."""
QUICK_RETENTION: Settings = {"log.retention.check.interval.ms": 500, "log.segment.delete.delay.ms": 100}


@dataclass(frozen=True)
class Layout:
    """The shape of one seed.

    controllers   the first so many nodes are controllers as well as brokers
    flushed       each write gets an fsync
    flush_unset   that is so by default, and not by log.flush.interval.messages=1
    compression   the `compression.type` of the brokers
    moves         partitions move during the faults (moves.py)
    spare         so many more brokers are started for them
    clocks, stops how clocks go wrong (../clocks.py), and which brokers shut down gracefully (stops.py)
    loses_disk    one node comes back with an empty disk (../lost_disk.py)
    stall         whose disks stall during the faults: "none", or one of STALLS
    flush_changes "none", or a key of FIRST_FLUSH_INTERVALS; `flushed` then holds only after these changes
    """

    nodes: int = 3
    controllers: int = 3
    replicas: int = 3
    settings: str = "short"
    min_isr: int = 1
    flushed: bool = False
    compression: str = "producer"
    segments: str = "1 GiB"
    moves: bool = False
    spare: int = 0
    clocks: str = "right"
    stops: str = "none"
    loses_disk: bool = False
    stall: str = "none"
    flush_changes: str = "none"
    flush_unset: bool = False

    @property
    def slowness(self) -> int:
        return SLOWNESS[self.settings]

    def apply_to(self, shape: Shape) -> None:
        """Give `shape`, which has short timeouts, the nodes and the settings of this layout."""
        shape.nodes = tuple(range(1, self.nodes + 1))
        shape.voters, shape.spare = shape.nodes[: self.controllers], self.spare
        shape.slowness = self.slowness
        shape.rebuilds_indexes = True
        shape.clocks, shape.stops, shape.loses_disk = self.clocks, self.stops, self.loses_disk
        shape.stall = self.stall
        if self.settings == "short":
            shape.settings |= self._internal_topics(self.replicas, self.min_isr) | SEGMENTS[self.segments]
            shape.settings |= QUICK_RETENTION | {
                "default.replication.factor": self.replicas,
                "min.insync.replicas": self.min_isr,
                FLUSH_SETTING: 1 if self.flushed else NEVER,
                "compression.type": self.compression,
            }
        else:
            shape.settings = dict(KAFKAS_DEFAULTS) if self.settings == "defaults" else {}
            if self.nodes == 2:  # the internal topics have three replicas by default, so two brokers must change that
                shape.settings |= self._internal_topics(replicas=2, min_isr=1)
        if self.flush_changes != "none":
            shape.changes_flushing = True
            shape.set_flush_interval(FIRST_FLUSH_INTERVALS[self.flush_changes])
        elif self.flush_unset:
            shape.set_flush_interval(None)

    @staticmethod
    def _internal_topics(replicas: int, min_isr: int) -> Settings:
        return {
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": min_isr,
        }

    def faults(self) -> tuple[str, ...]:
        """Return the faults that can happen to this cluster, and under which it guarantees to lose nothing."""
        left_out = set(LINK_FAULTS if self.nodes == 1 else ())
        if not self.flushed:
            left_out |= {*FLUSHED_FAULTS, "power_loss"} if self.min_isr == 1 else {*FLUSHED_FAULTS}
        return tuple(fault for fault in FAULTS + FLUSHED_FAULTS if fault not in left_out)

    def nemesis(self, settings: NemesisSettings) -> NemesisSettings:
        """Return the nemesis's `settings`, which are made for short timeouts, for this cluster."""
        return replace(
            settings,
            flushed=self.flushed,
            min_isr=self.min_isr,
            between_s=self.longer(settings.between_s),
            lasts_s=self.longer(settings.lasts_s),
            in_sync_s=settings.in_sync_s * self.slowness,
            most_s=settings.most_s * self.slowness,
        )

    def workload(self, workload: Workload) -> Workload:
        """Return `workload`, which is made for short timeouts, for this cluster."""
        return replace(
            workload,
            think_s=self.longer(workload.think_s),
            retry_s=self.longer(workload.retry_s),
            response_timeout_s=workload.response_timeout_s * self.slowness,
            produce_timeout_ms=workload.produce_timeout_ms * self.slowness,
            fetch_wait_ms=workload.fetch_wait_ms * self.slowness,
        )

    def longer(self, range_s: tuple[float, float]) -> tuple[float, float]:
        return range_s[0] * self.slowness, range_s[1] * self.slowness


def draw_layout(world: World, moves: bool = False) -> Layout:
    """Return the layout that the seed of `world` draws.  With `moves`, partitions move whatever it draws."""
    nodes = world.draw("nodes", (1, 2, 2, 3, 3, 3, 3, 4, 5))
    controllers = world.draw("controllers", [each for each in (1, 2, 3, 3, 3, 3, 5, 5) if each <= nodes])
    replicas = world.draw("replication factor", [each for each in (1, 2, 2, 2, 3, 3, 3, 3, 4, 5) if each <= nodes])
    settings = world.draw("settings", ("defaults",) * 3 + ("unset",) + ("short",) * 7)
    moves = moves or world.draw("moves", ("no", "yes")) == "yes"
    spare = 0
    if moves:
        spare = world.draw("spare brokers", (1, 2) if nodes < 3 else (0, 1, 1, 2))
    if settings != "short":
        unset = settings == "unset"
        return Layout(
            nodes, controllers, replicas, settings, flushed=unset, flush_unset=unset, moves=moves, spare=spare
        )
    flush = world.draw("flush", ("never", "never", "each write", "unset", "unset"))
    return Layout(
        nodes,
        controllers,
        replicas,
        min_isr=world.draw("min.insync.replicas", [each for each in (1, 2, 2, 2, 3) if each <= replicas]),
        flushed=flush != "never",
        flush_unset=flush == "unset",
        compression=world.draw("compression.type", ("producer", "producer", "uncompressed", *CODECS[1:])),
        segments=world.draw("segments", tuple(SEGMENTS)),
        moves=moves,
        spare=spare,
    )
