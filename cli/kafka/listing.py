"""Lists that no single broker has in full.  If a broker fails, the user gets the rest, and learns what is missing."""

from contextlib import suppress

from cli.kafka.client import text_of
from cli.reporting import say_missing
from minikafka.client import admin
from minikafka.client.cluster import Cluster
from minikafka.client.outcomes import NO_ANSWER
from minikafka.wire.errors import KafkaError
from minikafka.wire.messages.groups import ListGroupsResponse
from minikafka.wire.messages.metadata import DescribeClusterRequest
from tooling.plurals import count_of

FAILOVER_S = 15.0
"""How long the groups of a broker that fails may take to get new coordinators.  Apache Kafka fences it after 9 s."""
OFFSETS_TOPIC = "__consumer_offsets"


async def listed_groups(cluster: Cluster) -> tuple[list[ListGroupsResponse.Group], bool]:
    """Return the groups that the brokers list, and whether those are all.  Raises KafkaError."""
    groups, errors = await admin.available_groups(cluster, FAILOVER_S)
    for broker, error in errors.items():
        reason = "it does not answer" if error.code in NO_ANSWER else f"of {text_of(error)}"
        say_missing(f"any groups of broker {broker}", reason)

    # A group's coordinator is the leader of one of these partitions.  Without one, no broker lists the group.
    await cluster.refresh([OFFSETS_TOPIC])
    offsets = cluster.topics.get(OFFSETS_TOPIC)
    leaderless = len(offsets.partitions) - len(offsets.led) if offsets else 0
    if leaderless:
        say_missing(f"any groups in {count_of(leaderless, 'partitions')} of {OFFSETS_TOPIC}", "there is no leader")
    return groups, not errors and not leaderless


async def fenced_brokers(cluster: Cluster) -> list[int]:
    """Return the brokers that Metadata leaves out.  DescribeCluster tells them from its version 2 on."""
    with suppress(KafkaError):
        described = await cluster.ask_any(DescribeClusterRequest(include_fenced_brokers=True))
        return sorted(each.broker_id for each in described.brokers if each.broker_id not in cluster.brokers)
    return []
