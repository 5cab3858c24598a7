"""`mini kafka produce TOPIC`: each line of the input becomes a record, as with kafka-console-producer.

A record is written, refused, or in doubt.  One that is in doubt may be in the log, so sending it again may duplicate it.
"""

import asyncio
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator

import click

from cli.input import pieces
from cli.kafka.client import TIMEOUT_S, bootstrap_option, setting, text_of, with_cluster
from cli.kafka.faults import TERMINATED, cancel_at_sigterm, reason_for_doubt
from cli.reporting import say_after_interrupt, say_failure, unknown_outcome
from minikafka.client.cluster import Address, Cluster
from minikafka.client.outcomes import InDoubt
from minikafka.client.producer import RECORD_OVERHEAD, Producer, ProducerSettings, Promise
from minikafka.records.compression import Codec
from minikafka.wire.errors import KafkaError
from serving.clock import SystemClock
from tooling.plurals import count_of

PROGRESS_RECORDS = 1000  # progress is shown only after a multiple of this many records
PROGRESS_S = 1.0  # and at most once in this time
_PENDING_RECORDS = 20_000
"""Reading pauses while this many records have no outcome.  Otherwise it would leave the sender no time to run."""
_PAUSE_MAX_S = 1.0
"""After a longer pause, the limit doubles, so that the records of a partition without a leader hold up no others."""
_PENDING_RECORDS_MAX = 320_000
"""The limit stops doubling at this size.  Each pending record takes about 1 kB of memory, and makes Ctrl-C slower."""
_INTERRUPTED = "the command was interrupted"
ACKS = {"all": -1, "-1": -1, "1": 1, "0": 0}

EPILOG = """
\b
Examples:
  mini kafka produce greetings 'hello'
  mini kafka produce greetings
      # then type, and Ctrl-D ends
  mini kafka produce greetings < file
  echo 'alice:hello' | mini kafka produce greetings --key-separator :
  seq 1000000 | mini kafka produce numbers --codec lz4 --acks 1
"""


@click.command(epilog=EPILOG)
@click.argument("topic")
@click.argument("body", required=False)
@bootstrap_option
@click.option("--key-separator", metavar="TEXT", help="The part of a line before TEXT is the record's key.")
@click.option("--null-marker", metavar="TEXT", help="A key or value of just this text is null.")
@click.option("--header", "headers", type=setting, metavar="KEY=VALUE", multiple=True, help="A header of every record.")
@click.option("--partition", type=click.IntRange(min=0), help="Write to this partition, whatever the key is.")
@click.option(
    "--acks",
    type=click.Choice(list(ACKS)),
    default="all",
    show_default=True,
    help="How many replicas must have a record before it is acknowledged.",
)
@click.option(
    "--codec",
    type=click.Choice([codec.name.lower() for codec in Codec]),
    default="none",
    show_default=True,
    help="How batches are compressed.",
)
@click.option(
    "--idempotent/--not-idempotent",
    default=None,
    help="Number batches, so that none is written twice.  [default: with --acks all]",
)
@click.option(
    "--linger-ms",
    type=click.IntRange(min=0),
    default=5,
    show_default=True,
    help="How long a batch waits for more records.",
)
@click.option(
    "--batch-size",
    type=click.IntRange(min=1),
    default=16384,
    show_default=True,
    help="A batch of this many bytes is sent at once.",
)
@click.option(
    "--request-timeout-ms",
    type=click.IntRange(min=1),
    default=30_000,
    show_default=True,
    help="How long an answer may take.",
)
@click.option(
    "--delivery-timeout-ms",
    type=click.IntRange(min=1),
    default=120_000,
    show_default=True,
    help="How long all attempts may take.",
)
def produce(
    topic: str,
    bootstrap: list[Address],
    key_separator: str | None,
    null_marker: str | None,
    headers: tuple[tuple[str, str], ...],
    partition: int | None,
    acks: str,
    codec: str,
    idempotent: bool | None,
    linger_ms: int,
    batch_size: int,
    request_timeout_ms: int,
    delivery_timeout_ms: int,
    body: str | None = None,
) -> None:
    """Write BODY to TOPIC as one record, or else each line of the input."""
    # Turn the options into the producer's settings.
    everyone = ACKS[acks] == -1
    if idempotent and not everyone:
        raise click.UsageError("--idempotent needs --acks all: the log that counts the batches must not be lost")
    settings = ProducerSettings(
        acks=ACKS[acks],
        codec=Codec[codec.upper()],
        idempotent=everyone if idempotent is None else idempotent,
        linger_ms=linger_ms,
        batch_bytes=batch_size,
        request_timeout_ms=request_timeout_ms,
        delivery_timeout_ms=delivery_timeout_ms,
    )
    encoded = [(name, value.encode()) for name, value in headers]
    separator = key_separator.encode() if key_separator is not None else None
    null = null_marker.encode() if null_marker is not None else None
    tally = Tally()

    async def work(cluster: Cluster) -> None:
        cancel_at_sigterm()
        known = await cluster.topic(topic, TIMEOUT_S)
        # The limit must let each partition fill a batch, or batches would have to wait for the end of --linger-ms.
        pending_max = max(_PENDING_RECORDS, 2 * len(known.partitions) * batch_size // RECORD_OVERHEAD)
        refreshing = asyncio.create_task(cluster.keep_fresh())
        try:
            async with Producer(cluster, SystemClock(), settings) as producer:
                await send_all(producer, pending_max)
        except asyncio.CancelledError:
            tally.is_interrupted = True
            raise
        finally:
            refreshing.cancel()

    async def send_all(producer: Producer, pending_max: int) -> None:
        """Send each line without waiting for its response."""
        number = tally.sent = 0
        async for lines in records_of(body):
            for line in lines:
                number += 1
                if not line and separator is not None:
                    continue  # an empty line has neither key nor value
                try:
                    key, value = parted(line, separator, number)
                except click.ClickException:
                    await producer.flush()  # the earlier lines are still written
                    raise

                # Pause while too many records have no outcome.  _PAUSE_MAX_S explains when the limit grows.
                while tally.sent - tally.ended >= pending_max:
                    try:
                        await asyncio.wait_for(tally.until_ended(tally.sent - pending_max // 2), _PAUSE_MAX_S)
                    except TimeoutError:
                        if pending_max < _PENDING_RECORDS_MAX:
                            pending_max *= 2

                tally.sent += 1
                future = await producer.send(
                    topic,
                    None if value == null else value,
                    key=None if key == null else key,
                    partition=partition,
                    headers=encoded,
                )
                future.add_done_callback(tally.count)

    try:
        with_cluster(bootstrap, work, auto_create=True, is_stuck=tally.is_stuck)
    except asyncio.CancelledError:
        sys.exit(TERMINATED)
    finally:
        tally.report()
    if tally.failures:
        sys.exit(1)


class Tally:
    """Counts the outcomes of records.  On stderr, it reports each failure once, and the progress of a long run."""

    def __init__(self) -> None:
        self.sent = -1  # until the producer has started
        self.ended = 0
        self.produced = 0
        self.failures: Counter[str] = Counter()
        self.is_interrupted = False
        self._ended_before = 0
        self._shown_at = time.monotonic()
        self._awaited = 0  # the value of `ended` at which `_has_ended` is set
        self._has_ended = asyncio.Event()
        self._refused: Counter[str] = Counter()  # the failures that are not reported yet, by their reason
        self._in_doubt: Counter[str] = Counter()
        self._next_report_at = 0.0

    def count(self, promise: Promise) -> None:
        self.ended += 1
        if self.ended == self._awaited:
            self._has_ended.set()
        if promise.cancelled():
            return
        if error := promise.exception():
            self._count_failure(error)
            return
        self.produced += 1
        if self.produced % PROGRESS_RECORDS == 0 and time.monotonic() - self._shown_at >= PROGRESS_S:
            self._shown_at = time.monotonic()
            click.echo(f"{self.produced:,} records so far", err=True)

    async def until_ended(self, count: int) -> None:
        """Wait until `count` records have their outcome."""
        if self.ended < count:
            self._awaited = count
            self._has_ended.clear()
            await self._has_ended.wait()

    def _count_failure(self, error: BaseException) -> None:
        """Count a failure, and report it at once.  Failures that follow within a second share one later line."""
        if not self._refused and not self._in_doubt and not self.is_interrupted:
            delay_s = max(self._next_report_at - time.monotonic(), 0.0)
            asyncio.get_running_loop().call_later(delay_s, self._report_failures)
        reason = text_of(error) if isinstance(error, KafkaError) else repr(error)
        self.failures[reason] += 1
        if isinstance(error, InDoubt):
            self._in_doubt[_INTERRUPTED if self.is_interrupted else reason_for_doubt(error)] += 1
        else:
            self._refused[_INTERRUPTED if self.is_interrupted else reason] += 1

    def _report_failures(self) -> None:
        for reason, count in self._refused.items():
            click.echo(f"{count_of(count, 'records')} not written: {reason}", err=True)
        for reason, count in self._in_doubt.items():
            outcome = unknown_outcome(f"the write of {count_of(count, 'records')}")
            if reason == _INTERRUPTED:
                say_after_interrupt(outcome)
            else:
                say_failure(f"{reason}; {outcome}")
        self._refused.clear()
        self._in_doubt.clear()
        self._next_report_at = time.monotonic() + PROGRESS_S

    def is_stuck(self) -> bool:
        """Return whether the start or some records are waited for, and no record has ended since the last call."""
        before = self._ended_before
        self._ended_before = self.ended
        return before == self.ended != self.sent

    def report(self) -> None:
        """Report the last failures, and how many records are written."""
        self._report_failures()
        if self.produced:
            click.echo(f"Produced a total of {count_of(self.produced, 'records')}", err=True)


def parted(line: bytes, separator: bytes | None, number: int) -> tuple[bytes | None, bytes]:
    """Return the key and value of a line.  Raises click.ClickException if the separator is missing, as Kafka does."""
    if separator is None:
        return None, line
    key, found, value = line.partition(separator)
    if not found:
        raise click.ClickException(f"No key separator found on line number {number}: {line.decode(errors='replace')}")
    return key, value


async def records_of(body: str | None) -> AsyncIterator[list[bytes]]:
    """Yield `body` as the only record.  Without one, yield the lines of the input."""
    if body is not None:
        yield [body.encode("utf-8", "surrogateescape")]
        return
    async for lines in pieces():
        yield lines
