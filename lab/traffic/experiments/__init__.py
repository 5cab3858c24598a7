"""The experiments of the lab.  Each runs the same fault with two values of one setting.

Each file of this folder has the table `EXPERIMENTS` of one server.  One run with one value is a round (../round.py).
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from lab.traffic.flow import Workload
from lab.traffic.harness import Harness
from lab.traffic.settings import Setting
from lab.traffic.snapshots import Holders


@dataclass(frozen=True)
class Experiment:
    """One row of the table of experiments.  Its server is that of its setting."""

    name: str  # as in `mini experiment NAME`
    title: str
    question: str  # for the user to guess before the first round
    setting: Setting
    values: tuple[str, str]  # the first value is expected to measure more than the second
    fault: str  # a sentence that says what `play` does
    play: Callable[[Harness], Awaitable[None]]  # causes the fault, and returns when the round may restore all nodes
    measure: str  # "lost", "doubled", "failed", or a key of `Client.counts` under which the ledger notes the orders
    unit: str  # the words after the measured number, in the plural
    lesson: str
    chapter: str  # the paragraph that explains it, as "learn/FILE.md#anchor"
    seconds: int  # about how long a round takes
    workload: Workload = field(default_factory=Workload)
    also: tuple[str, str] | None = None  # a second measure and its unit, which show the price of the second value
    nodes_min: Mapping[str, int] = field(default_factory=dict)  # how many nodes of a server the fault needs
    check: Callable[[Harness], Awaitable[None]] | None = None  # raises Spoiled if the lab does not fit
    holders: Holders | None = None  # reads who has which order, for a snapshot
    legend: str = ""  # says what the snapshots show, and which orders are red
