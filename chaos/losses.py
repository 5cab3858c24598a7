"""What a chaos test has lost or duplicated, and the sentences with which its report begins.

A loss need not violate a guarantee: Redis loses writes in a failover, and says so.  summary.py tells the two apart.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from tooling.plurals import count_of


class Anomaly(NamedTuple):
    """One way in which a write or a request can end badly.

    word      what has happened, such as "lost" or "stored twice"
    number    to how many it has happened
    allowed   why that violates no guarantee, such as "as Redis allows"
    """

    word: str
    number: int
    allowed: str = ""


class Losses(NamedTuple):
    """How many `things`, such as "acknowledged writes", a run has examined, and what its faults have done to them."""

    faults: int
    examined: int
    things: str
    anomalies: Sequence[Anomaly] = ()

    def why_inconclusive(self) -> str:
        """Return a sentence if the run cannot have tested anything, and otherwise an empty text."""
        if not self.examined:
            return f"Nothing was examined: there were no {self.things}"
        return "" if self.faults else "Nothing was examined: the chaos test ended before its first fault"

    def sentences(self, is_broken: bool) -> list[tuple[Anomaly, str]]:
        """Return each anomaly with its sentence.

        A violated guarantee may end a run before everything is read back.  So then a count of 0 proves nothing and is left
        out, and no anomaly is called allowed.
        """
        said = []
        for anomaly in self.anomalies:
            figures = f"{anomaly.number:,} of {count_of(self.examined, self.things)}"
            if anomaly.number:
                allowed = f", {anomaly.allowed}" if anomaly.allowed and not is_broken else ""
                said.append((anomaly, f"{percent(anomaly.number, self.examined)} {anomaly.word}{allowed}: {figures}"))
            elif not is_broken:
                said.append((anomaly, f"None {anomaly.word}: {figures}"))
        return said


def headlines_of(losses: Losses, is_broken: bool) -> list[dict[str, Any]]:
    """Return the kind, the count and the sentence of each anomaly, or the reason why nothing was examined."""
    if not is_broken and losses.why_inconclusive():
        return [{"kind": "unexamined", "count": None, "text": losses.why_inconclusive()}]
    return [
        {"kind": anomaly.word, "count": anomaly.number, "text": text} for anomaly, text in losses.sentences(is_broken)
    ]


def percent(part: int, whole: int) -> str:
    """Return a share that is not zero, such as "61 %".  It is never rounded to none or to all."""
    if part * 100 < whole:
        return "Under 1 %"
    return "100 %" if part >= whole else f"{min(99, round(100 * part / whole))} %"
