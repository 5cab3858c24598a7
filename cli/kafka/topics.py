"""`mini kafka topics list|create|describe|alter|delete`: what kafka-topics.sh does, and prints."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict

import click

from cli.addresses import json_option
from cli.kafka.client import bootstrap_option, setting, with_cluster
from cli.kafka.faults import sending
from cli.status import print_json
from cli.words import Group
from minikafka.client import admin
from minikafka.client.cluster import Address, Cluster, PartitionInfo, Topic
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.types import uuid_text
from tooling.plurals import count_of
from tooling.terminal import printable

TOPIC_CONFIG = 1  # the `config_source` of a value that is set for the topic itself
DEFAULT_CONFIG = 5

EPILOG = """
\b
Examples:
  mini kafka topics create orders --partitions 6 --replication-factor 3 \\
      --config min.insync.replicas=2
  mini kafka topics describe orders
  mini kafka topics describe --under-replicated-partitions
  mini kafka topics alter orders --partitions 12
  mini kafka topics delete orders --if-exists
"""


def assignment(text: str) -> list[list[int]]:
    """Parse the brokers of each partition: `1:2,2:3` places two partitions with two replicas each."""
    try:
        return [[int(broker) for broker in partition.split(":")] for partition in text.split(",")]
    except ValueError:
        raise click.BadParameter(f"{text!r} is not a list of brokers like 1:2,2:3") from None


@click.group(cls=Group, epilog=EPILOG)
def topics() -> None:
    """Topics: the names that records are written to and read from."""


@topics.command("list")
@bootstrap_option
@click.option("--exclude-internal", is_flag=True, help="Leave out Kafka's internal topics.")
@json_option
def list_topics(bootstrap: list[Address], exclude_internal: bool, as_json: bool) -> None:
    """Print the names of all topics, one a line."""

    async def work(cluster: Cluster) -> list[Topic]:
        await cluster.refresh()
        return sorted(cluster.topics.values(), key=lambda topic: topic.name)

    found = [topic for topic in with_cluster(bootstrap, work) if not (exclude_internal and topic.internal)]
    if as_json:
        print_json(
            [{"name": each.name, "internal": each.internal, "partitions": len(each.partitions)} for each in found]
        )
    elif found:
        click.echo("\n".join(topic.name for topic in found))


@topics.command()
@click.argument("name")
@bootstrap_option
@click.option(
    "--partitions",
    type=click.IntRange(min=1),
    help="The number of partitions.  [default: num.partitions of the brokers]",
)
@click.option(
    "--replication-factor",
    type=click.IntRange(1, 32767),
    help="The replicas of each partition.  [default: default.replication.factor of the brokers]",
)
@click.option(
    "--replica-assignment",
    type=assignment,
    metavar="1:2,2:3",
    help="Place the replicas by hand, preferred leaders first.",
)
@click.option(
    "--config",
    "configs",
    multiple=True,
    type=setting,
    metavar="KEY=VALUE",
    help="A setting of the topic.  May be repeated.",
)
@click.option("--if-not-exists", is_flag=True, help="Do not fail if the topic exists.")
def create(
    name: str,
    bootstrap: list[Address],
    partitions: int | None,
    replication_factor: int | None,
    replica_assignment: list[list[int]] | None,
    configs: tuple[tuple[str, str], ...],
    if_not_exists: bool,
) -> None:
    """Create a topic."""
    if replica_assignment and (partitions or replication_factor):
        raise click.UsageError("--replica-assignment says how many partitions and replicas there are")

    async def work(cluster: Cluster) -> bool:
        with sending(cluster, f"the creation of {name}"):
            try:
                await admin.create_topic(
                    cluster,
                    name,
                    partitions=partitions or -1,
                    replication_factor=replication_factor or -1,
                    assignments=replica_assignment or (),
                    configs=dict(configs),
                )
            except KafkaError as error:
                if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and if_not_exists:
                    return False
                raise
        return True

    if with_cluster(bootstrap, work):
        click.echo(f"Created topic {name}.")


@topics.command()
@click.argument("names", metavar="[NAME]...", nargs=-1)
@bootstrap_option
@click.option("--if-exists", is_flag=True, help="Ignore topics that do not exist.")
@click.option("--exclude-internal", is_flag=True, help="Leave out Kafka's internal topics.")
@click.option(
    "--under-replicated-partitions",
    "filters",
    multiple=True,
    flag_value="under-replicated",
    help="Show only partitions with a replica that is not in sync.",
)
@click.option(
    "--unavailable-partitions",
    "filters",
    multiple=True,
    flag_value="unavailable",
    help="Show only partitions without a leader.",
)
@click.option(
    "--under-min-isr-partitions",
    "filters",
    multiple=True,
    flag_value="under-min-isr",
    help="Show only partitions that refuse acks=all.",
)
@click.option(
    "--at-min-isr-partitions",
    "filters",
    multiple=True,
    flag_value="at-min-isr",
    help="Show only partitions that would refuse acks=all after one more loss.",
)
@click.option(
    "--topics-with-overrides", is_flag=True, help="Only topics with settings of their own, without partitions."
)
@json_option
def describe(
    names: tuple[str, ...],
    bootstrap: list[Address],
    if_exists: bool,
    exclude_internal: bool,
    filters: tuple[str, ...],
    topics_with_overrides: bool,
    as_json: bool,
) -> None:
    """Show topics with their settings, leaders and replicas; all by default."""

    async def work(cluster: Cluster) -> None:
        # Ask the cluster.
        found = await known_topics(cluster, names, if_exists)
        found = [topic for topic in found if not (exclude_internal and topic.internal)]
        settings: dict[str, list[admin.Config]] = {}
        for topic in found:
            with _unless_deleted(may_be_gone=if_exists or not names):
                settings |= await admin.describe_configs(cluster, admin.TOPIC, [topic.name])
        found = [topic for topic in found if topic.name in settings]
        eligible = await admin.eligible_leaders(cluster, [topic.name for topic in found])

        # Print what passes the filters.
        described = []
        for topic in found:
            configs = settings[topic.name]
            values = {each.name: each.value for each in configs}
            min_isr = int(values.get("min.insync.replicas") or 1)
            has_overrides = any(each.config_source == TOPIC_CONFIG for each in configs)
            has_headline = not filters and (has_overrides or not topics_with_overrides)
            partitions = []
            if not topics_with_overrides:
                for partition in topic.partitions:
                    if not filters or any(matches(each, partition, cluster, min_isr) for each in filters):
                        partitions.append(partition)

            if as_json and (has_headline or partitions):
                own = {each.name: each.value for each in configs if each.config_source != DEFAULT_CONFIG}
                head = {"name": topic.name, "id": uuid_text(topic.topic_id), "configs": own}
                described.append(head | {"partitions": list(map(asdict, partitions))})
                continue
            if has_headline:
                click.echo(headline(topic, configs))
            for partition in partitions:
                click.echo(line_of(topic.name, partition, cluster, eligible.get((topic.name, partition.index))))
        if as_json:
            print_json(described)

    with_cluster(bootstrap, work)


@topics.command()
@click.argument("name")
@bootstrap_option
@click.option("--partitions", type=click.IntRange(min=1), required=True, help="The new total number of partitions.")
@click.option(
    "--replica-assignment",
    type=assignment,
    metavar="1:2,2:3",
    help="Brokers of the added partitions, or of all.  Existing ones do not move.",
)
@click.option("--if-exists", is_flag=True, help="Do not fail if the topic does not exist.")
def alter(
    name: str,
    bootstrap: list[Address],
    partitions: int,
    replica_assignment: list[list[int]] | None,
    if_exists: bool,
) -> None:
    """Add partitions.  Keys move to other partitions from then on."""

    async def work(cluster: Cluster) -> bool:
        found = await known_topics(cluster, [name], if_exists)
        if not found:
            return False
        added = replica_assignment
        if added and len(added) == partitions:  # Kafka's script takes the existing partitions too, and ignores them
            added = added[len(found[0].partitions) :]
        with sending(cluster, f"the addition of partitions to {name}"):
            await admin.add_partitions(cluster, name, partitions, added)
        return True

    if with_cluster(bootstrap, work):
        click.echo(f"Topic {name} has {count_of(partitions, 'partitions')}.")


@topics.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@bootstrap_option
@click.option("--if-exists", is_flag=True, help="Do not fail if the topic does not exist.")
def delete(names: tuple[str, ...], bootstrap: list[Address], if_exists: bool) -> None:
    """Delete topics and all their records."""

    async def work(cluster: Cluster) -> None:
        for topic in await known_topics(cluster, names, if_exists):
            with sending(cluster, f"the deletion of {topic.name}"), _unless_deleted(may_be_gone=if_exists):
                await admin.delete_topic(cluster, topic.name)
                click.echo(f"Deleted topic {topic.name}.")

    with_cluster(bootstrap, work)


@contextmanager
def _unless_deleted(may_be_gone: bool) -> Iterator[None]:
    """Skip the rest of the block if its topic has been deleted meanwhile, and `may_be_gone` allows that."""
    try:
        yield
    except KafkaError as error:
        if not (may_be_gone and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise


async def known_topics(cluster: Cluster, names: Sequence[str], if_exists: bool) -> list[Topic]:
    """Return the named topics, or all.  Raises KafkaError for a missing one, unless `if_exists` is set."""
    errors = await cluster.refresh(names or None)
    for error in errors.values():
        if not (if_exists and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise error
    names = names or sorted(cluster.topics)
    return [cluster.topics[name] for name in names if name in cluster.topics]


def headline(topic: Topic, configs: list[admin.Config]) -> str:
    """Return the line of a topic, as kafka-topics prints it."""
    own = ",".join(f"{each.name}={each.value}" for each in configs if each.config_source != DEFAULT_CONFIG)
    replicas = len(topic.partitions[0].replicas) if topic.partitions else 0
    return "\t".join(
        [
            f"Topic: {topic.name}",
            f"TopicId: {uuid_text(topic.topic_id)}",
            f"PartitionCount: {len(topic.partitions)}",
            f"ReplicationFactor: {replicas}",
            f"Configs: {printable(own)}",
        ]
    )


def line_of(
    topic: str, partition: PartitionInfo, cluster: Cluster, eligible: tuple[list[int], list[int]] | None
) -> str:
    """Return the line of a partition.  `eligible` is None if the brokers do not report eligible leader replicas."""
    elr, last_known_elr = ("N/A", "N/A") if eligible is None else map(numbers, eligible)
    return "\t".join(
        [
            "",
            f"Topic: {topic}",
            f"Partition: {partition.index}",
            f"Leader: {partition.leader if partition.leader in cluster.brokers else 'none'}",
            f"Replicas: {numbers(partition.replicas)}",
            f"Isr: {numbers(partition.isr)}",
            f"Elr: {elr}",
            f"LastKnownElr: {last_known_elr}",
        ]
    )


def numbers(brokers: list[int]) -> str:
    return ",".join(map(str, brokers))


def matches(wanted: str, partition: PartitionInfo, cluster: Cluster, min_insync: int) -> bool:
    """Return whether a partition passes the filter `wanted`."""
    least = min(min_insync, len(partition.replicas))
    return {
        "under-replicated": len(partition.isr) < len(partition.replicas),
        "unavailable": partition.leader not in cluster.brokers,
        "under-min-isr": len(partition.isr) < least,
        "at-min-isr": len(partition.isr) == least,
    }[wanted]
