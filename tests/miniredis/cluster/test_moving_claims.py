"""A claim to a slot that moves, or has just moved, must not make a node delete its keys."""

import pytest

from miniredis.cluster.messages import Type
from tests.miniredis.cluster.bench import EPOCH, TIMEOUT_MS, Bench

KEY, SLOT = "bar", 5061  # e owns it
BIT = 1 << SLOT


def run(bench, *lines):
    """Send commands in one turn."""
    for line in lines:
        reply = bench.redis.ask(line)
    bench.cluster.commit_commands()
    return reply


def serving(name):
    bench = Bench(name)
    bench.wait(3000)
    bench.outbox.clear()
    return bench


def after_import():
    """Return the node a, to which e has moved the slot."""
    bench = serving("a")
    run(bench, f"CLUSTER SETSLOT {SLOT} IMPORTING {'e' * 40}", f"CLUSTER SETSLOT {SLOT} NODE {'a' * 40}")
    assert run(bench, f"SET {KEY} 1") == "OK"
    return bench


def claim(bench, name):
    """Let a node claim the slot, under an epoch that is higher than all others."""
    epoch = bench.view.highest_epoch + 1
    bench.hear(name, Type.PONG, slots=bench.node(name).slots | BIT, config_epoch=epoch, current_epoch=epoch)


def test_the_end_of_a_move_is_announced_at_once():
    assert "e" in after_import().receivers(Type.PONG)


def test_the_target_outbids_a_late_claim_of_the_source():
    bench = after_import()
    claim(bench, "e")
    assert run(bench, f"GET {KEY}") == "1"
    assert bench.view.myself.config_epoch > bench.node("e").config_epoch


@pytest.mark.parametrize("case", ["of another node", "long after the move", "when the slot moves back"])
def test_any_other_claim_wins(case):
    bench = after_import()
    claimant = "b" if case == "of another node" else "e"
    if case == "long after the move":
        bench.wait(2 * TIMEOUT_MS)
    if case == "when the slot moves back":
        run(bench, f"CLUSTER SETSLOT {SLOT} MIGRATING {'e' * 40}")
    claim(bench, claimant)
    assert bench.view.owner_of(SLOT) is bench.node(claimant)


@pytest.mark.parametrize(("epochs_later", "owner"), [(0, "a"), (1, "e")], ids=["an overtaken claim", "an election"])
def test_a_source_that_has_become_a_replica_wins_the_slot_back_only_by_an_election(epochs_later, owner):
    bench = after_import()
    epoch = bench.view.highest_epoch + 1
    slots = bench.node("e").slots | BIT
    bench.hear(
        "e", Type.PONG, master="a" * 40, slots=bench.view.myself.slots, config_epoch=epoch - 1, current_epoch=epoch
    )
    bench.hear("e", Type.PONG, master="", slots=slots, config_epoch=epoch + epochs_later, current_epoch=epoch + 1)
    assert bench.view.owner_of(SLOT) is bench.node(owner)


def test_the_claim_of_redis_cli_fix_is_durable_but_waits_for_a_ping():
    bench = serving("a")
    run(bench, f"CLUSTER DELSLOTS {SLOT}", f"CLUSTER ADDSLOTS {SLOT}", "CLUSTER BUMPEPOCH")
    assert bench.outbox == []
    assert f"{EPOCH + 1} connected 0-99 {SLOT}" in bench.file
    bench.wait(1000)
    assert bench.last_sent(Type.PING)[0].slots & BIT


@pytest.mark.parametrize(("claimant", "kept"), [("a", 1), ("b", 0)])
def test_the_source_keeps_its_unmoved_keys_if_the_target_claims_the_slot(claimant, kept):
    bench = serving("e")
    run(bench, f"SET {KEY} 1", f"CLUSTER SETSLOT {SLOT} MIGRATING {'a' * 40}")
    claim(bench, claimant)
    assert run(bench, f"CLUSTER COUNTKEYSINSLOT {SLOT}") == kept
    assert run(bench, f"GET {KEY}").startswith("MOVED")


def test_a_source_with_unmoved_keys_of_its_last_slot_stays_a_master():
    bench = serving("e")
    run(bench, f"SET {KEY} 1", f"CLUSTER SETSLOT {SLOT} MIGRATING {'a' * 40}")
    bench.view.assign(bench.view.myself.slots & ~BIT, bench.node("b"))
    claim(bench, "a")
    assert bench.view.myself.is_master
