"""Plays and judges the cells of the table of shares.  `python -m tests.lb.shares.table` regenerates chapter 3's excerpt."""

import asyncio
import logging
import re
from functools import cache
from math import sqrt
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from lb.balancing import ALGORITHMS
from simulation.network import NetworkOptions
from simulation.world import World
from tests.lb.shares.cell import BY_TIME, Cell
from tests.lb.shares.conditions import CONDITIONS

TAKE_TURNS = ("round_robin", "weighted_round_robin", "least_connections", "weighted_least_connections")
CHAPTER = Path(__file__).parents[3] / "learn/3-lb.md"
IN_CHAPTER = ("slow", "frozen", "failing")
CHAPTER_TABLE = re.compile(r"(?m)^\| algorithm \| slow .*\n(?:\|.*\n)*")


class Result(NamedTuple):
    counts: list[int]
    expected: tuple[float, float]
    is_right: bool

    @property
    def percent(self):
        return round(100 * self.counts[0] / sum(self.counts))


def play(condition, clients, algorithm, seed=1):
    cell = Cell(clients, algorithm, seed)
    function, _ = CONDITIONS[condition]

    async def scenario(world):
        host = world.start("127.0.0.9", lambda host: asyncio.Event().wait())  # `accept_proxy` needs an address
        return await world.spawn(host.name, function(cell))

    expected = World(seed, network=NetworkOptions(split=0)).run(scenario)
    counts = [origin.requests for origin in cell.origins]
    assert sum(counts) >= 120, "the requests have not reached the backends"
    return Result(counts, expected, is_right(cell, counts, *expected))


played = cache(play)


def is_right(cell, counts, lowest_share, highest_share):
    """Return whether the counts are as near to the expected ones as chance allows."""
    total = sum(counts)
    deviations = 2.5 if cell.algorithm in TAKE_TURNS else 4

    def margin(share):
        return deviations * sqrt(total * share * (1 - share))

    def is_within(count, lowest, highest):
        return total * lowest - margin(lowest) <= count <= total * highest + margin(highest)

    peers = counts[cell.peers]
    even_share = mean(peers) / total
    if cell.algorithm in BY_TIME:  # they follow the noise of their samples, so equal backends only must not starve
        if lowest_share == highest_share == 1 / len(counts):
            return min(counts) >= mean(counts) / 4
        are_even = min(peers) >= mean(peers) // 4
    else:
        are_even = all(is_within(count, even_share, even_share) for count in peers)
    return are_even and is_within(counts[0], lowest_share, highest_share)


def chapter_row(algorithm):
    shares = [f"{played(condition, 'http', algorithm).percent} %" for condition in IN_CHAPTER]
    return f"| `{algorithm}` | {' | '.join(shares)} |\n"


if __name__ == "__main__":
    logging.disable()
    heading = f"| algorithm | {' | '.join(IN_CHAPTER)} |\n| --- | ---: | ---: | ---: |\n"
    table = heading + "".join(map(chapter_row, ALGORITHMS))
    CHAPTER.write_text(CHAPTER_TABLE.sub(table, CHAPTER.read_text()))
