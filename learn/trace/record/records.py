"""What a recording is made of.  Each record is stored as a msgpack array of its fields."""

from collections.abc import Sequence
from typing import Literal, NamedTuple

from ..values import Description

SUPERVISOR = "lab"
"""The name under which the supervisor records.  No node can have it."""

Trigger = Literal["socket", "timer", "callback", "thread"]
LineRun = tuple[int, dict[str, Description]]
"""The number of a line, and the values that it has assigned in one run."""


class Effect(NamedTuple):
    """Something that a process did, apart from computing.

    kind              text                       numbers                                             data
    dial                                         socket, the dialler's port, the listener's port
    accept            a command node that dials  as for dial
    send, receive                                socket                                              the bytes
    closed                                       socket
    refused                                      the listener's port
    write             the path                   size                                                the first bytes
    fsync starts ...  the path
    event             the sentence in the log
    setting           the name                                                                       the value
    changed setting   the name, value and reason

    Only from the supervisor:

    ports             a node                     the ports that lead to it
    dial                                         as above; a relay adds the two ports of the connection that it passes on
    fault             the sentence in the log
    state             a node                                                                         such as "dead"
    """

    kind: str
    time: float
    text: str = ""
    numbers: Sequence[int] = ()
    data: bytes = b""


class Call(NamedTuple):
    """One call of a function.  A coroutine has one for each time that it is resumed."""

    file: str
    name: str
    first_line: int
    arguments: dict[str, Description]
    lines: dict[int, dict[str, Description]]  # each line that ran, with the values that it assigned last
    outcome: list[str | bytes]  # such as "→ 1" or "raises KeyError"
    children: list[Call | int]  # its calls, and the positions of its effects among those of the step
    path: Sequence[LineRun] = ()  # the lines in the order in which they ran, only if the function has a loop


class StepRecord(NamedTuple):
    """One callback of the event loop."""

    number: int
    scheduler: int  # the number of the step that scheduled it, or 0
    trigger: Trigger
    time: float
    effects: Sequence[Effect]
    calls: bytes = b""  # packed once more, since most are never read
    is_cut: bool = False  # whether calls or lines are missing, because their budget was spent
