"""Rate-limited logging of frequent events, such as read repairs.  They are counted, so that a flood gives a few lines.

    kv-1 left hints of 1 write on kv-2, since it cannot reach kv-4 (carts/ann)                      at once
    kv-1 left hints of 870 more writes on kv-2, since it cannot reach kv-4 (such as carts/bob)      after a pause

The pauses grow while the events go on.  After a pause without any, the next event is logged at once again.
"""

import logging
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field

from .cluster.buckets import UNTYPED

logger = logging.getLogger("kvstore")

PAUSES_S = (3.0, 10.0, 30.0)
KEY_BYTES_SHOWN = 60


@dataclass(slots=True)
class Series:
    """Events of one kind that follow each other closely.  `count`, `key` and `names` are of those not logged yet."""

    kind: str
    source: tuple[str, int]  # the file and the line that noted the first event
    lines: int = 0  # how many lines were logged
    due: float = 0.0  # when the current pause ends
    count: int = 0
    key: bytes = b""
    names: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))


class Summaries:
    """The counted events of one node."""

    def __init__(self, node: str = "This node") -> None:
        self._node = node
        self._now = 0.0
        self._series: dict[str, Series] = {}

    def note(self, kind: str, sentence: str, key: bytes, count: int = 1, **names: Iterable[str]) -> None:
        """Count an event that concerns `key`.  Its line in the log names the caller as its source.

        sentence    has the fields {node}, {count}, {s} for the plural, and one for each list of nodes in `names`
        """
        series = self._series.get(sentence)
        if series is None:
            file, line, _, _ = logger.findCaller(stacklevel=2)
            series = Series(kind, (file, line))
            self._series[sentence] = series
        series.count += count
        series.key = key
        for role, nodes in names.items():
            series.names[role].update(nodes)
        if not series.lines:
            self._log(sentence, series)

    def tick(self, now: float) -> None:
        """Log what was counted during each pause that is over."""
        self._now = now
        for sentence, series in list(self._series.items()):
            if now < series.due:
                continue
            if series.count:
                self._log(sentence, series)
            else:
                del self._series[sentence]

    def _log(self, sentence: str, series: Series) -> None:
        """Log one line for the events of a series since its last line, and set when the next may follow."""
        text = self._text_of(sentence, series)
        if logger.isEnabledFor(logging.INFO):
            # `logger.info` would name this function as the source of the line.
            file, line = series.source
            record = logger.makeRecord(
                logger.name, logging.INFO, file, line, text, args=(), exc_info=None, extra={"event": series.kind}
            )
            logger.handle(record)

        pause_s = PAUSES_S[min(series.lines, len(PAUSES_S) - 1)]  # the last pause repeats
        series.due = self._now + pause_s
        series.lines += 1
        series.count = 0
        series.names.clear()

    def _text_of(self, sentence: str, series: Series) -> str:
        """Return `sentence` with its fields filled in, followed by the key of the last event."""
        names = {role: listed(nodes) for role, nodes in series.names.items()}
        count = f"{series.count:,}"
        if series.lines:
            count += " more"
        plural = ""
        example = key_text(series.key)
        if series.count != 1:
            plural = "s"
            example = f"such as {example}"
        text = sentence.format(node=self._node, count=count, s=plural, **names)
        return f"{text} ({example})"


def key_text(key: bytes) -> str:
    """Return the beginning of a key as in `carts/ann`.  Bytes that are not printable ASCII are escaped."""
    path = key.removeprefix(UNTYPED).replace(b"\0", b"/")
    literal = repr(path[:KEY_BYTES_SHOWN])
    return literal[2:-1]  # without the b and the quotes


def listed(names: Iterable[str]) -> str:
    """Return names for a sentence, as in "a, b and c"."""
    *others, last = sorted(names)
    return f"{', '.join(others)} and {last}" if others else last
