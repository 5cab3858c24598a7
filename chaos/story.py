"""One seed told in sentences, for `mini simulate SERVER --replay SEED --story`.

The story joins two sources in order of time.  The trace has what was done to the servers.  Their logs have what they made
of it: the events that `mini events` shows in a real lab, and their warnings.  Packets are left out.
"""

import logging
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import groupby
from textwrap import fill, shorten
from typing import NamedTuple

from simulation import runner
from simulation.process import OUTSIDE, running_host
from simulation.world import Scenario, World
from tooling.terminal import WIDTH, printable

_UNHEARD = "What is sent on them is lost, and neither end is told."
SENTENCES = {
    # Packets and the records of a scenario are not told.
    r"(connected |\S+:\d+>|end after |(plan|shape|layout|setup|report) |Report\().*": "",
    # What the world does to hosts and links.
    r"start (\S+)": "{} starts.",
    r"exit (\S+) 0": "{} has shut down gracefully.",
    r"exit (\S+) (\d+)": "{} exits with code {}.",
    r"kill (\S+)": "{} is killed.",
    r"power loss (\S+)": "{} loses power, and all that was not durable.",
    r"pause (\S+)": "{} is frozen.",
    r"resume (\S+)": "{} goes on.",
    r"signal (\S+) (\w+)": "{} gets {}.",
    r"clock rate (\S+) 1(?:\.0)?": "The clock of {} is right again.",
    r"clock rate (\S+) (\d+(?:\.\d{1,3})?)\d*": "The clock of {} runs {} times as fast as it should.",
    r"slow disk (\S+) 1(?:\.0)?": "The disk of {} is quick again.",
    r"slow disk (\S+) (\d+)\S*": "The disk of {} becomes {} times slower.",
    r"stall disk (\S+)": "The disk of {} stalls: no fsync ends.",
    r"resume disk (\S+)": "The disk of {} goes on.",
    r"slow (\S+)>(\S+) (\S+)": "What {} sends to {} is delayed by {} s.",
    r"reset (\S+) all": "All connections of {} are reset.",
    r"reset (\S+) (\S+)": "The connections between {} and {} are reset.",
    r"silence (\S+) 0(?:\.0)?": f"A firewall forgets all connections of {{}}. {_UNHEARD} New connections work.",
    r"silence (\S+) (\S+)": f"A firewall forgets the connections of {{}} that were idle for {{}} s. {_UNHEARD}",
    r"heal all": "The network is healed.",
    r"heal (.*)": "These links work again: {}.",
    # What a scenario says.
    r"round (\d+)/(\d+): (\w+), (.*)": "Round {} of {} ({}) is over: {}.",
    r"round (\d+)(?:/| of )(\d+): (.*)": "Round {} of {} has the fault: {}.",
    r"(?:the )?operator: (.*)": "The operator acts: {}.",
    r"fault: (.*)": "The next fault is: {}.",
    r"(\w+ .*(?:for [\d.]+ s|as an outage))": "The next fault is: {}.",
    r"the trees are equal": "The Merkle trees of all replicas are equal.",
    r"(.*?)\.?": "Note: {}.",
}
"""For each pattern of a line of the trace, its sentence.  The first pattern that matches counts."""
REPAIRS = {
    r"resume (\S+)": "pause {}",
    r"clock rate (\S+) 1(?:\.0)?": "clock rate {} ",
    r"slow disk (\S+) 1(?:\.0)?": "slow disk {} ",
    r"resume disk (\S+)": "stall disk {}",
    r"heal all": "cut ",
}
"""For each repair, how the line of its fault begins.  Scenarios also repair what is not broken, and that is not told."""
LOGGED_WIDTH = 4 * WIDTH


class Line(NamedTuple):
    """One sentence, with its virtual time and the number of callbacks that had run."""

    time: float
    callbacks: int
    text: str


def tell(scenario: Scenario[object], seed: int, until: float) -> runner.SeedResult:
    """Run one seed, and print the shape that it drew and what happened in it."""
    world = World(seed, trace_lines=None)
    with logged_in(world) as logged:
        result = runner.run_world(world, scenario, until)
    drawn = {what: [value for value, met in values.items() if met] for what, values in world.met.items()}
    shape = "; ".join(f"{what}: {', '.join(values)}" for what, values in drawn.items() if values)
    print(fill(f"Seed {seed} has drawn {shape or 'no shape'}.", WIDTH, subsequent_indent="  "), end="\n\n")
    lines = sorted([*traced_in(world), *logged], key=lambda line: (line.time, line.callbacks))
    for text, alike in groupby(lines, key=lambda line: line.text):
        first, *repeats = alike
        text += f" ({len(repeats) + 1} times)" if repeats else ""
        indent = " " * (12 + len(text) - len(text.lstrip()))
        print(fill(text, WIDTH, initial_indent=f"{first.time:8.3f} s  ", subsequent_indent=indent))
    return result


def traced_in(world: World) -> Iterator[Line]:
    """Yield the sentences for the trace of a world.  Links that are cut at one moment share a sentence."""
    entries = worth_telling(line.split(" ", 2) for line in world.trace.lines)
    for (time, callbacks, are_cuts), group in groupby(entries, lambda each: (*each[:2], each[2].startswith("cut "))):
        events = [event for _, _, event in group]
        sentences = cuts_as_sentences(events) if are_cuts else map(sentence_for, events)
        for text in sentences:
            yield Line(float(time), int(callbacks), text)


def worth_telling(entries: Iterable[list[str]]) -> Iterator[list[str]]:
    """Yield the entries of a trace, except packets and the repairs of what was not broken."""
    unrepaired: set[str] = set()
    for entry in entries:
        event = entry[2]
        if not sentence_for(event):
            continue
        faults = [
            fault.format(*it.groups()) for repair, fault in REPAIRS.items() if (it := re.fullmatch(repair, event))
        ]
        repaired = {each for each in unrepaired if each.startswith(tuple(faults))}
        unrepaired = unrepaired - repaired if faults else unrepaired | {event}
        if repaired or not faults:
            yield entry


def sentence_for(event: str) -> str:
    """Return the sentence for one line of the trace, or "" if it is not told."""
    for pattern, sentence in SENTENCES.items():
        if found := re.fullmatch(pattern, event.strip(), re.DOTALL):
            return printable(sentence.format(*found.groups()))
    return ""


def cuts_as_sentences(events: list[str]) -> Iterator[str]:
    """Yield sentences for lines such as `cut n1>n2`.  Hosts that have lost the same peers are named together."""
    links = [tuple(event.replace(OUTSIDE, "the clients").removeprefix("cut ").split(">")) for event in events]
    lost: dict[tuple[str, bool], list[str]] = {}
    for source, target in dict.fromkeys(links):
        is_mutual = (target, source) in links
        if source != target and source not in lost.get((target, True), ()):
            lost.setdefault((source, is_mutual), []).append(target)
    for (targets, is_mutual), alike in groupby(lost, lambda key: (lost[key], key[1])):
        sides = ", ".join(source for source, _ in alike), ", ".join(targets)
        yield ("The network is partitioned: {} | {}." if is_mutual else "Nothing from {} reaches {}.").format(*sides)


@contextmanager
def logged_in(world: World) -> Iterator[list[Line]]:
    """Yield a list that gathers the events and warnings that the hosts of a world log during the block."""
    lines: list[Line] = []
    last_said: dict[str, str] = {}  # a host that tries again repeats itself, and is quoted only once

    class Gatherer(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if hasattr(record, "event") or record.levelno >= logging.WARNING:
                host = running_host()
                text = printable(shorten(record.getMessage(), LOGGED_WIDTH))
                if last_said.get(host) != text:
                    lines.append(Line(world.loop.now, world.loop.events, f"  {host} says: {text}"))
                last_said[host] = text

    root = logging.getLogger()
    level = root.level
    handlers = root.handlers
    root.handlers = [Gatherer()]
    root.setLevel(logging.INFO)
    try:
        yield lines
    finally:
        root.handlers = handlers
        root.setLevel(level)
