"""`mini kafka elect`: Kafka's `kafka-leader-election`, for preferred and unclean elections."""

import click

from cli.addresses import json_option
from cli.kafka.client import bootstrap_option, with_cluster
from cli.kafka.faults import sending
from cli.kafka.topics import known_topics
from cli.reporting import MAY_TAKE_EFFECT
from cli.status import limit_option, more, print_json
from minikafka.client import admin
from minikafka.client.cluster import Address, Cluster
from minikafka.client.offsets import TopicPartition
from minikafka.wire.errors import ErrorCode
from tooling.terminal import table


@click.command()
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@click.option("--partition", type=click.IntRange(0, 2**31 - 1), help="Only this partition of the TOPICs.")
@click.option("--unclean", is_flag=True, help="Give partitions without a leader any replica.  This may lose records.")
@bootstrap_option
@limit_option(10)
@json_option
def elect(
    topics: tuple[str, ...], partition: int | None, unclean: bool, bootstrap: list[Address], limit: int, as_json: bool
) -> None:
    """Let the preferred replicas lead, or hold unclean elections.

    It covers the TOPICs, or all topics including the internal ones.  The exit code is 1 if an election fails.
    """
    if partition is not None and not topics:
        raise click.UsageError("--partition needs the name of a topic")

    async def work(cluster: Cluster) -> dict[TopicPartition, ErrorCode]:
        topic_partitions = None  # this means all partitions
        if topics:
            found = await known_topics(cluster, topics, False)
            topic_partitions = [(topic.name, each.index) for topic in found for each in topic.partitions]
            if partition is not None:
                topic_partitions = [(topic.name, partition) for topic in found]
        with sending(cluster, "the election") as is_in_doubt:
            results = await admin.elect_leaders(cluster, topic_partitions, unclean=unclean)
        if is_in_doubt():
            click.echo(
                f"An attempt got no clear answer, so an election that is not listed as done {MAY_TAKE_EFFECT}.",
                err=True,
            )
        return results

    # Hold the elections, and print the failures first.
    results = with_cluster(bootstrap, work)
    elected = [topic_partition for topic_partition, code in sorted(results.items()) if not code]
    failed = [(*topic_partition, code.name) for topic_partition, code in sorted(results.items()) if code]
    if as_json:
        print_json(
            {
                "elected": [{"topic": name, "partition": index} for name, index in elected],
                "failed": [{"topic": name, "partition": index, "error": error} for name, index, error in failed],
            }
        )
    else:
        rows = [*failed, *((*topic_partition, "elected") for topic_partition in elected)][:limit]
        if rows:
            click.echo(table(("topic", "partition", "result"), rows) + more(len(rows), len(results), "partitions"))
        click.echo(f"Leaders elected: {len(elected)}.  Failed: {len(failed)}.")
    if failed:
        raise click.exceptions.Exit(1)
