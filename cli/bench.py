"""`mini bench ...`: each command measures one of our servers beside the real one, in the same run."""

import json
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

import click

from cli.words import Group


@click.group(cls=Group)
def bench() -> None:
    """Measure a server beside the real one."""


@bench.command()
@click.option(
    "--quick", is_flag=True, help="Send a fifth of the requests.  It takes two minutes, and the figures are rough."
)
@click.option("--rounds", type=click.IntRange(min=1), help="How often each server is measured (3).")
@click.option(
    "--json", "json_file", type=click.Path(dir_okay=False, path_type=Path), help="Write all figures to this file."
)
def redis(quick: bool, rounds: int | None, json_file: Path | None) -> None:
    """Measure miniredis, redis-server, fakeredis and a floor: rates, CPU, bulk load and memory."""
    from lab.bench.redis import rows as benchmark
    from lab.bench.redis import tables as redis_tables
    from lab.processes.redis import PeerMissing

    size = benchmark.QUICK if quick else benchmark.FULL
    if rounds:
        size = replace(size, rounds=rounds)
    try:
        results = benchmark.run(size, note=lambda text: click.echo(text, err=True))
    except PeerMissing as error:
        raise click.ClickException(str(error)) from None
    click.echo("\n".join(redis_tables.lines(results)))
    if json_file:
        json_file.write_text(json.dumps(redis_tables.as_json(results), indent=1) + "\n")


@bench.command()
@click.option(
    "--quick",
    is_flag=True,
    help="Measure each row once for a second.  It takes three minutes, and the figures are rough.",
)
@click.option("--rounds", type=click.IntRange(min=1), help="How often each server is measured after its warm-up (3).")
@click.option("--seconds", type=click.FloatRange(min=0.1), help="How long a row is measured (4).")
@click.option(
    "--rows", default="", help="Only these, separated by commas: full,100,10,1,small,consume,latency,3-full ..."
)
@click.option("--servers", default="", help="Only these, separated by commas: kafka,mini,floor.")
@click.option(
    "--json", "json_file", type=click.Path(dir_okay=False, path_type=Path), help="Write all figures to this file."
)
def kafka(
    quick: bool, rounds: int | None, seconds: float | None, rows: str, servers: str, json_file: Path | None
) -> None:
    """Measure minikafka, Apache Kafka and a floor, with one broker and three: rates, CPU, latency, start and memory."""
    from lab.bench.kafka import rows as benchmark
    from lab.bench.kafka import servers as kafka_servers
    from lab.bench.kafka import tables as kafka_tables
    from lab.processes.redis import PeerMissing

    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds or size.rounds, seconds=seconds or size.seconds)
    chosen = named(rows, {row.key: row for row in benchmark.ROWS}, "--rows")
    contestants = named(servers, {contestant.name: contestant for contestant in kafka_servers.CONTESTANTS}, "--servers")
    try:
        results = benchmark.run(size, chosen, contestants, note=lambda text: click.echo(text, err=True))
    except PeerMissing as error:
        raise click.ClickException(str(error)) from None
    click.echo("\n".join(kafka_tables.lines(results)))
    if json_file:
        json_file.write_text(json.dumps(kafka_tables.as_json(results), indent=1) + "\n")


@bench.command("kafka-transactions")
@click.option("--rounds", default=3, type=click.IntRange(min=1), help="How often each server is measured (3).")
@click.option("--seconds", default=2.0, type=click.FloatRange(min=0.1), help="How long a row is measured (2).")
def kafka_transactions(rounds: int, seconds: float) -> None:
    """Measure transactions and compaction in minikafka and Apache Kafka."""
    from lab.bench.kafka import transactions as benchmark
    from lab.processes.redis import PeerMissing

    try:
        click.echo("\n".join(benchmark.run(rounds, seconds, note=lambda text: click.echo(text, err=True))))
    except PeerMissing as error:
        raise click.ClickException(str(error)) from None


@bench.command()
@click.option(
    "--quick",
    is_flag=True,
    help="Measure each row once for a second.  It takes three minutes, and the figures are rough.",
)
@click.option("--rounds", type=click.IntRange(min=1), help="How often each broker is measured after its warm-up (3).")
@click.option("--seconds", type=click.FloatRange(min=0.1), help="How long a row is measured (4).")
@click.option(
    "--rows", default="", help="Only these, separated by commas: transient,kept-100,drain,fanout,topic,restart ..."
)
@click.option("--servers", default="", help="Only these, separated by commas: RabbitMQ,mini,floor.")
@click.option(
    "--json", "json_file", type=click.Path(dir_okay=False, path_type=Path), help="Write all figures to this file."
)
def rabbit(
    quick: bool, rounds: int | None, seconds: float | None, rows: str, servers: str, json_file: Path | None
) -> None:
    """Measure minirabbit, RabbitMQ and a floor: rates, CPU, latency, connections, start, memory and restart."""
    from lab.bench.rabbit import rows as benchmark
    from lab.bench.rabbit import tables as rabbit_tables
    from lab.processes.redis import PeerMissing

    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds or size.rounds, seconds=seconds or size.seconds)
    chosen = named(rows, {row.key: row for row in benchmark.ROWS}, "--rows")
    contestants = named(servers, {contestant.name: contestant for contestant in benchmark.CONTESTANTS}, "--servers")
    try:
        results = benchmark.run(size, chosen, contestants, note=lambda text: click.echo(text, err=True))
    except PeerMissing as error:
        raise click.ClickException(str(error)) from None
    click.echo("\n".join(rabbit_tables.lines(results)))
    if json_file:
        json_file.write_text(json.dumps(rabbit_tables.as_json(results), indent=1) + "\n")


@bench.command()
@click.option("--quick", is_flag=True, help="Run one short round.  It takes two minutes, and the figures are rough.")
@click.option("--rounds", type=click.IntRange(min=1), help="How often each is measured (3).")
@click.option(
    "--sections", default="", help="Only these, separated by commas: one key,many keys,redis-server,attack ..."
)
@click.option(
    "--json", "json_file", type=click.Path(dir_okay=False, path_type=Path), help="Write all figures to this file."
)
def ratelimit(quick: bool, rounds: int | None, sections: str, json_file: Path | None) -> None:
    """Measure our limiters, limits, throttled-py and pyrate-limiter: in process, over Redis and under attack."""
    from lab.bench.ratelimit import rows as benchmark
    from lab.bench.ratelimit import tables as ratelimit_tables

    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds or size.rounds)
    wanted = [name.strip() for name in sections.split(",") if name.strip()]
    results = benchmark.run(size, note=lambda text: click.echo(text, err=True), wanted=wanted)
    click.echo("\n".join(ratelimit_tables.lines(results)))
    if json_file:
        json_file.write_text(json.dumps(ratelimit_tables.as_json(results), indent=1) + "\n")


@bench.command()
@click.option(
    "--wall", is_flag=True, help="Measure elapsed time, which includes waiting for the disk and for other processes."
)
def slices(wall: bool) -> None:
    """Measure the longest callbacks of a Kafka broker with 1,000 partitions and large snapshots."""
    from lab.bench.kafka import slices as kafka_slices

    kafka_slices.run(wall)


@bench.command()
@click.option("--rounds", default=9, show_default=True, type=click.IntRange(min=1), help="How often each is measured.")
@click.option(
    "--seconds", default=1, show_default=True, type=click.IntRange(min=1), help="The length of one measurement."
)
@click.option("--rows", default="", help="Only these, separated by commas: small,varied,tls,large,tcp,slow,crowd.")
def lb(rounds: int, seconds: int, rows: str) -> None:
    """Measure the load balancer, haproxy, nginx and a floor, also with a slow backend and with many connections."""
    from lab.bench.lb import rows as benchmark
    from lab.processes.child import ChildError
    from lab.processes.redis import PeerMissing

    wanted = named(rows, {name: name for name in benchmark.NAMES}, "--rows")
    try:
        click.echo("\n".join(benchmark.run(wanted, rounds, seconds, note=lambda text: click.echo(text, err=True))))
    except (ChildError, PeerMissing) as error:
        raise click.ClickException(str(error)) from None


@bench.command(context_settings={"show_default": True})
@click.option("--rounds", default=5, type=click.IntRange(min=1), help="How often each is measured.")
@click.option("--seconds", default=2.0, type=click.FloatRange(0.1, 600), help="The length of one measurement.")
@click.option(
    "--keys", default=1_000_000, type=click.IntRange(min=1), help="The keys of the node whose start is timed."
)
def kv(rounds: int, seconds: float, keys: int) -> None:
    """Measure the key-value store, miniredis and a floor, also with a frozen node; and time a start."""
    from lab.bench.kv import rows as benchmark
    from lab.processes.child import ChildError
    from lab.processes.redis import PeerMissing

    try:
        click.echo("\n".join(benchmark.run(rounds, seconds, keys, note=lambda text: click.echo(text, err=True))))
    except (ChildError, PeerMissing) as error:
        raise click.ClickException(str(error)) from None


@bench.command(context_settings={"show_default": True})
@click.option("--rounds", default=5, type=click.IntRange(min=1), help="How often each start is measured.")
def start(rounds: int) -> None:
    """Measure how long our servers, their fixtures and the real servers take to start."""
    from lab.bench import start as benchmark

    for line in benchmark.run(rounds):
        click.echo(line)


@bench.command(context_settings={"show_default": True})
@click.option("--seconds", default=4.0, type=click.FloatRange(0.1, 30), help="The length of one measurement.")
@click.option("--servers", default="", help="Only these, separated by commas: miniredis,minirabbit,RabbitMQ,lb ...")
def fairness(seconds: float, servers: str) -> None:
    """Measure how long other clients wait beside one that floods a server."""
    from lab.bench import fairness as benchmark
    from lab.processes.child import ChildError
    from mini_infra.testing import ServerError

    try:
        for line in benchmark.run(named(servers, {name: name for name in benchmark.FLOODED}, "--servers"), seconds):
            click.echo(line)
    except (ChildError, ServerError, OSError) as error:
        raise click.ClickException(str(error)) from None


Named = TypeVar("Named")


def named(wanted: str, known: dict[str, Named], option: str) -> list[Named]:
    """Return the values of `known` that `wanted` names, or all if it names none.  Raises click.BadParameter."""
    names = [name.strip() for name in wanted.split(",") if name.strip()] or list(known)
    if unknown := [name for name in names if name not in known]:
        raise click.BadParameter(f"{', '.join(unknown)}; there are {', '.join(known)}", param_hint=option)
    return [known[name] for name in names]
