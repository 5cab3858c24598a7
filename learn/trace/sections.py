"""Cuts a story into the sections of the diagram.  Chains that overlap in time share one section."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Literal

from .connections import CLIENT
from .decisions import Decisions, course_of
from .story import Entry, Story

SHOWN_ALIKE = 2  # further sections of the same shape are folded

Kind = Literal["path", "repeated", "background", "fault", "start"]


@dataclass
class Section:
    """Neighbouring entries.  A section of the path also has the background of its time."""

    kind: Kind
    entries: list[Entry]


def sections_of(story: Story) -> list[Section]:
    """Return all entries of a story in sections, in order of time."""
    sections: list[Section] = []
    seen: Counter[frozenset[object]] = Counter()
    follows_error = False  # a request that succeeds again is no repetition of those before the error
    asked_at = _time_of_first_request(story)
    for section in _split(story):
        if section.kind == "path" and section.entries[-1].time < asked_at and _is_of_a_command_node(section):
            section.kind = "start"
        elif section.kind == "fault":
            seen.clear()
        elif section.kind == "path":
            path = [entry for entry in section.entries if entry.is_on_path]
            shape = frozenset(_shape_of(entry, story.decisions) for entry in path) | _courses_of(path)
            has_error = any(entry.message.decoded.is_error for entry in path if entry.message)
            if any(entry.message for entry in path):
                if follows_error and not has_error:
                    shape |= {"after an error"}
                follows_error = has_error
            seen[shape] += 1
            is_new = any(turn in story.decisions.first_times for entry in path for turn in entry.turns)
            if seen[shape] > SHOWN_ALIKE and not is_new:
                section.kind = "repeated"
        last_kind = sections[-1].kind if sections else None
        if last_kind in ("repeated", "start") and section.kind in (last_kind, "background"):
            sections[-1].entries += section.entries
        else:
            sections.append(section)
    return sections


def _time_of_first_request(story: Story) -> float:
    """Return when the traced command first asks for something, or 0 if that cannot be seen.

    What it sends to a command node is not recorded.  So each request of a command node with a port may be its doing.
    """
    may_be_asked = {"", *story.recording.node_at.values()}
    requests = [
        entry for entry in story.entries if entry.is_on_path and entry.message and entry.message.source == CLIENT
    ]
    times = [each.time for each in requests if each.message and each.message.connection.command_node in may_be_asked]
    return min(times, default=0)


def _is_of_a_command_node(section: Section) -> bool:
    return any(entry.message and entry.message.connection.command_node for entry in section.entries)


def _split(story: Story) -> Iterator[Section]:
    """Yield the stretches in which some chain of the path is under way, those between them, and the faults."""
    position_of = {entry: position for position, entry in enumerate(story.entries)}
    reach: dict[int, int] = {}  # from the first entry of each chain to its last
    for path in filter(None, story.paths):
        positions = [position_of[entry] for entry in path]
        first = min(positions)
        reach[first] = max(reach.get(first, 0), *positions)

    stretch_of: dict[Entry, int] = {}  # a stretch is known by its first position; the background has none
    first = last = -1
    for position, entry in enumerate(story.entries):
        if position > last:
            first = position
        last = max(last, reach.get(position, -1))
        if entry.effect.kind == "fault":
            stretch_of[entry] = position
        elif position <= last:
            stretch_of[entry] = first

    for _, stretch in groupby(story.entries, key=stretch_of.get):
        entries = list(stretch)
        yield Section(_kind_of(entries), entries)


def _kind_of(entries: list[Entry]) -> Kind:
    if entries[0].effect.kind == "fault":
        return "fault"
    return "path" if any(entry.is_on_path for entry in entries) else "background"


def _shape_of(entry: Entry, decisions: Decisions) -> object:
    """Return what an entry has in common with its repetitions."""
    if entry.message:
        decoded = entry.message.decoded
        return entry.message.source, entry.message.target, decoded.title, decoded.is_error
    if entry.effect.kind == "event":
        return entry.step.node, entry.effect.text
    call = decisions.deciding_call(entry.step.turn) if entry.effect.kind == "decision" else None
    if call:
        return entry.step.node, call.name, tuple(call.outcome)
    return entry.step.node, entry.effect.kind


def _courses_of(entries: list[Entry]) -> set[object]:
    """Return the course that the clients' requests have taken.  Two requests of one name may run different code."""
    steps = {entry.step for entry in entries if entry.message and entry.message.source == CLIENT}
    return {course_of(step) for step in steps}
