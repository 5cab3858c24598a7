"""Prepares the calls of each turn for the page, and decides which of them are minor.

The page hides a minor call until the reader asks for all, and its children move up.  A call is minor if it is plumbing,
ran a single line, ran only what an idle server runs, or repeats an earlier call.  A function that the book explains is
minor only if it repeats an earlier call with the same values.
"""

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypedDict

from ..book import EXPLAINED
from ..decisions import deciding_line
from ..masking import without_data
from ..record.records import Call
from ..recording import Step, walk
from ..trace import Trace
from ..values import Description
from .rounds import Values, has_second_round, listed, rounds_of
from .sources import Source, source_of

VALUE_BYTES_MAX = 40
PLUMBING = re.compile(
    r"^durable/|/network/|/(transport|links|frames)\.py"  # moving bytes
    r"|/(stats|metrics|clock|numbers|fast)\.py"  # counting and converting
    r"|/acl/|/access\.py"  # the permissions that every request is checked for
    r"|^minirabbit/.*/(ledger|segment|contents|housekeeping|stamps|backlog|log_time|disk_space)\.py"  # bookkeeping
)
AUTHENTICATION = re.compile(r"/security/|acl|authenticat|users|login|passw|scram|sasl", re.IGNORECASE)
"""Files and functions whose variables may hold a hash or a piece of a password."""

Line = tuple[str, int]


class ShownCall(NamedTuple):
    """One call, as page.js gets it."""

    number: int  # unique on the page
    source: int  # its position in `Code.sources`
    arguments: dict[str, str]
    outcome: str
    lines: list[int]
    values: dict[int, dict[str, str]]  # by line, except for those in `rounds`
    deciding_line: int | None
    is_minor: bool
    children: list[ShownCall | str]  # a text is the id of the row that it caused
    rounds: dict[int, list[tuple[str, dict[str, str]]]] | None  # for each line in a loop, its values by round


class Turn(TypedDict):
    node: str
    is_cut: bool
    calls: list[ShownCall | str]


class Code:
    """The turns of a page, and the sources of their functions.

    row_ids    the ids of the rows of each effect, by its step and its time
    """

    def __init__(self, trace: Trace, row_ids: Mapping[tuple[Step, float], Sequence[str]]) -> None:
        self.turns: list[Turn] = []
        self.sources: list[Source] = []
        self.shown: dict[int, ShownCall] = {}  # by the `id` of the recorded call, which its step keeps alive
        self._trace = trace
        self._row_ids = row_ids
        self._source_numbers: dict[tuple[str, int], int] = {}
        recording = trace.recording
        idle = (step for step in recording.steps if recording.armed <= step.time < recording.began)
        self._idle_lines = {line for step in idle for call in walk(step.calls) for line in _lines_of(call)}

        # These two belong to the turn that is being added.
        self._dull_lines: set[Line] = set()
        self._explained_calls: set[str] = set()

    def add(self, steps: list[Step], is_on_path: bool) -> int:
        """Add a turn, and return its number.  In the background, what an idle server runs is just what there is to see."""
        self._dull_lines = set(self._idle_lines) if is_on_path else set()
        self._explained_calls = set()
        calls = [shown for step in steps for shown in self._children(step, step.calls)]
        self.turns.append(Turn(node=steps[0].node, is_cut=any(step.is_cut for step in steps), calls=calls))
        return len(self.turns) - 1

    def _children(self, step: Step, children: list[Call | int]) -> list[ShownCall | str]:
        shown: list[ShownCall | str] = []
        for child in children:
            if isinstance(child, Call):
                shown.append(self._call(step, child))
            else:
                shown += self._row_ids.get((step, step.effects[child].time), ())
        return shown

    def _call(self, step: Step, call: Call) -> ShownCall:
        """Return a call with its values as masked text."""
        mask = self._trace.mask_at(step)
        hides_data = step.time >= self._trace.hides_data_from or AUTHENTICATION.search(f"{call.file} {call.name}")

        def text_of(value: Description) -> str:
            value = mask.without_bare_values(self._trace.names.in_value(value))
            return mask.text(without_data(value) if hides_data else value, VALUE_BYTES_MAX, quote='"')

        def texts_of(values: Mapping[str, Description]) -> dict[str, str]:
            return {name: text_of(value) for name, value in values.items()}

        # A loop that has run only once is shown like any other code.
        values_by_line: dict[int, Values] = dict(call.lines)
        shown_rounds = {}
        rounds = rounds_of(call)
        needs_rounds = has_second_round(rounds)
        for line, of_line in rounds.items():
            if needs_rounds:
                del values_by_line[line]
                shown_rounds[line] = [(name, texts_of(values)) for name, values in listed(of_line)]
            else:
                values_by_line[line] = next(iter(of_line.values()), {})

        children = self._children(step, call.children)
        self.shown[id(call)] = ShownCall(
            number=len(self.shown),
            source=self._source_number(call),
            arguments=texts_of(call.arguments),
            outcome=text_of(call.outcome),
            lines=list(call.lines),
            values={line: texts_of(values) for line, values in values_by_line.items() if values},
            deciding_line=deciding_line(call),
            is_minor=self._is_minor(call, children),
            children=children,
            rounds=shown_rounds or None,
        )
        return self.shown[id(call)]

    def _is_minor(self, call: Call, children: list[ShownCall | str]) -> bool:
        """Return whether a call is minor, and remember it so that its repetitions are."""
        lines = _lines_of(call)
        is_dull = len(lines) < 2 or lines <= self._dull_lines
        self._dull_lines |= lines
        if (call.file, call.name) in EXPLAINED:
            signature = repr((call.name, call.arguments, call.outcome, list(call.lines)))
            is_dull = signature in self._explained_calls
            self._explained_calls.add(signature)
        elif PLUMBING.search(call.file) or call.name.endswith("__"):
            return True
        return is_dull and not major_calls(children)

    def _source_number(self, call: Call) -> int:
        key = (call.file, call.first_line)
        if key not in self._source_numbers:
            self._source_numbers[key] = len(self.sources)
            self.sources.append(source_of(call.file, call.name, call.first_line))
        return self._source_numbers[key]


def major_calls(children: list[ShownCall | str]) -> list[ShownCall]:
    """Return all calls of a tree that are not minor."""
    found = []
    for child in children:
        if isinstance(child, ShownCall):
            if not child.is_minor:
                found.append(child)
            found += major_calls(child.children)
    return found


def cause_of(row_id: str, children: list[ShownCall | str], caller: ShownCall | None = None) -> ShownCall | None:
    """Return the innermost call that has caused a row and is not minor.  `caller` is such a call above `children`."""
    for child in children:
        if child == row_id:
            return caller
        if isinstance(child, ShownCall):
            cause = cause_of(row_id, child.children, caller if child.is_minor else child)
            if cause:
                return cause
    return None


def _lines_of(call: Call) -> set[Line]:
    return {(call.file, line) for line in call.lines}
