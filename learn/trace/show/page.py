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

import lab.up.page
from lab.plurals import count_of

from ... import sequence
from ..decode.reader import Field
from ..recording import Step
from ..story import Entry
from ..trace import Trace
from ..values import HIDDEN, describe
from .code import Code, major_calls
from .diagram import Diagram
from .sources import module_docstring

HERE = Path(__file__).parent
COLOURS = Path(lab.up.page.__file__).with_name("static") / "base.css"
CALLS_MAX = 12_000  # on one page
CALLS_MAX_FOR_BACKGROUND = 6_000  # a page that has so many calls gets no further code of folded rows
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
    "timer": "A timer of the node is due. At the end of this step, it may also send or write what other steps have queued.",
}


class ShownField(NamedTuple):
    depth: int
    name: str
    value: str
    hex: str


class Details(TypedDict):
    """What page.js shows for a selected row."""

    place: str
    doc: str
    protocol: str
    fields: list[ShownField]
    turns: list[int | None]  # positions in `Code.turns`; None if the page had no room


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
            self.details[row_id] = self._details_of(entry)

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
        if self.diagram.left_out:
            notes.append(f"{count_of(self.diagram.left_out, 'rows are')} left out. The diagram says where.")
        data = {
            "rows": self.details,
            "turns": self.code.turns,
            "sources": self.code.sources,
            "modules": {source["file"]: module_docstring(source["file"]) for source in self.code.sources},
        }
        return Template(_read(HERE / "page.html")).substitute(
            title=escape(self.trace.title),
            introduction=escape(self.trace.introduction),
            summary=self.summary(),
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

        def rank(row: tuple[str, Entry]) -> tuple[bool, bool]:
            _, entry = row
            return not entry.is_on_path, entry not in firsts

        return sorted(self.diagram.entries.items(), key=rank)

    def _details_of(self, entry: Entry) -> Details:
        """Return what a row shows.  For a message, that is the code of its receiver, or else that of its sender."""
        message = entry.message
        if message is None:
            doc = EXPLANATIONS.get(entry.effect.kind, "")
            turns = self._turns_of([entry.step], entry)
            return Details(place=entry.step.node, doc=doc, protocol="", fields=self._written(entry), turns=turns)
        decoded = message.decoded
        fields = [self._field(decoded.stream, field) for field in decoded.fields[:FIELDS_MAX]]
        if len(decoded.fields) > FIELDS_MAX:
            fields.append(
                ShownField(0, "…", f"{count_of(len(decoded.fields) - FIELDS_MAX, 'fields are')} left out", "")
            )
        connection = self._connection_numbers[message.connection]
        size = count_of(decoded.end - decoded.start, "bytes")
        return Details(
            place=f"{message.source} → {message.target} · {size} on connection {connection}",
            doc=inspect.cleandoc(decoded.doc).partition("\n\n")[0],
            protocol=decoded.protocol,
            fields=fields,
            turns=self._turns_of([chunk.step for chunk in message.received or message.sent], entry),
        )

    def _turns_of(self, steps: list[Step], entry: Entry) -> list[int | None]:
        """Return the numbers of the turns of these steps.  Add those that are new, while the page has room."""
        first_steps = list(dict.fromkeys(step.turn[0] for step in steps))
        calls_max = CALLS_MAX if entry.is_on_path else CALLS_MAX_FOR_BACKGROUND
        for step in first_steps:
            if step not in self._turn_numbers and self.code.call_count < calls_max:
                self._turn_numbers[step] = self.code.add(step.turn, entry.is_on_path)
        return list(dict.fromkeys(self._turn_numbers.get(step) for step in first_steps))

    def _field(self, stream: bytes, field: Field) -> ShownField:
        """Return a field with its value and its first bytes, both masked."""
        mask = self.trace.mask
        end = min(field.end, field.start + FIELD_BYTES_MAX)
        in_hex = mask.masked(stream, field.start, end).hex(" ")
        if end < field.end:
            in_hex += " …"
        return ShownField(field.depth, field.name, mask.text(describe(field.value, depth=5), VALUE_BYTES_MAX), in_hex)

    def _written(self, entry: Entry) -> list[ShownField]:
        """Return the first bytes of a write as the lines of a hex dump."""
        data = entry.effect.data
        if data and entry.time >= self.trace.hides_data_from:
            return [ShownField(0, "bytes", HIDDEN, "")]
        masked = self.trace.mask.masked(data, 0, WRITTEN_BYTES_MAX)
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
