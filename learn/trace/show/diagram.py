"""Turns the sections of a trace into the rows of a sequence diagram (learn/sequence.py)."""

import re
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import groupby
from pathlib import PurePath

from lab.events import BY_PORT, NODE_ID
from tooling.plurals import count_of

from ...sequence import Arrow, Banner, Group, Note, Row, Tone
from ..connections import CLIENT, Message
from ..recording import Step
from ..sections import Section
from ..story import DISK, Entry, involves_client
from ..trace import Trace
from ..values import encoded
from .lanes import Lanes

PATH_ROWS_MAX = 1500
BACKGROUND_ROWS_MAX = 1000
SECTIONS_MAX = 400
LABEL_BYTES_MAX = 40
LABEL_MAX = 110
EVENT_BYTES_MAX = 400
RANDOM_TAG = re.compile(r"(consumer_tag=(?:ctag\d+\.|amq\.ctag-)\S{4})\S+")  # four letters tell two of them apart
LATE_S = 0.4  # a message that is not read within this time counts as late, or as lost


class Diagram:
    """The lanes and rows of a trace.  `entries` has the entry of each row that can be selected, by the row's id."""

    def __init__(self, trace: Trace) -> None:
        self.trace = trace
        self.entries: dict[str, Entry] = {}
        self.left_out = 0
        self._waiting = _long_polls(trace.story.entries)
        lanes = Lanes(trace)
        self.lanes = lanes.shown
        self.idle_lanes = lanes.idle
        self.lane_of = lanes.lane_of

        in_lanes = (Section(each.kind, list(filter(lanes.shows, each.entries))) for each in trace.sections)
        all_sections = [section for section in in_lanes if section.entries]
        sections = all_sections[:SECTIONS_MAX]
        self._path_quota = _quota(
            [sum(each.is_on_path for each in section.entries) for section in sections], PATH_ROWS_MAX
        )
        folds = [run for section in sections for run in _runs(self._kept(section)) if not run[0].is_on_path]
        self._fold_quota = _quota([len(run) for run in folds], BACKGROUND_ROWS_MAX)
        self.rows = [self._section(section) for section in sections]
        self.rows += self._gap(sum(len(section.entries) for section in all_sections[SECTIONS_MAX:]))

    # Groups of rows

    def _section(self, section: Section) -> Row:
        """Return a section as one row, which is usually a group."""
        if section.kind == "fault":
            return self._fault(section.entries[0])
        if section.kind == "background":
            return self._fold(section.entries)
        kept = self._kept(section)
        rows: list[Row] = []
        for run in _runs(kept):
            rows += map(self._selectable, run) if run[0].is_on_path else [self._fold(run)]
        rows += self._gap(len(section.entries) - len(kept))
        title = self._title_of([entry for entry in section.entries if entry.is_on_path])
        if section.kind == "repeated":
            return Group("More of the same:", rows, detail=title)
        if section.kind == "start":
            return Group("Before the first request:", rows, detail=title)
        return Group(title, rows, is_open=True) if len(rows) > 1 else rows[0]

    def _kept(self, section: Section) -> list[Entry]:
        """Return as much of a section's beginning as the page has room for."""
        positions = [position for position, entry in enumerate(section.entries) if entry.is_on_path]
        if len(positions) > self._path_quota:
            return section.entries[: positions[self._path_quota]]
        return section.entries

    def _fold(self, entries: list[Entry]) -> Group:
        """Return a closed group of entries that are not on the path."""
        rows = [self._selectable(entry) for entry in entries[: self._fold_quota]]
        rows += self._gap(len(entries) - len(rows))
        of_clients = [entry for entry in entries if entry.message and involves_client(entry.message)]
        title = "routine:" if of_clients else "background:"
        return Group(title, rows, detail=self._tally(of_clients or entries), time=f"+{len(entries):,}", tone="quiet")

    def _gap(self, count: int) -> list[Row]:
        """Return the row that stands for so many rows which are left out, if there are any."""
        self.left_out += count
        return (
            [Banner(f"{count_of(count, 'rows are')} left out, to keep the page small", tone="quiet")] if count else []
        )

    def _title_of(self, entries: list[Entry]) -> str:
        """Name a section after its requests, or else after its first event, or else after all that it holds."""
        requests = [entry for entry in entries if entry.message and entry.message.source == CLIENT]
        events = [entry for entry in entries if entry.effect.kind == "event"]
        if len(requests) == 1:
            request = self.row_of(requests[0])
            return f"{request.text} {request.detail}"
        if events and not requests:
            return self.row_of(events[0]).text
        return self._tally(requests or entries)

    def _tally(self, entries: list[Entry]) -> str:
        """Return a text such as "3 × Fetch, Heartbeat".  If there are requests, only they are counted."""
        messages = [entry.message.decoded for entry in entries if entry.message]
        requests = [decoded for decoded in messages if not decoded.is_reply]
        titles = Counter(decoded.title for decoded in requests or messages)
        if not titles:
            titles.update(entry.effect.kind for entry in entries)
        texts = []
        for title, count in titles.most_common(6):
            text = self.trace.mask.text([title], LABEL_BYTES_MAX)
            texts.append(f"{count:,} × {text}" if count > 1 else text)
        return ", ".join(texts)

    # Single rows

    def _selectable(self, entry: Entry) -> Row:
        """Return the row of an entry with its id and its time."""
        row = replace(self.row_of(entry), id=f"row-{len(self.entries) + 1}", time=self._time_of(entry))
        self.entries[row.id] = entry
        return row if entry.is_on_path else replace(row, tone="quiet")

    def row_of(self, entry: Entry) -> Arrow | Note:
        """Return the arrow of a message, or the note of another effect."""
        if entry.message:
            return self._arrow(entry.message)
        node = entry.step.node
        effect = entry.effect
        if effect.kind in DISK:
            text = f"write {count_of(effect.numbers[0], 'bytes')}" if effect.kind == "write" else effect.kind
            return Note(node, text, detail=self._file_name(effect.text), tone="good")
        if effect.kind == "event":
            return Note(node, self._sentence(effect.text), tone="warn")
        if effect.kind == "refused":
            return Note(node, f"{effect.text} refuses the connection", tone="bad")
        if effect.kind == "closed":
            return Note(node, f"{self.lane_of(effect.text, entry.closed)} has closed a connection", tone="quiet")
        return self._start_of_turn(entry.step)

    def _start_of_turn(self, step: Step) -> Note:
        """Return the note of a turn that no message has caused.  A new one names the function that decides."""
        decisions = self.trace.story.decisions
        call = decisions.deciding_call(step.turn) if step in decisions.new_branches else None
        if call is None:
            return Note(step.node, "timer", tone="quiet")
        return Note(step.node, "timer" if step.trigger == "timer" else "runs", detail=call.name)

    def _arrow(self, message: Message) -> Arrow:
        """Return the arrow of a message.  Its label says if the message was lost, was late, or had to wait."""
        decoded = message.decoded
        title = self.trace.mask.text([decoded.title], LABEL_BYTES_MAX)
        mask = self.trace.mask_at(message.first_chunk.step)
        detail = mask.text(self.trace.names.with_actors(decoded.detail), LABEL_BYTES_MAX).strip()
        detail = RANDOM_TAG.sub(r"\1…", detail)
        if len(detail) > LABEL_MAX:
            detail = detail[:LABEL_MAX] + "…"
        read_at = message.received[0].effect.time if message.received else self.trace.recording.ended
        is_late = read_at - message.time > LATE_S and message.target in self.trace.recording.nodes
        is_lost = is_late and not message.received
        if is_lost:
            detail += " (never read)"
        elif is_late:
            detail += f" (read {read_at - message.time:.1f} s later)"
        elif message in self._waiting:
            detail += " (waits)"
        tone: Tone = "bad" if decoded.is_error else "plain"
        source = self.lane_of(message.source, message.connection)
        target = self.lane_of(message.target, message.connection)
        return Arrow(source, target, title, decoded.is_reply, is_lost, detail=detail.strip(), tone=tone)

    def _fault(self, entry: Entry) -> Banner:
        """Return the banner of a fault, with the first state that each node has after it."""
        recording = self.trace.recording
        states: dict[str, str] = {}
        for _, state in recording.effects("state"):
            if state.time > entry.time and state.text in self.lanes:
                states.setdefault(state.text, state.data.decode())
        tone: Tone = "good" if entry.effect.text.startswith(("Started", "Healed", "Resumed")) else "bad"
        return Banner(entry.effect.text, states, time=self._time_of(entry), tone=tone)

    def _time_of(self, entry: Entry) -> str:
        return f"{1000 * (entry.time - self.trace.recording.began):,.0f}"

    def _sentence(self, text: str) -> str:
        """Return a sentence of a log with the names of nodes in place of their ports, as `mini events` prints it."""
        text = self.trace.mask.text([encoded(text)], EVENT_BYTES_MAX)
        text = BY_PORT.sub(lambda found: self.trace.recording.node_at.get(int(found[1]), found[0]), text)
        return NODE_ID.sub(r"\1", text)

    def _file_name(self, path: str) -> str:
        """Return a short name for a file.  A segment is only a number, so it keeps its folder: `orders-0/0.log`."""
        file = PurePath(path)
        name = file.name
        if name[:1].isdigit():
            name = f"{file.parent.name}/{name}"
        return re.sub(r"\b0+(?=\d)", "", self.trace.mask.text([encoded(name)], LABEL_MAX))


def _runs(entries: list[Entry]) -> Iterator[list[Entry]]:
    """Yield the runs of entries that are on the path, and the runs between them."""
    for _, run in groupby(entries, key=lambda entry: entry.is_on_path):
        yield list(run)


def _quota(sizes: list[int], total_max: int) -> int:
    """Return how many rows each group of these sizes may keep, so that together they have at most `total_max`."""
    return bisect_right(range(1, total_max + 1), total_max, key=lambda quota: sum(min(size, quota) for size in sizes))


def _long_polls(entries: list[Entry]) -> set[Message]:
    """Return the Fetch requests that were not answered in the turn in which they were read."""
    fetches = {entry.message for entry in entries if entry.message and entry.message.decoded.title == "Fetch"}
    for entry in entries:
        request = entry.message.request if entry.message else None
        if request and any(chunk.step.turn is entry.step.turn for chunk in request.received):
            fetches.discard(request)
    return fetches
