"""Each simulation passes its first seeds, and a seed always takes the same course.  `make test` runs one seed of each."""

import os
import subprocess
import sys
from functools import cache, partial
from importlib import import_module
from unittest.mock import patch

import pytest

from chaos.guarantees import WITH_SLOW_DISKS
from cli.simulate import simulate
from simulation.disk import SimulatedDisk
from simulation.runner import run_seed
from tests.effort import THOROUGH

SEEDS = {
    # the words behind `mini simulate`: the seeds to try
    "cache": range(1, 7),
    "discovery": range(1, 9),
    "idempotency": range(1, 8),
    "kafka": range(1, 5),
    "kafka --moves": range(1, 3),
    "kafka --transactions": range(1, 3),
    "kv": range(1, 8),
    "lb": range(1, 13),
    "rabbit": range(1, 7),
    "rabbit-cluster": range(1, 6),
    "raft": range(1, 8),
    "ratelimit --appendfsync always": range(1, 8),
    "ratelimit --appendfsync everysec": range(19, 22),
    "redis": range(1, 13),
    "redis --appendfsync always --stress streams": range(33, 36),
    "redis --appendfsync everysec --stress crashes": range(25, 28),
    "redis --stress memory": range(6, 8),
    "redis-cluster": range(5, 13),
    "redis-ha": range(5, 9),
    **{f"{name} --slow-disks": range(1, 3) for name in WITH_SLOW_DISKS},
}


@cache
def run(words, seed, twice):
    """Run one seed of `mini simulate WORDS` in this process, and return its result."""
    name, *options = words.split()
    simulated = import_module(f"chaos.{name.replace('-', '_')}.simulated")
    judge = getattr(simulated, "judge_miniredis" if name == "redis" else f"judge_{name.replace('-', '_')}")
    parsed = simulate.commands[name].make_context(name, list(options)).params
    chosen = {option: value for option, value in parsed.items() if f"--{option.replace('_', '-')}" in options}
    with patch.object(SimulatedDisk, "power_loss", power_loss_with_zeros):
        return run_seed(partial(judge, **chosen), seed, until=simulated.UNTIL_S, twice=twice)


def power_loss_with_zeros(disk, power_loss=SimulatedDisk.power_loss):
    assert disk.options.zeros, "each of our scenarios must let a power failure leave zeros, as ext4 does"
    power_loss(disk)


def cases():
    """Yield the words and the seed of each run.  A thorough run tries four times as many seeds."""
    for words, seeds in SEEDS.items():
        first, *others = range(seeds.start, seeds.start + len(seeds) * (4 if THOROUGH else 1))
        yield pytest.param(words, first, marks=[pytest.mark.slow] if "--slow-disks" in words else [])
        yield from (pytest.param(words, seed, marks=pytest.mark.slow) for seed in others)


@pytest.mark.parametrize(("words", "seed"), list(cases()))
def test_a_seed_violates_no_guarantee(words, seed):
    """The second seed runs twice, and both runs must have the same trace."""
    assert run(words, seed, twice=seed == SEEDS[words][1]).failure is None


def simulations():
    """Yield the name of each simulation.  Its seed 1 costs nothing if the quick tier has just run it as a first seed."""
    for name in simulate.commands:
        has_run = name in SEEDS and SEEDS[name].start == 1
        yield pytest.param(name, marks=[] if has_run else [pytest.mark.heavy])


@pytest.mark.parametrize("name", list(simulations()))
def test_a_run_reports_its_faults_and_what_its_operator_did(name):
    result = run(name, 1, twice=False)
    assert result.failure is None
    assert any(result.met["fault"].values())
    assert result.met["operator"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [9, 113031])
def test_no_other_event_is_blamed_for_a_failover_after_a_stalled_fsync(seed):
    assert run("redis-ha", seed, twice=False).failure is None


@pytest.mark.slow
def test_the_operator_gives_no_slot_away_during_a_failover():
    assert run("redis-cluster", 34, twice=False).failure is None


@pytest.mark.heavy
def test_a_writer_that_connects_during_the_last_check_does_not_break_it():
    assert run("redis", 132099, twice=False).failure is None


@pytest.mark.heavy
def test_a_follower_may_keep_a_segment_that_is_larger_than_its_leaders(monkeypatch):
    incidents = ("without_folder", "made_again", "compacted", "outgrown", "damaged")  # the seed draws from these
    monkeypatch.setattr("chaos.kafka.folders.scenario.INCIDENTS", incidents)
    assert run("kafka", 133154, twice=False).failure is None


def test_every_simulation_has_seeds_here():
    assert {words.split()[0] for words in SEEDS} == set(simulate.commands)


def test_every_simulation_with_slow_disks_has_its_guarantees():
    options = {name: [option.name for option in command.params] for name, command in simulate.commands.items()}
    assert {name for name in options if "slow_disks" in options[name]} == set(WITH_SLOW_DISKS)


REPLAY_ALL = """
from click.testing import CliRunner
from cli.simulate import simulate
for name in simulate.commands:
    print(name, CliRunner().invoke(simulate, [name, "--replay", "3"], catch_exceptions=False).stdout.splitlines()[-1])
"""


@pytest.mark.processes
def test_a_trace_does_not_depend_on_the_order_of_hashes():
    def last_lines(hash_seed):
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        return subprocess.check_output([sys.executable, "-c", REPLAY_ALL], env=environment, text=True).splitlines()

    lines = last_lines("1")
    assert [line.partition(" seed 3 is fine; trace hash ")[0] for line in lines] == list(simulate.commands)
    assert last_lines("2") == lines
