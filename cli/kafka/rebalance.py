"""`mini kafka rebalance`: shows how the partitions are spread over the brokers, and reassigns a few to balance them.

The command keeps no state.  The cluster knows the reassignments in progress, so a second run resumes where the first ended.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import click

from cli.addresses import json_option
from cli.kafka.client import bootstrap_option, with_cluster
from cli.kafka.faults import sending
from cli.kafka.status import words
from cli.reporting import UNKNOWN, say_after_interrupt, say_failure
from cli.status import limit_option, more, print_json
from minikafka.client import reassignment
from minikafka.client.cluster import Address, Cluster, PartitionInfo
from minikafka.client.offsets import TopicPartition
from minikafka.client.rebalance_plan import Assignment, CannotPlan, plan
from minikafka.wire.errors import KafkaError
from tooling.plurals import count_of
from tooling.terminal import live, table

POLL_S = 0.5
LAGGING_POLLS = 10
"""How many polls a broker may take to learn that a reassignment has ended.  After that, it counts as cancelled."""
INTERRUPTED = (
    "the reassignments go on, and a throttle stays.  The same command waits for them, and --cancel cancels them."
)
_THROTTLE_STAYS = "a throttle may still be in force, and --cancel removes it"

Report = dict[str, Any]


@click.command()
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@click.option("--execute", is_flag=True, help="Start the reassignments, and wait for them.")
@click.option("--empty", type=int, multiple=True, metavar="BROKER", help="Move all replicas off this broker.")
@click.option("--replication-factor", type=click.IntRange(min=1), help="A new number of replicas for the TOPICs.")
@click.option("--throttle", type=click.IntRange(1, 2**62), metavar="BYTES", help="Per second, for each broker.")
@click.option("--cancel", is_flag=True, help="Cancel all reassignments, and remove the throttle.")
@bootstrap_option
@limit_option(10)
@json_option
def rebalance(
    execute: bool,
    cancel: bool,
    throttle: int | None,
    bootstrap: list[Address],
    limit: int,
    as_json: bool,
    **request: Any,
) -> None:
    """Plan reassignments that balance replicas and leaders.

    It covers the TOPICs, or all topics including the internal ones.  A throttle is removed at the end.
    It must be above the rate at which producers write to the moving partitions.
    """
    if cancel and (execute or throttle or any(request.values())):
        raise click.UsageError("--cancel cancels all reassignments, and goes with no other order")
    if request["replication_factor"] and not request["topics"]:
        raise click.UsageError("--replication-factor needs the names of the topics")
    say: Callable[[str], None] = (lambda _: None) if as_json else click.echo

    async def work(cluster: Cluster) -> Report:
        job = Rebalance(cluster, **request)
        if cancel:
            moves = await job.cancel()
            say(f"Cancelled moves: {len(moves)}.")
            return {"cancelled": moves}
        if execute:
            return await job.execute(throttle, lambda report: say(text_of(report, limit)))
        report = await job.propose()
        has_work = report["moves"] or any(row["leaders"] != row["planned_leaders"] for row in report["brokers"])
        say(text_of(report, limit) + ("\n--execute carries this plan out." if has_work else ""))
        return report

    try:
        # Copying may take long on a healthy cluster, so only faults are explained.
        report = with_cluster(bootstrap, work, long_wait=lambda faults: faults)
    except CannotPlan as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        print_json(report)


@dataclass
class Rebalance:
    """One run of the command.  Its methods raise KafkaError, CannotPlan and ClickException."""

    cluster: Cluster
    topics: tuple[str, ...]
    empty: tuple[int, ...]
    replication_factor: int | None

    async def propose(self) -> Report:
        """Return the load of each broker, and the reassignments that balance it.  Those in progress count as done."""
        _, arriving = await reassignment.under_way(self.cluster)
        partitions = await self._partitions()
        self._check_names(partitions)
        partitions = {
            topic_partition: each for topic_partition, each in partitions.items() if self._is_chosen(topic_partition)
        }
        before = {
            topic_partition: arriving.get(topic_partition, each.replicas)
            for topic_partition, each in partitions.items()
        }
        racks = {number: each.rack for number, each in self.cluster.brokers.items() if number not in self.empty}

        # A dead broker cannot keep a replica, because a reassignment ends only when all remaining replicas are in sync.
        holders = {broker for replicas in before.values() for broker in replicas}
        dead = sorted(holders - {*racks, *self.empty})
        if dead:
            raise CannotPlan(f"broker {dead[0]} is down: start it, or move its replicas away with --empty {dead[0]}")
        after = plan(before, racks, self.replication_factor)
        for (name, index), each in partitions.items():
            if each.leader < 0 and after[name, index] != before[name, index]:
                raise CannotPlan(f"{name}-{index} has no leader to copy from: start one of its brokers")

        now = {topic_partition: each.replicas for topic_partition, each in partitions.items()}
        leaders = {topic_partition: [each.leader] for topic_partition, each in partitions.items()}
        columns = {"replicas": load_of(now), "planned_replicas": load_of(after)}
        columns |= {"leaders": load_of(leaders), "planned_leaders": Counter(held[0] for held in after.values())}
        brokers = [
            {"id": number, "rack": racks.get(number), **{key: load[number] for key, load in columns.items()}}
            for number in sorted({*racks, *self.empty})
        ]
        throttled = await reassignment.is_throttled(self.cluster)
        return {"brokers": brokers, "moves": rows_of(before, after), "under_way": len(arriving), "throttled": throttled}

    async def execute(self, rate: int | None, show: Callable[[Report], None]) -> Report:
        """Wait for reassignments in progress, then plan, reassign, and elect the preferred leaders.  Return the plan."""
        report = await self.propose()
        if report["under_way"]:
            click.echo("Waiting for the reassignments in progress.  --cancel would cancel them.", err=True)
            await self._reassign(*await reassignment.under_way(self.cluster), rate, start=False)
            report = await self.propose()
        show(report)
        before = {(row["topic"], row["partition"]): row["from"] for row in report["moves"]}
        targets = {(row["topic"], row["partition"]): row["to"] for row in report["moves"]}
        await self._reassign(before, targets, rate, start=True)
        topic_partitions = [
            topic_partition for topic_partition in await self._partitions() if self._is_chosen(topic_partition)
        ]
        with sending(self.cluster, "the election of the preferred leaders"):
            await reassignment.elect_preferred(self.cluster, topic_partitions)
        return report

    def _is_chosen(self, partition: tuple[str, int]) -> bool:
        """Return whether a partition belongs to one of the named topics.  If none is named, all are chosen."""
        topic, _ = partition
        return not self.topics or topic in self.topics

    async def cancel(self) -> list[Report]:
        """Cancel and return the reassignments in progress, and remove the throttle."""
        before, targets = await reassignment.under_way(self.cluster)
        with sending(self.cluster, "the cancellation"):
            await reassignment.reassign(self.cluster, dict.fromkeys(targets))
        await self._remove_throttle()
        return rows_of(before, targets)

    async def _reassign(self, before: Assignment, targets: Assignment, rate: int | None, start: bool) -> None:
        """Throttle the reassignments, start them if `start` says so, and wait until they have reached their targets."""
        is_moving = not start
        try:
            if rate and targets:
                with sending(self.cluster, "the throttle"):
                    await reassignment.set_throttle(self.cluster, before, targets, rate)
            if start and targets:
                with sending(self.cluster, "the reassignment"):
                    await reassignment.reassign(self.cluster, targets, resizes=bool(self.replication_factor))
                is_moving = True
            await self._watch(targets)
        except asyncio.CancelledError:
            if is_moving:
                say_after_interrupt(INTERRUPTED)
            elif rate:
                say_after_interrupt(_THROTTLE_STAYS)
            raise
        except KafkaError, click.ClickException:
            if rate:
                try:
                    await self._remove_throttle_if_idle()
                except KafkaError, click.ClickException:  # the first failure is the one to report
                    say_failure(_THROTTLE_STAYS)
            raise
        if rate:
            await self._remove_throttle_if_idle()

    async def _remove_throttle_if_idle(self) -> None:
        _, moving = await reassignment.under_way(self.cluster)
        if not moving:
            await self._remove_throttle()

    async def _remove_throttle(self) -> None:
        with sending(self.cluster, "the removal of the throttle"):
            await reassignment.remove_throttle(self.cluster)

    async def _watch(self, targets: Assignment) -> None:
        """Show the progress until these partitions are at their targets."""
        left = targets
        still_polls = 0
        with live(stderr=True) as show:
            while left:
                await asyncio.sleep(POLL_S)
                try:
                    _, moving = await reassignment.under_way(self.cluster)
                    now = await self._partitions()
                except KafkaError as error:
                    if not error.code.retriable:
                        raise
                    continue  # the controller goes on with the reassignments when it is back
                left = {
                    topic_partition: held
                    for topic_partition, held in targets.items()
                    if topic_partition in now and now[topic_partition].replicas != held
                }
                left |= {topic_partition: moving[topic_partition] for topic_partition in moving.keys() & targets.keys()}
                missing_bytes, silent_brokers = await reassignment.backlog(self.cluster, left)
                megabytes = UNKNOWN if silent_brokers else f"{missing_bytes / 1e6:.1f}"
                moved = f"{len(targets) - len(left)} of {count_of(len(targets), 'partitions')}"
                show(f"Moved {moved}; {megabytes} MB to copy.")
                still_polls = still_polls + 1 if moving.keys().isdisjoint(left) else 0
                if left and still_polls > LAGGING_POLLS:
                    raise click.ClickException("somebody else has cancelled or changed the reassignments")

    async def _partitions(self) -> dict[TopicPartition, PartitionInfo]:
        await self.cluster.retrying(self.cluster.refresh)
        return {(name, each.index): each for name, topic in self.cluster.topics.items() for each in topic.partitions}

    def _check_names(self, partitions: dict[TopicPartition, PartitionInfo]) -> None:
        if unknown := set(self.topics) - self.cluster.topics.keys():
            raise CannotPlan(f"there is no topic {min(unknown)!r}")
        holders = {broker for each in partitions.values() for broker in each.replicas}
        if absent := set(self.empty) - holders - self.cluster.brokers.keys():
            raise CannotPlan(f"broker {min(absent)} is not running and holds no replicas")


def load_of(assignment: Assignment) -> Counter[int]:
    return Counter(broker for held in assignment.values() for broker in held)


def rows_of(before: Assignment, after: Assignment) -> list[Report]:
    """Return a row for each partition whose replicas change."""
    changed = [
        topic_partition for topic_partition in sorted(after) if before[topic_partition] != after[topic_partition]
    ]
    return [{"topic": name, "partition": i, "from": before[name, i], "to": after[name, i]} for name, i in changed]


def text_of(report: Report, limit: int) -> str:
    """Return a table of the brokers, a table of the first moves, and a summary."""

    def change(row: Report, key: str) -> str:
        now = row[key]
        planned = row[f"planned_{key}"]
        return str(now) if now == planned else f"{now} -> {planned}"

    brokers = [(row["id"], row["rack"], change(row, "replicas"), change(row, "leaders")) for row in report["brokers"]]
    texts = [table(("broker", "rack", "replicas", "leaders"), brokers), ""]
    moves = report["moves"]
    if moves:
        shown = sorted(moves, key=lambda row: row["topic"].startswith("__"))[:limit]
        rows = [(f"{row['topic']}-{row['partition']}", words(row["from"]), words(row["to"])) for row in shown]
        texts += [table(("partition", "from", "to"), rows) + more(len(rows), len(moves), "moves"), ""]
    copies = sum(len(set(row["to"]) - set(row["from"])) for row in moves)
    if report["under_way"]:
        texts.append(f"Moves under way: {report['under_way']}.  The plan begins where they end.")
    texts.append(f"Partitions to move: {len(moves)}.  Replicas to copy: {copies}.")
    if report["throttled"]:
        texts.append("A throttle is in force.  --cancel removes it, and so does the end of a run with --throttle.")
    return "\n".join(texts)
