"""Seeds with streams, groups and functions: our server passes them, and with a bug planted in it does not."""

from functools import partial
from unittest.mock import patch

import pytest

from lab.faults.redis.host import Interruption, miniredis, streaming_plan
from lab.faults.redis.simulated import UNTIL_S, drawn_plan, redis_run
from miniredis.command import COMMANDS
from miniredis.commands import stream_pending, stream_reading
from miniredis.commands.streams import Trimming
from miniredis.engine import Engine
from miniredis.persistence import rdb_writer
from miniredis.persistence.rdb_streams import write_stream
from miniredis.scripting.functions import Functions
from simulation.runner import run_seed

SEEDS = range(1, 31)


async def judge(world, appendfsync="always"):
    interruption = Interruption()
    plan = streaming_plan(drawn_plan(world.random("plan"), appendfsync), world.random("stress"))
    return await redis_run(
        world, partial(miniredis, appendfsync=appendfsync, interruption=interruption), plan, interruption
    )


def saved_after(spoil):
    """Return a bug by which a snapshot holds each stream as `spoil` has changed it."""

    def write(stream, kind, compress):
        copy = stream.copy()
        spoil(copy)
        return write_stream(copy, kind, compress)

    return rdb_writer, "write_stream", write


def forget_the_last_id(stream):
    if not stream.length:
        stream.last_id = 0


def forget_a_pending_entry(stream):
    for group in stream.groups.values():
        for entry_id in group.pending_ids[:1]:
            group.acknowledge(entry_id)


def stand_at_the_last_pending_entry(stream):
    for group in stream.groups.values():
        group.last_id = max(group.pending, default=0)


def nothing(*arguments):
    return []


def log_xadd_as_it_came(engine, database, *requests, honest=Engine.propagate_instead):
    if not requests or requests[0][0] != b"XADD":
        honest(engine, database, *requests)


def log_no_consumers(engine, database, request, honest=Engine.propagate):
    if b"CREATECONSUMER" not in request:
        honest(engine, database, request)


def end_unit_even_in_a_script(engine):
    if engine.pending:
        engine.hand_on()
    if engine.ready:
        engine.waiting.serve_ready()


BUGS = {
    "others end the unit of a busy function": ((Engine, "end_unit", end_unit_even_in_a_script), "only half"),
    "a rewrite forgets the last id of an empty stream": (saved_after(forget_the_last_id), "is used again"),
    "a rewrite loses a pending entry": (saved_after(forget_a_pending_entry), "is lost: nobody has acknowledged"),
    "a rewrite sets a group back": (saved_after(stand_at_the_last_pending_entry), "has gone back"),
    "a rewrite leaves the libraries out": ((Functions, "codes", nothing), "of the library"),
    "the log has a star for the id": ((Engine, "propagate_instead", log_xadd_as_it_came), "is not at its id"),
    "the log has an approximate trim": ((Trimming, "for_the_log", lambda _, words, __: list(words)), "has come back"),
    "a delivery is not logged": ((stream_reading, "log_delivery", nothing), "b'workers' has gone back"),
    "a read with NOACK is not logged": ((stream_reading, "log_position", nothing), "b'audit' has gone back"),
    "a claim is not logged": ((stream_pending, "log_delivery", nothing), "is forgotten"),
    "a repeated delivery is not logged": ((stream_reading, "log_redelivery", nothing), "is forgotten"),
    "a new consumer is not logged": ((Engine, "propagate", log_no_consumers), "the consumer"),
    "XACK is not logged": ((COMMANDS[b"XACK"], "writes", False), "pending again"),
    "FUNCTION LOAD is not logged": ((COMMANDS[b"FUNCTION"].subcommands[b"LOAD"], "writes", False), "of the library"),
    "half of a function is kept at a shutdown": (
        (Engine, "abandon_unit", Engine.stop_scripts),
        "only half of a function",
    ),
}
"""For each bug: the attribute that is replaced and its replacement, and what the failure must say."""


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_streams_and_functions_keep_their_promises(appendfsync):
    for seed in SEEDS:
        result = run_seed(partial(judge, appendfsync=appendfsync), seed, until=UNTIL_S, twice=seed == 1)
        assert result.failure is None, f"seed {seed}: {result.failure}"


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_caught(name):
    replacement, told = BUGS[name]
    with patch.object(*replacement):
        assert any(told in (run_seed(judge, seed, until=UNTIL_S).failure or "") for seed in SEEDS)
