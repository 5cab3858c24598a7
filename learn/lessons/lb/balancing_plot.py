"""The outcomes of balancing_harness.py as text and as SVG: a panel for each scene, with the shares over time."""

from collections.abc import Iterator, Sequence

from .balancing_harness import NAMES, RATE, SECONDS, Outcome

LEGEND = (
    f"The backends a to d get {RATE} requests a second for {SECONDS} s.  A bar is a backend's\n"
    "share of one second, and a full bar is half of all requests."
)
BARS = " ▁▂▃▄▅▆▇█"
COLOURS = dict(zip(NAMES, ("#0072b2", "#56b4e9", "#009e73", "#e69f00"), strict=True))
LEFT = 44
TOP = 44
HEIGHT = 80
STEP = 12
PANEL = 270


def as_text(outcomes: Sequence[Outcome]) -> str:
    """Return the panels side by side, within 80 columns."""
    rows = [("", [each.scene.title for each in outcomes])]
    for name in NAMES:
        bars = ["".join(BARS[min(8, round(share * 16))] for share in each.shares[name]) for each in outcomes]
        rows.append((name, bars))
    rows.append(("", [f"p99 {each.p99_ms:.0f} ms" for each in outcomes]))
    return "\n".join(f" {name:2}{''.join(cell.ljust(26) for cell in cells)}".rstrip() for name, cells in rows)


def as_svg(algorithm: str, outcomes: Sequence[Outcome]) -> str:
    """Return a picture in which the shares of the backends are stacked."""
    size = f'width="{LEFT + PANEL * len(outcomes)}" height="{TOP + HEIGHT + 24}"'
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="11">',
        f'<rect {size} fill="white"/>',
        f'<text x="{LEFT}" y="17" font-size="13" font-weight="bold">{algorithm}</text>',
        _text(LEFT - 4, TOP + 8, "100 %", "end"),
        _text(LEFT - 4, TOP + HEIGHT, "0", "end"),
    ]
    for index, outcome in enumerate(outcomes):
        lines += _panel(LEFT + index * PANEL, outcome)
    return "\n".join([*lines, "</svg>\n"])


def _panel(left: int, outcome: Outcome) -> Iterator[str]:
    right = left + SECONDS * STEP
    bottom = TOP + HEIGHT
    edge = [float(TOP)] * SECONDS
    for name in NAMES:  # each area reaches to the bottom, and the next one is painted over it
        steps = "".join(f"V{y:.0f}h{STEP}" for y in edge)
        yield f'<path d="M{left} {bottom}{steps}V{bottom}z" fill="{COLOURS[name]}"/>'
        yield _text(left + 3, round(edge[0] + outcome.shares[name][0] * HEIGHT / 2 + 4), name)
        edge = [y + share * HEIGHT for y, share in zip(edge, outcome.shares[name], strict=True)]
    yield _text(left, TOP - 6, outcome.scene.title)
    yield _text(right, TOP - 6, f"p99 {outcome.p99_ms:.0f} ms", "end")
    yield _text(left, bottom + 14, "0 s")
    yield _text(right, bottom + 14, f"{SECONDS} s", "end")


def _text(x: int, y: int, words: str, anchor: str = "start") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>'
