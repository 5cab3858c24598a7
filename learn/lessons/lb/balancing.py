"""`mini learn balancing`: where each algorithm sends the same requests, and how long they then take.

balancing_harness.py runs the experiment, and balancing_plot.py draws the three panels of one algorithm.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from textwrap import fill

from lb.balancing import ALGORITHMS

from ..picture import WIDTH, Bars, Curves, Part, Tone
from .balancing_harness import SCENES, SECONDS, Outcome, play
from .balancing_plot import LEGEND, as_svg, as_text

BLIND = ("round_robin", "weighted_round_robin", "ip_hash", "maglev", "random")
"""The algorithms that do not look at the load."""
COMPARED = ("round_robin", "least_connections", "least_response_time")
FIRST_SECOND = 7  # of their curves; c is back by then

OPENING = f"""\
{LEGEND}
Each algorithm meets three scenes, in which the backends are half busy:
  equal     all four are alike
  unequal   a is four times as strong as c or d, and b twice; the weights say so
  failing   c is dead from 3 to 7 s, and d is five times slower from 10 to 14 s
Time runs from left to right.  p99 is the time within which 99 % of the requests
were answered, so a lower one is better."""
CLOSING = """\
If the backends are alike, any algorithm will do.  Weights cover the differences
that you know in advance.  A dead backend is left out by all, because the pool
ejects it.  But only an algorithm that looks at the load avoids a slow backend.
The others keep sending it more than it can do, and a queue grows there."""


@cache
def outcomes_of(algorithm: str, seed: int) -> list[Outcome]:
    """Return what an algorithm does in each scene."""
    return [play(algorithm, scene, seed) for scene in SCENES]


def draw_panels(algorithms: Sequence[str], seed: int, folder: Path) -> None:
    """Write the panels of each algorithm into a file of its name.  If none is named, all are drawn."""
    for name in algorithms or ALGORITHMS:
        (folder / f"{name}.svg").write_text(as_svg(name, outcomes_of(name, seed)), encoding="utf-8")


def lesson(algorithms: Sequence[str] = (), seed: int = 1) -> Iterator[Part]:
    """Show the named algorithms, or all of them, and then compare them in the scene with the slow backend."""
    yield OPENING
    failing: dict[str, Outcome] = {}
    for name in algorithms or ALGORITHMS:
        *_, failing[name] = outcomes = outcomes_of(name, seed)
        yield fill(f"{name}: {ALGORITHMS[name].__doc__}", WIDTH) + "\n" + as_text(outcomes)

    shares = {name: failing[name].shares["d"][FIRST_SECOND:] for name in (algorithms or COMPARED)[: len(COMPARED)]}
    axis = [str(second) for second in range(FIRST_SECOND, SECONDS, 3)]
    yield Curves("The share of d, which is slow from 10 to 14 s", shares, "second", axis, "{:.0%}")
    p99 = {name: failing[name].p99_ms for name in sorted(failing, key=lambda name: failing[name].p99_ms)}
    tones: dict[str, Tone] = {name: "red" if name in BLIND else "green" for name in p99}
    yield Bars("The p99 in the scene with the slow backend", p99, "{:,.0f} ms", tones=tones)
    yield CLOSING
