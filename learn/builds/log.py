"""What has happened in one run of a stage: the rules, the faults, the requests, and what the nodes have printed."""

from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, takewhile
from time import monotonic
from typing import Literal

from tooling.terminal import printable

Kind = Literal["rule", "fault", "request", "output", "traceback", "failure"]
ENTRIES_MAX = 20_000  # of each kind, for each node; so a node that floods its output displaces nothing else
TEXT_MAX = 1000


@dataclass(slots=True, eq=False)
class Entry:
    """One event.  Only a request has the last four fields."""

    time_s: float
    kind: Kind
    nodes: tuple[int, ...]
    text: str
    reply: str = "(still waiting)"
    reply_time_s: float | None = None
    is_answered: bool = False
    caller: int | None = None  # the node that has sent the request, if it was not a client

    @property
    def who(self) -> str:
        return f"node {'+'.join(map(str, self.nodes))}" if self.nodes else ""


class Log:
    """Keeps the latest entries in memory.  Times count from the start of the stage."""

    def __init__(self) -> None:
        self._began = monotonic()
        self._entries: dict[object, deque[Entry]] = defaultdict(lambda: deque(maxlen=ENTRIES_MAX))
        self._counts: Counter[object] = Counter()

    def now_s(self) -> float:
        return monotonic() - self._began

    def add(self, kind: Kind, nodes: Sequence[int], text: str) -> Entry:
        entry = Entry(self.now_s(), kind, tuple(nodes), text[:TEXT_MAX])
        self._entries[kind, entry.nodes].append(entry)
        self._counts[kind] += 1
        return entry

    def entries(self) -> list[Entry]:
        return sorted(chain(*self._entries.values()), key=lambda entry: entry.time_s)

    def left_out(self) -> int:
        return self._counts.total() - sum(map(len, self._entries.values()))

    def find_write(self, words: str) -> Entry | None:
        """Return the first request that has these words.  If it was retried before any read, return its last attempt."""
        found = [
            each for each in self.entries() if each.kind == "request" and words and words in each.text + each.reply
        ]
        return [*takewhile(lambda each: each.text == found[0].text, found)][-1] if found else None

    def as_text(self) -> str:
        """Return the log in time order.  A request and its reply are two lines with the same number."""
        lines: list[tuple[float, str, str, str]] = []
        number = 0
        for entry in self.entries():
            if entry.kind != "request":
                lines.append((entry.time_s, entry.who, entry.kind, entry.text))
                continue
            lines.append((entry.time_s, entry.who, f"request {(number := number + 1)}", entry.text))
            if entry.reply_time_s is not None:
                lines.append((entry.reply_time_s, entry.who, f"reply {number}", entry.reply))
        lines.sort(key=lambda line: line[0])
        left_out = self.left_out()
        head = f"The oldest {left_out:,} entries of the busiest nodes are left out.\n" if left_out else ""
        return head + "".join(
            f"{time_s:8.3f}  {who:8}  {kind:13} {printable(text)}\n" for time_s, who, kind, text in lines
        )
