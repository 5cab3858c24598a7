"""What goes into one run of a stage, and what comes out of a failed one.  All subjects share these."""

from collections.abc import Sequence
from dataclasses import dataclass

from .output import Output, Traceback


@dataclass(frozen=True)
class Options:
    """What the learner has typed."""

    command: Sequence[str]
    seed: int
    timeout_factor: float


@dataclass
class Evidence:
    """What a harness knows about a failure.  The report, run.html and log.txt are made from it."""

    rule: str  # the rule that is broken
    passed_rules: Sequence[str]
    details: dict[str, str]  # the lines of the report by their labels, such as `expected`
    outputs: Sequence[Output]  # what each node has printed
    node: int | None  # the node that has failed, if one is known
    log: str
    sections: Sequence[str]  # the HTML that follows the details on the page
    style: str = ""  # the CSS that the sections need besides page.css

    def tracebacks(self) -> list[Traceback]:
        """Return one traceback of each node that has any.  The likeliest cause comes first."""
        firsts = [min(output.tracebacks, key=Traceback.rank) for output in self.outputs if output.tracebacks]
        return sorted(firsts, key=Traceback.rank)
