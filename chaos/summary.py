"""The figures that end every chaos test.  A scenario gives the numbers, and this file gives them their names."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from chaos.losses import Anomaly, Losses


@dataclass(frozen=True)
class Summary:
    """What a reader is told about one run.  A figure that is None does not apply, and is left out.

    guaranteed   the headline: how many things had to survive, and the anomalies that violate the guarantee
    permitted    the anomalies that the guarantee allows, each with its reason
    no_reply     the requests whose clients cannot know whether they took effect
    refused      the requests that got an error
    outage_s     the longest time for which clients were not served; 0 if none was measured
    more         the figures that only this server has, by their labels
    """

    guaranteed: Losses
    permitted: Sequence[Anomaly] = ()
    no_reply: int | None = None
    refused: int | None = None
    outage_s: float | None = None
    more: Mapping[str, object] = field(default_factory=dict)

    def rows(self) -> dict[str, str]:
        """Return the figures below the headline, by their labels."""
        permitted = [
            f"{anomaly.number:,} {anomaly.word}, {anomaly.allowed}" for anomaly in self.permitted if anomaly.number
        ]
        figures = {
            "permitted": "; ".join(permitted) or None,
            "faults": self.guaranteed.faults,
            "longest outage": f"{self.outage_s:.1f} s" if self.outage_s else None,
            "without a reply": self.no_reply,
            "refused": self.refused,
            **self.more,
        }
        return {label: _as_text(value) for label, value in figures.items() if value is not None}


def _as_text(value: object) -> str:
    return f"{value:,}" if isinstance(value, int) else str(value)
