"""`mini simulate`: one command for each folder in chaos/.  The table of the commands is at the end."""

import sys
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from chaos import campaign
from chaos.cache import simulated as simulated_cache
from chaos.discovery import simulated as simulated_discovery
from chaos.idempotency import simulated as simulated_idempotency
from chaos.kafka import simulated as simulated_kafka
from chaos.kv import simulated as simulated_kv
from chaos.lb import simulated as simulated_lb
from chaos.planted import bugs_of
from chaos.rabbit import simulated as simulated_rabbit
from chaos.rabbit_cluster import simulated as simulated_rabbit_cluster
from chaos.raft import simulated as simulated_raft
from chaos.ratelimit import simulated as simulated_ratelimit
from chaos.redis import simulated as simulated_redis
from chaos.redis.shapes import STRESSES
from chaos.redis_cluster import simulated as simulated_redis_cluster
from chaos.redis_ha import simulated as simulated_redis_ha
from cli.fault_commands import WHICH_TO_TAKE, FaultCommands, check_plantable, who_plants
from cli.words import suggestion
from tooling.terminal import table

Judge = Callable[..., Coroutine[Any, Any, object]]


@click.group(cls=FaultCommands, epilog=WHICH_TO_TAKE)
def simulate() -> None:
    """Run deterministic simulation tests, with virtual time, crashes and power failures."""


def seed_options[F: Callable[..., Any]](default: int) -> Callable[[F], F]:
    """Return a decorator that adds the options for seeds.  `default` is the number of seeds."""
    options = [
        click.option(
            "--seeds", default=default, show_default=True, type=click.IntRange(min=1), help="The number of seeds."
        ),
        click.option("--first-seed", default=1, show_default=True, help="The first seed."),
        click.option("--replay", "--seed", type=int, metavar="SEED", help="Run one seed here, and print its trace."),
        click.option("--story", is_flag=True, help="With --replay or --bug: describe the run in sentences."),
        click.option(
            "--workers", type=click.IntRange(min=1), help="The number of processes.  [default: one for each core]"
        ),
        click.option("--twice", is_flag=True, help="Run each seed twice, to check that it is deterministic."),
        click.option(
            "--resume",
            type=click.Path(dir_okay=False, path_type=Path),
            metavar="FILE",
            help="Record results in FILE, and skip the seeds that have passed at this commit.",
        ),
    ]

    def decorate(function: F) -> F:
        for option in reversed(options):
            function = option(function)
        return function

    return decorate


BUG_OPTIONS = (
    click.Option(
        ["--bug"],
        metavar="NAME",
        help="Plant this bug, and run seeds until one catches it; with --seeds, count how many do.  "
        "The exit code is 0 if it was caught.",
    ),
    click.Option(["--list-bugs"], is_flag=True, help="List the bugs that can be planted."),
)


def command(server: str, judge: Judge, until: float, *own: click.Option, help: str, seeds: int = 200) -> click.Command:
    """Add the command for one server to `mini simulate`, and return it.

    judge   runs one seed, and gets the values of the options `own` as keyword arguments
    until   the virtual second at which a seed fails for taking too long
    """

    @seed_options(seeds)
    def run(bug: str | None = None, list_bugs: bool = False, **options: Any) -> None:
        chosen = {option.name: options.pop(option.name) for option in own if option.name}
        if list_bugs:
            return print_bugs(server)
        if options["story"] and options["replay"] is None and bug is None:
            raise click.UsageError("--story tells one seed: add --replay SEED, or --bug NAME.")
        if bug is not None:
            if mixed := [option.opts[0] for option in own if option.name and is_given(option.name)]:
                raise click.UsageError(f"{mixed[0]} cannot be used with --bug, since a bug has its own settings.")
            sys.exit(run_bug(server, bug, until, options))
        flags = {option.opts[0]: chosen[option.name] for option in own if option.name}
        words = [flag if value is True else f"{flag} {value}" for flag, value in flags.items() if value]
        sys.exit(campaign.run(" ".join([server, *words]), partial(judge, **chosen), until=until, **options))

    created = simulate.command(server, help=help)(run)
    created.params += [*own, *BUG_OPTIONS]
    return created


def is_given(option: str) -> bool:
    """Return whether the user has typed this option."""
    return click.get_current_context().get_parameter_source(option) is not ParameterSource.DEFAULT


def print_bugs(server: str) -> None:
    """Print the name and the mistake of each bug of a server."""
    click.echo(table(("bug", "mistake"), ((name, bug.mistake) for name, bug in bugs_of(server).items())))


def run_bug(server: str, name: str, until: float, options: dict[str, Any]) -> int:
    """Run seeds with the bug `name`, and return the exit code.  The bug chooses what the user has not typed."""
    bugs = bugs_of(server)
    if name not in bugs:
        advice = f"{who_plants(name, server) or suggestion(name, bugs)} `mini simulate {server} --list-bugs` lists all."
        raise click.BadParameter(f"{name!r} is unknown.{advice}", param_hint="--bug")
    check_plantable(bugs[name])
    options |= {option: None for option in ("seeds", "first_seed") if not is_given(option)}
    return campaign.run_bug(server, bugs[name], until=until, **options)


APPENDFSYNC = click.Option(
    ["--appendfsync"], type=click.Choice(["always", "everysec"]), default="always", show_default=True
)
REDIS_APPENDFSYNC = click.Option(
    ["--appendfsync"],
    type=click.Choice(["always", "everysec", "no"]),
    help="Use an AOF with this fsync policy in every seed.  By default each seed picks its persistence settings.",
)
STRESS = click.Option(
    ["--stress"],
    type=click.Choice(STRESSES),
    help="Use this kind of stress in every seed.  By default each seed picks one.",
)
TRANSACTIONS = click.Option(
    ["--transactions"], is_flag=True, help="Run transactional workers and the log cleaner in every seed."
)
MOVES = click.Option(["--moves"], is_flag=True, help="Reassign partitions between brokers in every seed.")
SLOW_DISKS = click.Option(
    ["--slow-disks"],
    is_flag=True,
    help="Let no node fail, but disks be slow or stall.  No acknowledged write may be lost.",
)

# fmt: off
redis = command(
    "redis", simulated_redis.judge_miniredis, simulated_redis.UNTIL_S, REDIS_APPENDFSYNC, STRESS,
    help="Crashes, power failures, pauses and network faults.  All data is read back after each.")
redis_ha = command(
    "redis-ha", simulated_redis_ha.judge_redis_ha, simulated_redis_ha.UNTIL_S, SLOW_DISKS,
    help="A master, its replicas and sentinels crash, lose power, freeze and are partitioned, while clients write.")
redis_cluster = command(
    "redis-cluster", simulated_redis_cluster.judge_redis_cluster, simulated_redis_cluster.UNTIL_S, SLOW_DISKS,
    help="The nodes of a Redis Cluster crash, lose power, freeze and are partitioned, while slots move and clients write.")
raft = command(
    "raft", simulated_raft.judge_raft, simulated_raft.UNTIL_S, SLOW_DISKS, seeds=500,
    help="Crashes, power failures, pauses, network partitions, slow disks and clock drift, during membership changes.")
kafka = command(
    "kafka", simulated_kafka.judge_kafka, simulated_kafka.UNTIL_S, TRANSACTIONS, MOVES, SLOW_DISKS,
    help="Crashes, power failures, pauses, network partitions, slow disks, clock drift, rolling restarts, and lost or "
    "restored data folders.  Every log is read back.")
rabbit = command(
    "rabbit", simulated_rabbit.judge_rabbit, simulated_rabbit.UNTIL_S,
    help="Crashes, power failures, graceful shutdowns, pauses, network faults, failing disks, alarms and admin "
    "operations.  Every queue is drained.")
rabbit_cluster = command(
    "rabbit-cluster", simulated_rabbit_cluster.judge_rabbit_cluster, simulated_rabbit_cluster.UNTIL_S, SLOW_DISKS,
    help="Three or five nodes crash, lose power or their folder, freeze and are partitioned, while clients use them all.")
kv = command(
    "kv", simulated_kv.judge_kv, simulated_kv.UNTIL_S, SLOW_DISKS,
    help="One to six nodes that crash, lose disks, are partitioned, join and leave, while clients write the same keys.")
lb = command(
    "lb", simulated_lb.judge_lb, simulated_lb.UNTIL_S,
    help="Backends that slow down, die, freeze, flap and misbehave, behind every algorithm.")
cache = command(
    "cache", simulated_cache.judge_cache, simulated_cache.UNTIL_S,
    help="Clients read and write pages through a chain of one to three caches, while the origin and the caches fail.")
discovery = command(
    "discovery", simulated_discovery.judge_discovery, simulated_discovery.UNTIL_S,
    help="Backends register with a Redis or the key-value store, and die, while that registry fails too.")
ratelimit = command(
    "ratelimit", simulated_ratelimit.judge_ratelimit, simulated_ratelimit.UNTIL_S, APPENDFSYNC,
    help="Limiters and their store crash, freeze and are partitioned.  They must never admit more than is allowed.")
idempotency = command(
    "idempotency", simulated_idempotency.judge_idempotency, simulated_idempotency.UNTIL_S,
    help="Clients retry requests while workers crash: each request must be executed once.")
# fmt: on
