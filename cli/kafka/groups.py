"""`mini kafka groups list|describe|delete|reset-offsets|delete-offsets`: as kafka-consumer-groups.sh.

The lag of a partition is what has been written and not yet committed as read: the first thing to look at when a consumer
seems slow.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

import click

from cli.addresses import json_option
from cli.kafka.client import bootstrap_option, text_of, with_cluster
from cli.kafka.faults import EARLIER_ATTEMPT, say_missing_partitions, sending
from cli.kafka.listing import listed_groups
from cli.reporting import OutcomeUnknown, or_unknown, say_failure, say_missing, unknown_outcome
from cli.status import print_json
from cli.words import Group
from minikafka.client import admin
from minikafka.client.cluster import Address, Cluster
from minikafka.client.group_member import PROTOCOL_TYPE, decode_share
from minikafka.client.offsets import LATEST, TopicPartition, available_offsets
from minikafka.client.reset_offsets import Target, check_inactive, check_shiftable, new_offsets
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import DescribeGroupsResponse
from serving.clock import SystemClock
from tooling.terminal import printable

NUMBER = r"(?:\d+(?:\.\d*)?|\.\d+)"
DURATION = re.compile(rf"P(?=.*\d)({NUMBER}D)*(T({NUMBER}[HMS])*)?")
"""A duration of ISO 8601 with at least one number: days, and after a T hours, minutes and seconds."""
DURATION_PART = re.compile(rf"({NUMBER})([DHMS])")
DURATION_UNITS = {"D": timedelta(days=1), "H": timedelta(hours=1), "M": timedelta(minutes=1), "S": timedelta(seconds=1)}

EPILOG = """
\b
Examples:
  mini kafka groups list --state
  mini kafka groups describe readers
  mini kafka groups describe readers --members
  mini kafka groups reset-offsets readers --topic orders --to-earliest \\
      --dry-run
  mini kafka groups reset-offsets readers --all-topics --shift-by -10 \\
      --execute
  mini kafka groups delete readers
"""


@click.group(cls=Group, epilog=EPILOG)
def groups() -> None:
    """Consumer groups: their members, offsets and lag."""


@groups.command("list")
@bootstrap_option
@click.option("--state", "with_state", is_flag=True, help="Show the state of each.")
@click.option("--type", "with_type", is_flag=True, help="Show the protocol of each: classic or consumer.")
@json_option
def list_groups(bootstrap: list[Address], with_state: bool, as_json: bool, with_type: bool = False) -> None:
    """Print the names of all groups."""
    found, is_complete = with_cluster(bootstrap, listed_groups)
    if as_json:
        print_json([{"group": group.group_id, "state": group.group_state, "type": group.group_type} for group in found])
    elif with_state or with_type:
        columns = {"GROUP": [group.group_id for group in found]}
        if with_type:
            columns["TYPE"] = [group.group_type for group in found]
        if with_state:
            columns["STATE"] = [group.group_state for group in found]
        rows = zip(*columns.values(), strict=True)
        print_table(list(columns), rows)
    else:
        for group in found:
            click.echo(printable(group.group_id))
    if not is_complete:
        raise SystemExit(1)


@groups.command()
@click.argument("names", metavar="[GROUP]...", nargs=-1)
@bootstrap_option
@click.option("--all-groups", is_flag=True)
@click.option(
    "--offsets", "what", flag_value="offsets", default=True, help="Offsets and lag of each partition.  [default]"
)
@click.option("--members", "what", flag_value="members", help="The members and what they read.")
@click.option("--state", "what", flag_value="state", help="State, coordinator, number of members.")
@json_option
def describe(names: tuple[str, ...], bootstrap: list[Address], all_groups: bool, what: str, as_json: bool) -> None:
    """Show what groups have read, by partition, or their members or state."""
    if bool(names) == all_groups:
        raise click.UsageError("name the groups, or say --all-groups")

    described: list[dict[str, object]] = []

    def show(head: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
        if as_json:  # the keys are the titles, with `log_end_offset` for LOG-END-OFFSET
            keys = [title.split()[0].strip("#").lower().replace("-", "_") for title in head]
            described.extend(dict(zip(keys, row, strict=True)) for row in rows)
        else:
            click.echo()
            print_table(head, rows)

    async def describe_one(cluster: Cluster, name: str) -> None:
        group = await known_group(cluster, name)
        if group.group_state == "Empty":
            click.echo(f"\nConsumer group '{printable(name)}' has no active members.", err=True)
        elif group.group_state in ("PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"):
            click.echo(f"\nWarning: Consumer group '{printable(name)}' is rebalancing.", err=True)
        if what == "offsets":
            show(OFFSET_COLUMNS, await offset_rows(cluster, group))
        elif what == "members":
            show(MEMBER_COLUMNS, member_rows(group))
        else:
            broker = cluster.brokers[await cluster.coordinator(name)]
            where = f"{broker.host}:{broker.port} ({broker.node_id})"
            row = [name, where, group.protocol_data or "-", group.group_state, len(group.members)]
            show(["GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"], [row])

    async def work(cluster: Cluster) -> bool:
        """Describe each group that can be described, and return whether that was all of them."""
        chosen = list(names)
        is_complete = True
        if all_groups:
            found, is_complete = await listed_groups(cluster)
            chosen = [group.group_id for group in found]
        for name in chosen:
            try:
                await describe_one(cluster, name)
            except KafkaError as error:
                if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                    say_missing(f"the group '{printable(name)}'", f"of {text_of(error)}")
                    is_complete = False
                elif not all_groups:  # a listed group may have been deleted since
                    say_failure(text_of(error))
                    is_complete = False
        return is_complete

    is_complete = with_cluster(bootstrap, work)
    if as_json and (described or is_complete):
        print_json(described)
    if not is_complete:
        raise SystemExit(1)


@groups.command()
@click.argument("names", metavar="GROUP...", nargs=-1, required=True)
@bootstrap_option
def delete(names: tuple[str, ...], bootstrap: list[Address]) -> None:
    """Delete groups without members, and their offsets."""

    async def work(cluster: Cluster) -> bool:
        failed = False
        for name in names:
            try:
                with sending(cluster, f"the deletion of group '{name}'"):
                    await admin.delete_group(cluster, name)
                click.echo(f"Deleted group {name}.")
            except OutcomeUnknown as error:
                say_failure(error.message)
                failed = True
            except KafkaError as error:
                say_failure(f"group '{name}' could not be deleted: {text_of(error)}")
                failed = True
        return failed

    if with_cluster(bootstrap, work):
        raise SystemExit(1)


@dataclass(frozen=True)
class Topics:
    """Which partitions a command is about: `--topic orders`, `--topic orders:0,1`, `--all-topics`."""

    named: tuple[str, ...]
    everything: bool

    def __post_init__(self) -> None:
        if bool(self.named) == self.everything:
            raise click.UsageError("either --topic, which may be repeated, or --all-topics")

    async def topic_partitions(self, cluster: Cluster, committed: Iterable[TopicPartition]) -> list[TopicPartition]:
        """Return the chosen partitions.  Raises KafkaError if a topic does not exist."""
        if self.everything:
            return sorted(committed)
        found: list[TopicPartition] = []
        for word in self.named:
            topic, colon, partitions = word.partition(":")
            errors = await cluster.refresh([topic])
            if topic in errors:
                raise errors[topic]
            count = len(cluster.topics[topic].partitions)
            indexes = numbers_of(partitions) if colon else range(count)
            found += [(topic, index) for index in indexes]
        return sorted(set(found))


@groups.command("reset-offsets")
@click.argument("group")
@bootstrap_option
@click.option("--topic", "topics", metavar="TOPIC[:P,P...]", multiple=True, help="A topic, or some of its partitions.")
@click.option("--all-topics", is_flag=True, help="Every partition that the group has committed.")
@click.option("--to-earliest", is_flag=True)
@click.option("--to-latest", is_flag=True)
@click.option("--to-current", is_flag=True, help="Keep the committed offsets.")
@click.option("--to-offset", type=click.IntRange(min=0))
@click.option("--shift-by", type=int, help="Forward from the committed offset, or back if negative.")
@click.option(
    "--to-datetime",
    metavar="YYYY-MM-DDThh:mm:ss[.sss]",
    help="Go to the first record from this time on.  The default zone is UTC.",
)
@click.option("--by-duration", metavar="PnDTnHnMnS", help="Go to the first record that is younger than this.")
@click.option("--execute", is_flag=True, help="Commit the new offsets.")
@click.option("--dry-run", is_flag=True, help="Show what would be done.  [default]")
def reset_offsets(
    group: str,
    bootstrap: list[Address],
    topics: tuple[str, ...],
    all_topics: bool,
    to_earliest: bool,
    to_latest: bool,
    to_current: bool,
    to_offset: int | None,
    shift_by: int | None,
    to_datetime: str | None,
    by_duration: str | None,
    execute: bool,
    dry_run: bool,
) -> None:
    """Move a group without members to other offsets: to read again, or to skip."""
    # Check that the options name exactly one target.
    which = Topics(topics, all_topics)
    ways = [to_earliest, to_latest, to_current, to_offset is not None, shift_by is not None, to_datetime, by_duration]
    given = [way for way in ways if way]
    if len(given) != 1:
        raise click.UsageError("say where to: exactly one of the --to-..., --shift-by and --by-duration")
    if execute and dry_run:
        raise click.UsageError("either --execute or --dry-run")

    time_ms = None
    if to_datetime:
        time_ms = moment_of(to_datetime)
    elif by_duration:
        time_ms = ago(by_duration)
    target = Target(to_earliest, to_latest, to_offset, time_ms, shift_by or 0)

    async def work(cluster: Cluster) -> None:
        # Compute the new offsets, and commit them unless this is a dry run.
        await check_inactive(cluster, group)
        committed = await admin.committed_offsets(cluster, group)
        partitions = await which.topic_partitions(cluster, committed)
        if shift_by == 0:  # as a Target, this is the same as --to-current
            check_shiftable(partitions, committed)
        wanted = await new_offsets(cluster, partitions, committed, target)
        if execute and wanted:
            with sending(cluster, "the reset"):
                await admin.commit_offsets(cluster, group, wanted)
        rows = [[group, topic, partition, offset] for (topic, partition), offset in sorted(wanted.items())]
        print_table(["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], rows)
        if not execute:
            click.echo("\nNothing was changed: --execute does it.", err=True)

    with_cluster(bootstrap, work)


@groups.command("delete-offsets")
@click.argument("group")
@bootstrap_option
@click.option(
    "--topic",
    "topics",
    metavar="TOPIC[:P,P...]",
    multiple=True,
    required=True,
    help="A topic, or some of its partitions.",
)
def delete_offsets(group: str, bootstrap: list[Address], topics: tuple[str, ...]) -> None:
    """Delete the offsets of topics that the group no longer reads."""

    async def work(cluster: Cluster) -> dict[TopicPartition, KafkaError]:
        partitions = await Topics(topics, False).topic_partitions(cluster, ())
        with sending(cluster, "the deletion of the offsets") as is_in_doubt:
            refused = await admin.delete_offsets(cluster, group, partitions)
        if refused and is_in_doubt():
            say_failure(f"{EARLIER_ATTEMPT}; {unknown_outcome('the deletion of the other offsets')}")
        rows = [
            [topic, partition, f"Error: {refused[topic, partition]}" if (topic, partition) in refused else "Successful"]
            for topic, partition in partitions
        ]
        print_table(["TOPIC", "PARTITION", "STATUS"], rows)
        return refused

    if with_cluster(bootstrap, work):
        raise SystemExit(1)


# -- output -----------------------------------------------------------------------------------------------------------

OFFSET_COLUMNS = [
    "GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID",
]  # fmt: skip
MEMBER_COLUMNS = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "ASSIGNMENT"]


async def known_group(cluster: Cluster, name: str) -> admin.Group:
    """Return the description of a group.  Raises KafkaError(GROUP_ID_NOT_FOUND)."""
    group = await admin.describe_group(cluster, name)
    if group.error_code or group.group_state == "Dead":
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Consumer group '{name}' does not exist.")
    return group


async def offset_rows(cluster: Cluster, group: admin.Group) -> list[list[object]]:
    """Return a row for each partition that is committed or assigned."""
    committed = await admin.committed_offsets(cluster, group.group_id)
    readers = {partition: member for member in group.members for partition in _partitions_of(group, member)}
    partitions = sorted({*committed, *readers})
    await cluster.refresh(sorted({topic for topic, _ in partitions}))
    existing = [(topic, index) for topic, index in partitions if topic in cluster.topics]
    ends, errors = await available_offsets(cluster, dict.fromkeys(existing, LATEST))
    say_missing_partitions(cluster, "the lag", errors)
    rows: list[list[object]] = []
    for partition in partitions:
        current = committed[partition].offset if partition in committed else None
        end = ends.get(partition)
        member = readers.get(partition)
        lag = end - current if end is not None and current is not None else None
        reader = [member.member_id, member.client_host, member.client_id] if member else [None, None, None]
        rows.append([group.group_id, *partition, current, end, lag, *reader])
    return rows


def _partitions_of(group: admin.Group, member: DescribeGroupsResponse.Group.Member) -> list[TopicPartition]:
    """Return a member's partitions.  Other kinds of groups, such as Kafka Connect's, assign other things."""
    return decode_share(member.member_assignment) if group.protocol_type == PROTOCOL_TYPE else []


def member_rows(group: admin.Group) -> list[list[object]]:
    rows: list[list[object]] = []
    for member in sorted(group.members, key=lambda member: member.member_id):
        assignment = _partitions_of(group, member)
        rows.append(
            [
                group.group_id,
                member.member_id,
                member.group_instance_id,
                member.client_host,
                member.client_id,
                len(assignment),
                share_text(assignment),
            ]
        )
    return rows


def share_text(share: Sequence[TopicPartition]) -> str:
    """Return partitions as text, such as `orders:0,1, payments:2`."""
    topics: dict[str, list[int]] = {}
    for topic, partition in sorted(share):
        topics.setdefault(topic, []).append(partition)
    texts = [f"{topic}:{','.join(map(str, indexes))}" for topic, indexes in topics.items()]
    return ", ".join(texts) or "-"


def print_table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print rows in aligned columns, with "-" for None.  As in Kafka's tool, a row is never wrapped."""
    lines = [list(head)]
    for row in rows:
        lines.append([printable(str(or_unknown(cell))) for cell in row])
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        cells = [cell.ljust(width) for cell, width in zip(line, widths, strict=True)]
        click.echo("  ".join(cells).rstrip())


# -- parsing of options -----------------------------------------------------------------------------------------------


def numbers_of(text: str) -> list[int]:
    try:
        return [int(each) for each in text.split(",")]
    except ValueError:
        raise click.BadParameter(f"{text!r} is not a list of partitions like 0,1", param_hint="--topic") from None


def moment_of(text: str) -> int:
    """Return an ISO 8601 time in milliseconds since 1970.  Raises click.BadParameter."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--to-datetime") from None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=timezone.utc)  # noqa: UP017
    return int(moment.timestamp() * 1000)


def ago(text: str) -> int:
    """Return the time in ms that is an ISO 8601 duration before now.  Raises click.BadParameter."""
    if not DURATION.fullmatch(text.upper()):
        raise click.BadParameter(f"{text!r} is not a duration like P1DT2H30M", param_hint="--by-duration")
    total = timedelta()
    try:
        for number, unit in DURATION_PART.findall(text.upper()):
            total += float(number) * DURATION_UNITS[unit]
    except OverflowError:
        raise click.BadParameter(f"{text!r} is too long a duration", param_hint="--by-duration") from None
    return SystemClock().now_ms() - int(total.total_seconds() * 1000)
