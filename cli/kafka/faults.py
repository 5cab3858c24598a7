"""How the tools of `mini kafka` keep the five rules of cli/README.md, with the words of cli/reporting.py."""

import asyncio
import signal
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from cli.kafka.client import text_of
from cli.reporting import OutcomeUnknown, say_after_interrupt, say_missing, unknown_outcome
from minikafka.client.cluster import Cluster
from minikafka.client.offsets import TopicPartition
from minikafka.client.outcomes import AFTER_THE_WRITE, NoAnswer
from minikafka.topic_names import some_of
from minikafka.wire.errors import KafkaError

TERMINATED = 128 + signal.SIGTERM
"""The exit code that a shell reports for a process that SIGTERM has ended."""
EARLIER_ATTEMPT = "an earlier attempt got no clear answer"


@contextmanager
def sending(cluster: Cluster, change: str) -> Iterator[Callable[[], bool]]:
    """Say that `change` may still take effect, if the block fails or is cancelled after an attempt that is in doubt.

    Yields a function that returns whether there was such an attempt.
    """
    before = cluster.changes_in_doubt

    def is_in_doubt() -> bool:
        return cluster.changes_in_doubt > before

    try:
        yield is_in_doubt
    except KafkaError as error:
        if is_in_doubt():
            raise OutcomeUnknown(reason_for_doubt(error), change) from None
        raise
    except asyncio.CancelledError:
        if is_in_doubt():
            say_after_interrupt(unknown_outcome(change))
        raise


def reason_for_doubt(error: KafkaError) -> str:
    """Return the last error of a change that is in doubt.  If that is a refusal, add why it does not settle the matter."""
    text = text_of(error).rstrip(".")
    return text if error.code in AFTER_THE_WRITE else f"{text}, but {EARLIER_ATTEMPT}"


def by_reason(cluster: Cluster, errors: Mapping[TopicPartition, KafkaError]) -> dict[str, str]:
    """Return each reason why partitions cannot be read, with the names of those partitions."""
    names: dict[str, list[str]] = defaultdict(list)
    for (topic, index), error in sorted(errors.items()):
        names[_reason(cluster, topic, index, error)].append(f"{topic}-{index}")
    return {reason: some_of(partitions) for reason, partitions in names.items()}


def _reason(cluster: Cluster, topic: str, index: int, error: KafkaError) -> str:
    if topic not in cluster.topics:
        return "the topic does not exist"
    try:
        cluster.leader(topic, index)
    except KafkaError:
        return "there is no leader"
    if isinstance(error, NoAnswer):  # after a failover, this error stays until the new leader's first response
        return f"broker {error.broker} does not answer"
    return text_of(error).rstrip(".")


def say_missing_partitions(cluster: Cluster, what: str, errors: Mapping[TopicPartition, KafkaError]) -> None:
    """Say of which partitions a result lacks `what`, such as "the records"."""
    for reason, names in by_reason(cluster, errors).items():
        say_missing(f"{what} of {names}", reason)


def cancel_at_sigterm() -> None:
    """Let SIGTERM cancel the running task, as Ctrl-C does, so that the command can clean up and report."""
    task = asyncio.current_task()
    if task is not None and threading.current_thread() is threading.main_thread():  # no other thread gets signals
        task.get_loop().add_signal_handler(signal.SIGTERM, task.cancel)
