"""Tells a failed run as sequence diagrams: first only what concerns the failing key, and then everything.

The checker has made up every key, topic and value.  So the names in the failed request say what the failure is about,
and each request or printed line that has one of them belongs to its story.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from tooling.plurals import count_of
from tooling.terminal import printable

from ..sequence import Arrow, Banner, Group, Note, Row, Tone, draw
from .cluster import Cluster, Faults
from .failure import Failure
from .log import Entry
from .names import NAME

CLIENTS = "clients"
LOST_WRITE = "lost-write"  # the id of its row
NEAR = 8  # so many entries of a story are unfolded on each side of the lost write, and before the end
FOLDED_MAX = 100  # entries in one fold
LABEL_MAX = 300  # characters


class Story:
    """The log of a run up to its failure, and the two requests that matter most."""

    def __init__(self, cluster: Cluster, failure: Failure) -> None:
        self.cluster = cluster
        self.entries = cluster.log.entries()
        self.write = cluster.log.find_write(failure.write)
        sent = failure.details.get("sent", "").replace(", in pieces", "")
        requests = [each for each in self.entries if each.kind == "request" and sent == f"to {each.who}: {each.text}"]
        self.failed_request = requests[-1] if requests else None
        self.names = names_in(sent)

    def of_failure(self) -> str:
        """Return the section that has the story of the failing key, or else the last events."""
        if self.names:
            heading = f"The story of {' and '.join(self.names[:2])}"
            told = without_repeats([each for each in self.entries if self._belongs(each)], self._marked())
        else:
            heading = "The last events"
            told = [each for each in self.entries if each.kind in ("request", "output", "traceback")][-3 * NEAR :]
        if not told:
            return ""

        # Of the faults, the story has those that were active at its beginning, and all later ones.
        began_s = told[0].time_s
        rows: list[Row] = []
        if str(self.cluster.faults_at(began_s)):
            rows.append(banner("When this begins", self.cluster.faults_at(began_s)))
        faults = [each for each in self.entries if each.kind in ("fault", "failure") and each.time_s > began_s]
        entries = sorted(told + faults, key=lambda each: each.time_s)
        shown = self._unfolded(entries)
        for is_shown, group in groupby(entries, key=shown.__contains__):
            stretch = list(group)
            if is_shown:
                rows += self._rows(stretch, write_id=LOST_WRITE)
            else:
                rows.append(self._folded("More of this story", stretch))
        return f"<h2>{heading}</h2>{self._draw(rows)}"

    def of_whole_run(self) -> str:
        """Return the section that has a fold for each rule."""
        by_rule: list[tuple[str, list[Entry]]] = []
        for entry in self.entries:
            if entry.kind == "rule":
                by_rule.append((entry.text, []))
            else:
                by_rule[-1][1].append(entry)
        rows = [self._folded(rule, entries) for rule, entries in by_rule if entries]
        return f"<h2>Everything, rule by rule</h2>{self._draw(rows)}"

    # -- which entries

    def _marked(self) -> list[Entry]:
        return [entry for entry in (self.write, self.failed_request) if entry]

    def _belongs(self, entry: Entry) -> bool:
        if entry.kind == "request":
            return entry in self._marked() or any(name in entry.text for name in self.names)
        return entry.kind in ("output", "traceback") and any(mentions(entry.text, name) for name in self.names)

    def _unfolded(self, entries: list[Entry]) -> set[Entry]:
        """Return the entries near the lost write, the failed request and the end, and the last output and faults."""
        shown = set(entries[-NEAR:])
        for index, entry in enumerate(entries):
            if entry in self._marked():
                shown.update(entries[max(0, index - NEAR) : index + NEAR + 1])
        for kind in "output", "traceback", "fault":
            shown.update([entry for entry in entries if entry.kind == kind][-NEAR:])
        stretches = [list(group) for _, group in groupby(entries, key=shown.__contains__)]
        return shown.union(*(stretch for stretch in stretches if len(stretch) < NEAR))  # too short for a fold

    # -- their rows

    def _draw(self, rows: Sequence[Row]) -> str:
        return draw([CLIENTS, *(f"node {node}" for node in self.cluster.with_backends)], rows, "seconds")

    def _folded(self, text: str, entries: list[Entry]) -> Group:
        kept = entries[-FOLDED_MAX:]
        rows = self._rows(kept)
        if len(kept) < len(entries):
            rows.insert(0, banner("The earlier events are in log.txt", self.cluster.faults_at(kept[0].time_s)))
        return Group(text, rows, detail=count_of(len(entries), "events"), time=f"{entries[0].time_s:.3f}", tone="quiet")

    def _rows(self, entries: Sequence[Entry], write_id: str = "") -> list[Row]:
        """Return rows in time order.  A reply has a row of its own, and faults that come together share one."""
        timed: list[tuple[float, Row]] = []
        for faults in bursts([entry for entry in entries if entry.kind == "fault"]):
            text = ", ".join(entry.text for entry in faults)
            timed.append((faults[0].time_s, banner(text, self.cluster.faults_at(faults[-1].time_s))))
        for entry in entries:
            if entry.kind == "request":
                timed += self._arrows(entry, write_id)
            elif entry.kind == "failure":
                timed.append((entry.time_s, Banner(f"This rule is broken: {entry.text}", tone="bad")))
            elif entry.kind != "fault":
                tone: Tone = "bad" if entry.kind == "traceback" else "plain"
                note = Note(entry.who, label(entry.text), detail=f"printed by {entry.who}", tone=tone)
                timed.append((entry.time_s, note))
        timed.sort(key=lambda pair: pair[0])
        return [replace(row, time=f"{time_s:.3f}") for time_s, row in timed]

    def _arrows(self, entry: Entry, write_id: str) -> Iterator[tuple[float, Row]]:
        """Yield a request and its reply, each with its time."""
        caller = CLIENTS if entry.caller is None else f"node {entry.caller}"
        request = Arrow(caller, entry.who, label(entry.text))
        if entry is self.write:
            request = replace(request, detail="the lost write", tone="bad", id=write_id)
        elif entry is self.failed_request:
            request = replace(request, detail="the failed request", tone="bad")
        yield entry.time_s, request
        reply = Arrow(
            entry.who, caller, label(entry.reply), is_reply=True, is_lost=not entry.is_answered, tone=request.tone
        )
        yield entry.reply_time_s or entry.time_s, reply


def names_in(text: str) -> list[str]:
    """Return the names in a request.  A partition stands for its topic and its records."""
    found = list(NAME.finditer(text))
    partitions = [each for each in found if each["partition"]]
    return list(dict.fromkeys(each[0] for each in partitions or found))


def mentions(line: str, name: str) -> bool:
    """Return whether a printed line has a name.  For a partition, its topic will do, unless another index follows."""
    parts = NAME.fullmatch(name)
    if not parts or not parts["partition"]:
        return name in line
    indexes = re.findall(parts["name"] + r"(?:\W{1,3}(?:partition\W)?([012])\b)?", line)
    return "" in indexes or parts["partition"] in indexes


def without_repeats(entries: Sequence[Entry], kept: Sequence[Entry]) -> list[Entry]:
    """Leave out the checker's polling: a request that equals the one before it at that node, and has the same reply."""
    last: dict[str, tuple[str, str]] = {}
    result = []
    for entry in entries:
        if entry.kind != "request" or entry.caller is not None:
            result.append(entry)
        elif last.get(entry.who) != (entry.text, entry.reply) or entry in kept:
            last[entry.who] = (entry.text, entry.reply)
            result.append(entry)
    return result


def bursts(faults: Sequence[Entry]) -> list[list[Entry]]:
    """Group the faults that follow each other within a millisecond."""
    groups: list[list[Entry]] = []
    for fault in faults:
        if groups and fault.time_s - groups[-1][-1].time_s < 0.001:
            groups[-1].append(fault)
        else:
            groups.append([fault])
    return groups


def banner(text: str, faults: Faults) -> Banner:
    """Return a row that shows all faults that are active."""
    return Banner(
        text,
        states={f"node {node}": state for node, state in enumerate(faults.states)},
        cut_links=[(f"node {one}", f"node {other}") for (one, other), state in faults.links.items() if state == "cut"],
        detail=f"Faults now: {str(faults) or 'none'}",
        tone="warn",
    )


def label(text: str) -> str:
    """Return any text as a short, printable line."""
    return printable(text) if len(text) <= LABEL_MAX else printable(text[:LABEL_MAX]) + "..."
