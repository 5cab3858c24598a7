"""A seed that is told as a story takes the same course, and its sentences say what happened."""

import asyncio
import logging

import pytest

from chaos.lb.simulated import UNTIL_S, judge_lb
from chaos.story import tell
from simulation.runner import run_seed


async def complaining(host):
    for _ in range(3):
        logging.getLogger("server").warning("no \x1b leader")
    logging.getLogger("server").info("I lead", extra={"event": "elected"})
    logging.getLogger("server").info("no event")
    await asyncio.Event().wait()


async def scenario(world):
    world.draw("nodes", [3])
    world.start("a", complaining)
    await asyncio.sleep(1)
    world.network.partition(["a"], ["b", "c"])
    world.resume("a")
    await asyncio.sleep(1)
    world.network.heal()
    world.network.heal()
    world.network.cut("b", "a")
    world.pause("a")
    world.resume("a")
    world.network.silence("a")
    world.network.silence("a", idle_s=2.5)
    world.note("the operator: SAVE")


def test_faults_and_events_are_told_in_order_of_time(capsys):
    assert tell(scenario, 1, 10).failure is None
    assert capsys.readouterr().out.splitlines() == [
        "Seed 1 has drawn nodes: 3.",
        "",
        "   0.000 s  a starts.",
        "   0.000 s    a says: no \\x1b leader",
        "   0.000 s    a says: I lead",
        "   1.000 s  The network is partitioned: a | b, c.",
        "   2.000 s  The network is healed.",
        "   2.000 s  Nothing from b reaches a.",
        "   2.000 s  a is frozen.",
        "   2.000 s  a goes on.",
        "   2.000 s  A firewall forgets all connections of a. What is sent on them is",
        "            lost, and neither end is told. New connections work.",
        "   2.000 s  A firewall forgets the connections of a that were idle for 2.5 s.",
        "            What is sent on them is lost, and neither end is told.",
        "   2.000 s  The operator acts: SAVE.",
    ]


@pytest.mark.heavy
def test_listening_to_the_logs_does_not_change_a_seed():
    assert tell(judge_lb, 2, UNTIL_S) == run_seed(judge_lb, 2, until=UNTIL_S)
