"""The bugs in the consumer protocol (KIP-848) that `mini simulate kafka --bug NAME` plants.

chaos/planted.py explains the columns.
"""

from dataclasses import replace

from chaos.kafka.groups.clients import MemberSettings
from chaos.kafka.simulated import drawn_plan, kafka_run
from chaos.kafka.simulated_cluster import Shape
from chaos.planted import Bug, Change
from minikafka.groups.consumer_protocol import records
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.consumer_protocol.heartbeats import Heartbeats
from minikafka.groups.consumer_protocol.reconciliation import reconciled
from minikafka.groups.coordinator import GroupCoordinator
from simulation.world import Scenario, World

TWO_OWNERS = "belongs to|had not given it up|had begun"


def under(*faults: str) -> Scenario[object]:
    """Return the scenario with only these faults, one producer, and a group of the consumer protocol."""

    async def judge(world: World) -> object:
        plan = drawn_plan(world.random("plan"), flushed=False)
        plan = replace(
            plan,
            partitions=3,
            producers=1,
            consumers=0,
            calm_s=20.0,
            workload=replace(plan.workload, think_s=(0.02, 0.2), fetch_bytes=1_000_000, fetch_wait_ms=20),
            fault_profile=replace(plan.fault_profile, faults=faults, strikes=8),
            group=MemberSettings(),
            consumer_group=replace(plan.group, session_s=2.0, rebalance_s=2.0, between_s=(0.3, 1.5)),
        )
        return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False))

    return judge


# fmt: off
BUGS = [
    Bug("partition-given-while-owned", "A member gets a partition of its target although another member still owns it.",
        Change(reconciled, "filter(is_free, target - kept)", "target"),
        verdict=TWO_OWNERS, needs=under("kill"), seed=120),
    Bug("revocation-not-awaited", "Any heartbeat counts as the report that the revoked partitions are given up.",
        Change(reconciled, "if may_still_read(current.revoking):", "if False:"),
        verdict=TWO_OWNERS, needs=under("kill"), seed=120),
    Bug("old-member-epoch-commits", "A member may commit offsets with an old member epoch.",
        Change(ConsumerGroup.check_commit, "if epoch != current.epoch:", "if epoch > current.epoch:"),
        verdict="had begun", needs=under("kill"), seed=120),
    Bug("heartbeat-before-replication", "A heartbeat is answered before its changes are committed.",
        Change(Heartbeats.heartbeat, "change.write(", "change.write(), reply(response), ("),
        verdict=TWO_OWNERS, needs=under("cut_off"), seed=5),
    Bug("revocation-lost-in-failover", "A new coordinator does not load the partitions that members are giving up.",
        Change(records.restore, "assigned, revoking)", "assigned)"),
        verdict=TWO_OWNERS, needs=under("kill"), seed=120),
    Bug("no-sessions-after-failover", "A new coordinator starts no sessions, so a dead member keeps its partitions.",
        Change(GroupCoordinator.finish_loading, "in group.current.items():", "in ():"),
        verdict="to commit where partitions end", needs=under("kill"), seed=1),
]
# fmt: on
