"""A row of the contract: a command, a condition, and a function that plays it and reads the truth afterwards.

A server's file has these names:

    SERVERS   what its lab runs, as for `mini up`
    PROJECT   the lab's mini.toml, if it needs one
    ROWS      its rows, in the order in which they are played in that one lab
    EXEMPT    for each subcommand without a row, the reason
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum


class Condition(Enum):
    KILLED_BEFORE = "a node is killed before"
    KILLED_DURING = "a node is killed during"
    PAUSED = "a node is paused"
    CLOSED_OUTPUT = "the output is closed"
    FULL_OUTPUT = "the output is full"
    CTRL_C = "Ctrl-C"


@dataclass(frozen=True)
class Row:
    commands: tuple[str, ...]
    condition: Condition
    play: Callable
    in_ci: bool


class Rows(list):
    def add(self, commands, condition, in_ci=False):
        """Return a decorator that adds a function of the lab as a row.  `commands` are subcommands, such as "get put"."""

        def decorate(play):
            self.append(Row(tuple(commands.split()), condition, play, in_ci))
            return play

        return decorate
