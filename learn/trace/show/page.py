"""Writes a trace as one page of HTML, which loads nothing.

The diagram is plain HTML.  What belongs to each row is JSON, which page.js draws when the row is selected.
"""

import base64
import hashlib
import inspect
import json
from collections import defaultdict
from html import escape
from pathlib import Path
from string import Template
from typing import NamedTuple, TypedDict

import lab.dashboard
from tooling.plurals import count_of

from ... import sequence
from ..connections import CLIENT
from ..decode.reader import Field
from ..masking import Mask
from ..recording import Step
from ..story import DISK, Entry
from ..trace import Trace
from ..values import HIDDEN, describe
from .code import Code, ShownCall, cause_of, major_calls
from .diagram import Diagram
from .sources import module_docstring
from .text import open_rows

HERE = Path(__file__).parent
COLOURS = Path(lab.dashboard.__file__).with_name("static") / "base.css"
CALLS_MAX = 12_000  # on one page
CALLS_MAX_FOR_BACKGROUND = 6_000  # a page that has so many calls gets no further code of folded rows
HUGE_TURN_BYTES = 100_000  # of recorded calls; a few such turns would leave no room for all others
FIELDS_MAX = 120  # of one message
FIELD_BYTES_MAX = 64
VALUE_BYTES_MAX = 120
WRITTEN_BYTES_MAX = 256
WRITTEN_BYTES_PER_LINE = 16

EXPLANATIONS = {
    "write": "These bytes are now in the kernel's page cache. They survive a crash of the process, but not a power failure.",
    "fsync starts": "A thread asks the kernel to put all earlier writes of this file on the disk. The node goes on working.",
    "fsync done": "All that was written to this file before the fsync started is now on the disk.",
    "fsync folder": "The names in this folder are now on the disk.",
    "event": "The node has written this into its log. `mini events` shows such lines.",
    "decision": "This step has read no message, but a function of the book has decided something in it.",
    "timer": "A timer of the node is due. At the end of this step, it may also send or write what other steps have queued.",
}


class ShownField(NamedTuple):
    depth: int
    name: str
    value: str
    hex: str


class Details(TypedDict):
    """What page.js shows for a selected row."""

    location: str
    doc: str
    protocol: str
    fields: list[ShownField]
    turns: list[int | None]  # positions in `Code.turns`; None if the page had no room
    deciding: int | None  # the number of the call at which the row opens
    is_request: bool  # whether a client has sent it, and it is no routine


class Page:
    """A diagram, and the fields and the code of its rows."""

    def __init__(self, trace: Trace) -> None:
        self.trace = trace
        self.diagram = Diagram(trace)
        self.code = Code(trace, self._row_ids())
        self.details: dict[str, Details] = {}
        self._turn_numbers: dict[Step, int] = {}
        self._connection_numbers = {each: number for number, each in enumerate(trace.story.connections, 1)}
        for row_id, entry in self._by_importance():
            self.details[row_id] = self._details_of(row_id, entry)

    def deciding_function(self, row_id: str) -> str:
        """Return the name of the function at which a row opens, or "" if it has no code."""
        call = self._deciding_call(row_id, self.diagram.entries[row_id])
        return self.code.sources[call.source]["name"] if call else ""

    def first_row(self) -> str:
        """Return the id of the first open row that opens at the trace's subject, or "" if there is none."""
        if not self.trace.subject:
            return ""
        row_ids = (row.id for row in open_rows(self.diagram.rows) if row.id)
        return next((row_id for row_id in row_ids if self.deciding_function(row_id) == self.trace.subject), "")

    def summary(self) -> str:
        """Count the messages on the path, and the distinct functions and lines that the page shows for it."""
        messages = sum(1 for entry in self.trace.story.entries if entry.message and entry.is_on_path)
        on_path = [self.details[row_id] for row_id, entry in self.diagram.entries.items() if entry.is_on_path]
        turns = {number for details in on_path for number in details["turns"] if number is not None}
        calls = [call for number in turns for call in major_calls(self.code.turns[number]["calls"])]
        functions = len({call.source for call in calls})
        lines = len({(call.source, line) for call in calls for line in call.lines})
        return f"{count_of(messages, 'messages')}, {count_of(functions, 'functions')}, {count_of(lines, 'lines')}"

    def html(self) -> str:
        """Return the whole page.  Its policy lets the browser run our script, and no other."""
        script = _read(HERE / "page.js")
        notes = list(self.trace.notes())
        if self.diagram.idle_lanes:
            notes.append(f"Idle, and so left out with their routine rows: {', '.join(self.diagram.idle_lanes)}.")
        if self.diagram.left_out:
            notes.append(f"{count_of(self.diagram.left_out, 'rows are')} left out. The diagram says where.")
        data = {
            "rows": self.details,
            "first_row": self.first_row(),
            "turns": self.code.turns,
            "sources": self.code.sources,
            "modules": {source["file"]: module_docstring(source["file"]) for source in self.code.sources},
        }
        return Template(_read(HERE / "page.html")).substitute(
            title=escape(self.trace.title),
            introduction=escape(self.trace.introduction),
            summary=self.summary(),
            lane_count=len(self.diagram.lanes),
            warnings=escape(" ".join(self.trace.warnings())),
            notes="".join(f"<li>{escape(note)}</li>" for note in notes),
            diagram=sequence.draw(self.diagram.lanes, self.diagram.rows, "ms"),
            style=_read(COLOURS) + sequence.style() + _read(HERE / "page.css"),
            data=json.dumps(data, separators=(",", ":")).replace("<", "\\u003c"),
            script=script,
            script_hash=base64.b64encode(hashlib.sha256(script.encode()).digest()).decode(),
        )

    def _row_ids(self) -> dict[tuple[Step, float], list[str]]:
        """Return the rows that each effect has caused, by its step and its time."""
        row_ids = defaultdict(list)
        for row_id, entry in self.diagram.entries.items():
            if entry.effect.kind not in ("receive", "closed"):
                row_ids[entry.step, entry.time].append(row_id)
        return row_ids

    def _by_importance(self) -> list[tuple[str, Entry]]:
        """Return the rows in the order in which they get room for code: the path first, and new kinds before repeats."""
        first_of_kind: dict[object, Entry] = {}
        for entry in self.diagram.entries.values():
            kind = entry.message.decoded.title if entry.message else entry.effect.kind
            first_of_kind.setdefault((kind, entry.is_on_path), entry)
        firsts = set(first_of_kind.values())

        def rank(row: tuple[str, Entry]) -> tuple[bool, bool, bool]:
            _, entry = row
            is_new = entry in firsts or not self.trace.story.decisions.first_times.isdisjoint(entry.turns)
            size = sum(len(step.packed_calls) for first in entry.turns for step in first.turn)
            return not entry.is_on_path, size > HUGE_TURN_BYTES, not is_new

        return sorted(self.diagram.entries.items(), key=rank)

    def _details_of(self, row_id: str, entry: Entry) -> Details:
        """Return what a row shows."""
        turns = self._turns_of(entry)
        call = self._deciding_call(row_id, entry)
        deciding = call.number if call else None
        message = entry.message
        if message is None:
            return Details(
                location=entry.step.node,
                doc=EXPLANATIONS.get(entry.effect.kind, ""),
                protocol="",
                fields=self._written(entry),
                turns=turns,
                deciding=deciding,
                is_request=False,
            )
        decoded = message.decoded
        mask = self.trace.mask_at(entry.step)
        fields = [self._field(mask, decoded.stream, field) for field in decoded.fields[:FIELDS_MAX]]
        if len(decoded.fields) > FIELDS_MAX:
            fields.append(
                ShownField(0, "…", f"{count_of(len(decoded.fields) - FIELDS_MAX, 'fields are')} left out", "")
            )
        connection = self._connection_numbers[message.connection]
        size = count_of(decoded.end - decoded.start, "bytes")
        source = self.diagram.lane_of(message.source, message.connection)
        target = self.diagram.lane_of(message.target, message.connection)
        return Details(
            location=f"{source} → {target} · {size} on connection {connection}",
            doc=inspect.cleandoc(decoded.doc).partition("\n\n")[0],
            protocol=decoded.protocol,
            fields=fields,
            turns=turns,
            deciding=deciding,
            is_request=message.source == CLIENT and not decoded.is_routine,
        )

    def _turns_of(self, entry: Entry) -> list[int | None]:
        """Return the numbers of a row's turns.  Add those that are new, while the page has room."""
        calls_max = CALLS_MAX if entry.is_on_path else CALLS_MAX_FOR_BACKGROUND
        for step in entry.turns:
            if step not in self._turn_numbers and len(self.code.shown) < calls_max:
                self._turn_numbers[step] = self.code.add(step.turn, entry.is_on_path)
        return list(dict.fromkeys(self._turn_numbers.get(step) for step in entry.turns))

    def _deciding_call(self, row_id: str, entry: Entry) -> ShownCall | None:
        """Return the call at which a row opens: the one that decides, or else the row's cause, or else the longest call."""
        step = entry.turns[-1]  # a message is handled when its last byte is read
        if step not in self._turn_numbers:
            return None
        calls = self.code.turns[self._turn_numbers[step]]["calls"]
        cause = cause_of(row_id, calls)
        if cause and entry.effect.kind in DISK:
            return cause
        request = (entry.message.request or entry.message).decoded if entry.message else None
        deciding = self.trace.story.decisions.deciding_call(step.turn, request)
        if deciding:
            return self.code.shown[id(deciding)]
        return cause or max(major_calls(calls), key=lambda call: len(call.lines), default=None)

    def _field(self, mask: Mask, stream: bytes, field: Field) -> ShownField:
        """Return a field with its value and its first bytes, both masked."""
        end = min(field.end, field.start + FIELD_BYTES_MAX)
        in_hex = mask.masked(stream, field.start, end).hex(" ")
        if end < field.end:
            in_hex += " …"
        value = self.trace.names.with_actors(describe(field.value, depth=5))
        return ShownField(field.depth, field.name, mask.text(value, VALUE_BYTES_MAX), in_hex)

    def _written(self, entry: Entry) -> list[ShownField]:
        """Return the first bytes of a write as the lines of a hex dump."""
        data = entry.effect.data
        if data and entry.time >= self.trace.hides_data_from:
            return [ShownField(0, "bytes", HIDDEN, "")]
        masked = self.trace.mask_at(entry.step).masked(data, 0, WRITTEN_BYTES_MAX)
        lines = []
        for start in range(0, len(masked), WRITTEN_BYTES_PER_LINE):
            line = masked[start : start + WRITTEN_BYTES_PER_LINE]
            letters = "".join(chr(byte) if 32 <= byte < 127 else "·" for byte in line)
            lines.append(ShownField(0, f"from byte {start}", letters, line.hex(" ")))
        if len(data) > WRITTEN_BYTES_MAX:
            lines.append(ShownField(0, "…", "the rest is left out", ""))
        return lines


def _read(file: Path) -> str:
    return file.read_text(encoding="utf-8")
