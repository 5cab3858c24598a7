"""`mini bench ...`: each command measures one of our servers beside the real one, in the same run."""

import json
import math
import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import Any

import click

from cli.words import Group

COUNT = click.IntRange(min=1)
SECONDS = click.FloatRange(min=0.1)
NO_AIMS = "bench.no_aims"  # a key of the data that click shares among nested commands
ONLY = "Only these, separated by commas: "
SCALED = ("redis", "kafka", "rabbit", "kv", "lb", "ratelimit")  # each has a file in bench/scaling
ROUGH = "Measure each row once for a second.  The figures are rough."
json_option = click.option(
    "--json", "json_file", type=click.Path(dir_okay=False, path_type=Path), help="Write all figures to this file."
)


def rounds_option(default: int) -> Callable[[Callable[..., None]], Callable[..., None]]:
    return click.option("--rounds", default=default, show_default=True, type=COUNT, help="How often each is measured.")


def numbers(allowed: Callable[..., Any]) -> Callable[[click.Context, click.Parameter, str], list[float]]:
    """Return the callback of an option that takes numbers with commas between them.  `allowed` is a range of click."""

    def parse(context: click.Context, option: click.Parameter, text: str) -> list[float]:
        found = [allowed(word, option, context) for word in text.split(",")]
        if any(map(math.isnan, found)):  # a range lets it pass
            raise click.BadParameter("nan is not a number")
        return list(dict.fromkeys(found))

    return parse


class Benchmarks(Group):
    """A group that turns the failure of a server or of a tool into a message without a traceback."""

    def invoke(self, ctx: click.Context) -> Any:
        from mini_infra.testing import ServerError
        from tooling.processes.child import ChildError
        from tooling.processes.peer import PeerMissing, how_to_get

        try:
            return super().invoke(ctx)
        except (ChildError, PeerMissing, ServerError, OSError) as error:
            raise click.ClickException(str(error)) from None
        except ModuleNotFoundError as error:
            if error.name != "redis":
                raise
            advice = how_to_get("setup", "pip install redis")
            raise click.ClickException(f"this benchmark needs the client redis-py; {advice}") from None


def note(text: str) -> None:
    click.echo(text, err=True)


def show(lines: Iterable[str]) -> None:
    """Print a report."""
    from bench.printer import without_aims

    context = click.get_current_context(silent=True)
    if context and context.meta.get(NO_AIMS):
        lines = without_aims(lines)
    click.echo("\n".join(lines))


def show_and_save(benchmark: ModuleType, results: object, json_file: Path | None, **layout: bool) -> None:
    show(benchmark.lines(results, **layout))
    if json_file:
        json_file.write_text(json.dumps(benchmark.as_json(results), indent=1) + "\n")


@click.group(cls=Benchmarks)
@click.option("--no-aims", is_flag=True, help="Print only what was measured, without our targets.")
def bench(no_aims: bool = False) -> None:
    """Benchmark a server against the real one.

    The baseline, named `floor`, is a minimal Python server that shows what Python can do at best.
    """
    click.get_current_context().meta[NO_AIMS] = no_aims


@bench.command()
@click.option(
    "--quick", is_flag=True, help="Send a fifth of the requests.  The figures are rough.  It takes 4 to 10 minutes."
)
@click.option("--rounds", type=COUNT, help="How often each server is measured (3).")
@click.option("--rows", default="", help="Of the rates, only these: get,set,xadd ..., and with a pipeline get-16 ...")
@click.option("--persistence", default="", help="Of the rates, only those with this append-only file: off or everysec.")
@click.option("--only-jobs", is_flag=True, help="Measure only the scripts of job queues and rate limiters.")
@click.option("--settings", is_flag=True, help="Measure instead what maxmemory, a password and other settings cost.")
@json_option
def redis(
    quick: bool,
    rounds: int | None,
    json_file: Path | None,
    rows: str = "",
    persistence: str = "",
    only_jobs: bool = False,
    settings: bool = False,
) -> None:
    """Measure miniredis, redis-server, fakeredis and a baseline: throughput, CPU, scripts, bulk load and memory."""
    from bench.redis import rows as benchmark

    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds, load_rounds=rounds) if rounds else size
    if settings and only_jobs:
        raise click.UsageError("--settings and --only-jobs are different reports; choose one")
    if (rows or persistence) and (settings or only_jobs):
        raise click.UsageError("--rows and --persistence go with neither --settings nor --only-jobs")
    if settings:
        from bench.redis import settings as costs

        show_and_save(costs, costs.run(size, note), json_file)
    else:
        chosen = named(rows, benchmark.ROWS, "--rows")
        kinds = named(persistence, {name: name for name in benchmark.PERSISTENCE}, "--persistence")
        show_and_save(benchmark, benchmark.run(size, note, only_jobs, chosen, kinds), json_file)


@bench.command("redis-commands", context_settings={"show_default": True})
@rounds_option(5)
@click.option("--cells", metavar="REGEX", default="", help="Only the cells whose name or family matches: 'BITOP|^geo'.")
@click.option("--all", "all_cells", is_flag=True, help="Print all cells, and not only the worst.")
@click.option("--seed", default=1, help="Another seed gives other data.")
@click.option("--scale", default=1.0, type=click.FloatRange(0.2, 5), help="Make all values so many times as large.")
@click.option(
    "--other-mini",
    type=click.Path(exists=True, dir_okay=False, executable=True, resolve_path=True),
    help="The command `mini` of another version, which is measured in the same rounds.",
)
@json_option
def redis_commands(
    rounds: int, cells: str, all_cells: bool, seed: int, scale: float, other_mini: str | None, json_file: Path | None
) -> None:
    """Measure the CPU time of each data command in miniredis and redis-server, and compare their replies."""
    from bench.redis.commands import report, sweep
    from bench.redis.commands.cells import CELLS

    try:
        pattern = re.compile(cells)
    except re.error as error:
        raise click.BadParameter(f"not a regular expression: {error}", param_hint="--cells") from None
    chosen = [cell for cell in CELLS if pattern.search(cell.name) or pattern.search(cell.family)]
    if not chosen:
        raise click.BadParameter("no cell matches; a name looks like 'GET string, large'", param_hint="--cells")
    results = sweep.run(chosen, rounds, seed, scale, note, other_mini)
    show_and_save(report, results, json_file, all_cells=all_cells)
    if results.faults:
        raise click.ClickException("a cell has failed; see FAULT at the top of the report")


@bench.command("redis-fsync")
@rounds_option(5)
@click.option("--requests", default=1000, show_default=True, type=COUNT, help="The SETs of each client in a round.")
def redis_fsync(rounds: int, requests: int) -> None:
    """Measure the SETs of miniredis and redis-server if both sync their append-only file before each reply."""
    from bench.redis import fsync as benchmark

    show(benchmark.run(rounds, requests, note))


@bench.command("slow-disk", context_settings={"show_default": True})
@rounds_option(3)
@click.option("--seconds", default=1.0, type=click.FloatRange(0.1, 30), help="The length of one measurement.")
@click.option("--stores", default="", help=ONLY + "miniredis,kvstore,minikafka,minirabbit.")
@click.option(
    "--delays",
    "delays_ms",
    default="0,4",
    metavar="N,...",
    callback=numbers(click.FloatRange(0, 200)),
    help="Milliseconds that are added to each fsync; 0 is the machine's own disk.",
)
@click.option(
    "--clients",
    default="1,8,50",
    metavar="N,...",
    callback=numbers(click.IntRange(1, 64)),  # RabbitMQ's driver has no more connections
    help="How many clients write, each waiting for its acknowledgement.",
)
@click.option(
    "--arrivals",
    "arrival_rates",
    default="500",
    metavar="N,...",
    callback=numbers(click.IntRange(1, 20_000)),
    help="The writes a second of clients that arrive at random.",
)
@click.option("--value-bytes", default=100, type=click.IntRange(1, 100_000), help="The size of a value or a message.")
@click.option("--seed", default=1, help="Another seed gives other times of arrival.")
def slow_disk(stores: str, **options: Any) -> None:
    """Measure the durable writes of our four stores beside the originals, with delayed fsyncs."""
    from bench.slow_disk import rows as benchmark

    chosen = named(stores, {store.name: store for store in benchmark.STORES}, "--stores")
    lines, faults = benchmark.run(benchmark.Plan(chosen, **options), note)
    show(lines)
    if faults:
        raise click.ClickException("a server has not waited for the delay; see FAULT at the top of the report")


@bench.command("redis-replication", context_settings={"show_default": True})
@rounds_option(3)
@click.option("--requests", default=100_000, type=COUNT, help="SETs without a pipeline; five times as many with one.")
@click.option("--keys", default=1_000_000, type=COUNT, help="The keys that are copied, and loaded at a start.")
def redis_replication(rounds: int, requests: int, keys: int) -> None:
    """Measure what a replica costs miniredis and redis-server, and time a full resync and a start."""
    from bench.redis import replication as benchmark

    show(benchmark.run(rounds, requests, keys, note))


@bench.command("redis-data")
@rounds_option(3)
@click.option("--rows", default="", help=ONLY + "json,sessions,hashes,lists,sets,sorted-sets,stream,migrate.")
def redis_data(rounds: int, rows: str) -> None:
    """Measure miniredis and redis-server on an application's data: writes, a start from them, and MIGRATE."""
    from bench.redis import stored_data as benchmark

    show(benchmark.run(named(rows, {name: name for name in benchmark.ROWS}, "--rows"), rounds, note))


@bench.command("redis-cluster", context_settings={"show_default": True})
@rounds_option(3)
@click.option(
    "--requests", default=50_000, type=COUNT, help="Requests without a pipeline; five times as many with one."
)
def redis_cluster(rounds: int, requests: int) -> None:
    """Measure what cluster mode costs miniredis and redis-server, and run redis-benchmark on a cluster of each."""
    from bench.redis import cluster as benchmark

    show(benchmark.run(rounds, requests, note))


@bench.command()
@click.option("--quick", is_flag=True, help=f"{ROUGH}  It takes 6 to 15 minutes.")
@click.option("--rounds", type=COUNT, help="How often each server is measured after its warm-up (3).")
@click.option("--seconds", type=SECONDS, help="How long a row is measured (4).")
@click.option(
    "--rows", default="", help=ONLY + "librdkafka,compacted,full,10,consume,latency,synced-1,commits,move ..."
)
@click.option("--servers", default="", help=ONLY + "kafka,mini,floor.")
@click.option("--tls", is_flag=True, help="Measure only what TLS costs.  The rows are then librdkafka,single.")
@json_option
def kafka(tls: bool = False, **options: Any) -> None:
    """Measure minikafka, Apache Kafka and a baseline: throughput, CPU, latency, reassignment, startup and memory.

    A cluster has up to three brokers.
    """
    from bench.kafka import rows as benchmark
    from bench.kafka import tls as tls_benchmark

    measure_brokers(tls_benchmark if tls else benchmark, **options)


@bench.command("kafka-transactions")
@rounds_option(3)
@click.option("--seconds", default=2.0, type=SECONDS, help="How long a row is measured (2).")
def kafka_transactions(rounds: int, seconds: float) -> None:
    """Measure transactions and compaction in minikafka and Apache Kafka."""
    from bench.kafka import transactions

    show(transactions.run(rounds, seconds, note))


@bench.command()
@click.option("--quick", is_flag=True, help=f"{ROUGH}  It takes 3 to 8 minutes.")
@click.option("--rounds", type=COUNT, help="How often each broker is measured after its warm-up (3).")
@click.option("--seconds", type=SECONDS, help="How long a row is measured (4).")
@click.option("--rows", default="", help=ONLY + "pika,pika-quorum,transient,kept-100,drain,fanout,latency,restart ...")
@click.option("--servers", default="", help=ONLY + "RabbitMQ,mini,floor.")
@click.option("--tls", is_flag=True, help="Measure only what TLS costs.  The rows are then pika,batches.")
@json_option
def rabbit(tls: bool = False, **options: Any) -> None:
    """Measure minirabbit, RabbitMQ and a baseline: throughput, CPU, latency, connections, startup, memory and restart."""
    from bench.rabbit import rows as benchmark
    from bench.rabbit import tls as tls_benchmark

    measure_brokers(tls_benchmark if tls else benchmark, **options)


@bench.command("rabbit-cluster")
@rounds_option(5)
@click.option("--seconds", default=1.5, type=SECONDS, help="How long a publisher is measured (1.5).")
@click.option("--servers", default="", help=ONLY + "RabbitMQ,mini,floor.")
def rabbit_cluster(rounds: int, seconds: float, servers: str) -> None:
    """Measure three nodes of minirabbit and of RabbitMQ with a quorum queue; also idle queues and a full backlog."""
    from bench.rabbit import cluster as benchmark

    names = named(servers, {name: name for name in benchmark.CONTESTANTS}, "--servers")
    show(benchmark.run(benchmark.Size(rounds, seconds), names, note))


def measure_brokers(
    benchmark: ModuleType, quick: bool, rounds: int, seconds: float, rows: str, servers: str, json_file: Path | None
) -> None:
    """Run the benchmark of Kafka or of RabbitMQ, which take the same options."""
    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds or size.rounds, seconds=seconds or size.seconds)
    chosen = named(rows, {row.key: row for row in benchmark.ROWS}, "--rows")
    contestants = named(servers, {contestant.name: contestant for contestant in benchmark.CONTESTANTS}, "--servers")
    show_and_save(benchmark, benchmark.run(size, chosen, contestants, note), json_file)


@bench.command()
@click.option("--quick", is_flag=True, help="Run one short round.  The figures are rough.  It takes 3 to 8 minutes.")
@click.option("--rounds", type=COUNT, help="How often each is measured (3).")
@click.option(
    "--sections", "--rows", default="", help=ONLY + "one key,many keys,redis-server,redis-server blocking,attack ..."
)
@click.option("--settings", is_flag=True, help="Measure only what it costs each library to count in Redis.")
@json_option
def ratelimit(quick: bool, rounds: int | None, sections: str, json_file: Path | None, settings: bool = False) -> None:
    """Measure our limiters, limits, throttled-py and pyrate-limiter: in process, over Redis and under attack."""
    from bench.ratelimit import rows as benchmark
    from bench.ratelimit import shared_store

    size = benchmark.QUICK if quick else benchmark.FULL
    size = replace(size, rounds=rounds or size.rounds)
    if settings:
        if sections or json_file:
            raise click.UsageError("--settings goes with neither --sections nor --json")
        show(shared_store.run(size, note))
        return
    wanted = [name.strip() for name in sections.split(",") if name.strip()]
    show_and_save(benchmark, benchmark.run(size, note, wanted), json_file)


@bench.command()
@click.option("--trials", default=5, show_default=True, type=COUNT, help="How often each failure is caused.")
def failover(trials: int) -> None:
    """Measure how many hits of a rate limiter Redis forgets in a failover."""
    from bench.ratelimit import failover as benchmark

    show(benchmark.run(trials, note))


@bench.command()
@click.option(
    "--wall", is_flag=True, help="Measure elapsed time, which includes waiting for the disk and for other processes."
)
def slices(wall: bool) -> None:
    """Measure the longest callbacks of a Kafka broker with 1,000 partitions and large snapshots."""
    from bench.kafka import slices as benchmark

    show(benchmark.measure(wall))


@bench.command()
@rounds_option(5)
def raft(rounds: int) -> None:
    """Measure what a proposal costs three Raft nodes, alone and in a batch."""
    from bench import raft as benchmark

    show(benchmark.run(rounds, note))


@bench.command()
@rounds_option(3)
@click.option("--seconds", default=3.0, type=SECONDS, help="How long a load runs (3).")
def up(rounds: int, seconds: float) -> None:
    """Measure `mini up` with and without relays: its start and stop, memory, and CPU when idle and under load."""
    from bench import up as benchmark

    show(benchmark.run(rounds, seconds, note))


@bench.command()
@rounds_option(9)
@click.option("--seconds", default=1, show_default=True, type=COUNT, help="The length of one measurement.")
@click.option("--rows", default="", help=ONLY + "small,browsers,post,tls,http2,browsers-http2,large,tcp,cache,slow ...")
@click.option("--settings", is_flag=True, help="Measure only what TLS costs each proxy.")
def lb(rounds: int, seconds: int, rows: str, settings: bool = False) -> None:
    """Measure the load balancer, haproxy, nginx and a baseline, also with a slow backend and with many connections."""
    from bench.lb import rows as benchmark

    if settings:
        show(benchmark.cost_of_tls(rounds, seconds, note))
        return
    show(benchmark.run(named(rows, {name: name for name in benchmark.NAMES}, "--rows"), rounds, seconds, note))


@bench.command(context_settings={"show_default": True})
@rounds_option(5)
@click.option("--seconds", default=2.0, type=click.FloatRange(0.1, 600), help="The length of one measurement.")
@click.option("--keys", default=1_000_000, type=COUNT, help="The keys of the node whose start is timed.")
@click.option("--settings", is_flag=True, help="Measure only what an fsync before each reply costs.")
def kv(rounds: int, seconds: float, keys: int, settings: bool = False) -> None:
    """Measure the key-value store, miniredis and a baseline, also with a frozen node; and time a start."""
    from bench.kv import rows as benchmark

    if settings:
        show(benchmark.cost_of_syncing(rounds, seconds, note))
        return
    show(benchmark.run(rounds, seconds, keys, note))


@bench.command()
@rounds_option(5)
def start(rounds: int) -> None:
    """Measure how long our servers, their fixtures and the real servers take to start."""
    from bench import start as benchmark

    show(benchmark.run(rounds, note))


@bench.command(context_settings={"show_default": True})
@rounds_option(1)
@click.option("--seconds", default=4.0, type=click.FloatRange(0.1, 30), help="The length of one measurement.")
@click.option("--servers", default="", help=ONLY + "miniredis,minirabbit,RabbitMQ,lb ...")
def fairness(rounds: int, seconds: float, servers: str) -> None:
    """Measure how long other clients wait while one client floods a server."""
    from bench import fairness as benchmark

    show(benchmark.run(named(servers, {name: name for name in benchmark.FLOODED}, "--servers"), rounds, seconds, note))


@bench.command()
@click.argument("server", required=False, type=click.Choice(SCALED))
@click.option("--only", "--rows", default="", metavar="ROW", help=ONLY + "keys,connections ...")
def scaling(server: str | None, only: str) -> None:
    """Measure how CPU time, memory and the wait of other clients grow when a job is ten times as large."""
    from bench.scaling import report

    servers = [server] if server else SCALED
    tables = {name: report.dimensions_of(name) for name in servers}
    keys = named(only, {row.key: row.key for rows in tables.values() for row in rows}, "--only")
    chosen = {name: [row for row in rows if row.key in keys] for name, rows in tables.items()}
    lines, faults = report.run(chosen, note)
    show(lines)
    if faults:
        raise click.ClickException("a job has failed; see FAULT at the top of the report")


def named[Named](wanted: str, known: dict[str, Named], option: str) -> list[Named]:
    """Return the values of `known` that `wanted` names, or all if it names none.  Raises click.BadParameter."""
    names = [name.strip() for name in wanted.split(",") if name.strip()] or list(known)
    if unknown := [name for name in names if name not in known]:
        raise click.BadParameter(f"{', '.join(unknown)}; there are {', '.join(known)}", param_hint=option)
    return [known[name] for name in names]
