"""Draws the pictures of picture.py as SVG.  They have a white ground, so that they are readable on a dark page too."""

from collections.abc import Sequence
from html import escape
from math import ceil, cos, floor, log10, sin, tau

from .picture import Bars, Curves, Lanes, Picture, Rings, Strips, Table, Tone

COLOURS: dict[Tone, str] = {
    "blue": "#5b9bd5", "orange": "#f0a93c", "green": "#6cc08b", "purple": "#bf94d4",
    "sky": "#a5d8f0", "red": "#ee7b6e", "grey": "#d0d7de", "none": "#f6f8fa",
}  # fmt: skip
LETTER = 7.4  # the mean width of a letter in pixels, in a wide font
MARGIN = 16
TOP = 44
ROW = 26
BAR_LENGTH = 380
STRIP_LENGTH = 660
PLOT_WIDTH = 520
PLOT_HEIGHT = 200
RADIUS = 125


class Canvas:
    """Gathers shapes, and grows so that all of them fit."""

    def __init__(self, title: str) -> None:
        self.title = title
        self.width = 0.0
        self.height = 0.0
        self.shapes: list[str] = []
        self.text(MARGIN, 22, title, is_bold=True)

    def text(self, x: float, y: float, words: str, anchor: str = "start", is_bold: bool = False) -> None:
        """Write words whose middle is at the height `y`.  `anchor` says which end of them is at `x`."""
        weight = ' font-weight="bold"' if is_bold else ""
        self.shapes.append(f'<text x="{x:.0f}" y="{y + 4:.0f}" text-anchor="{anchor}"{weight}>{escape(words)}</text>')
        length = len(words) * LETTER * (1.1 if is_bold else 1)
        self._reach(x + length * {"start": 1, "middle": 0.5, "end": 0}[anchor], y + 8)

    def box(self, x: float, y: float, width: float, height: float, tone: Tone) -> None:
        """Fill a rectangle whose middle is at the height `y`."""
        size = f'width="{width:.1f}" height="{height:.0f}"'
        self.shapes.append(f'<rect x="{x:.1f}" y="{y - height / 2:.0f}" {size} rx="2" fill="{COLOURS[tone]}"/>')
        self._reach(x + width, y + height / 2)

    def line(self, points: Sequence[tuple[float, float]], tone: Tone, thickness: float) -> None:
        """Join the points by straight lines."""
        path = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
        self.shapes.append(
            f'<polyline points="{path}" fill="none" stroke="{COLOURS[tone]}" stroke-width="{thickness}"/>'
        )

    def axis(self, left: float, length: float, y: float, labels: Sequence[str]) -> None:
        """Spread labels evenly over a length."""
        for index, label in enumerate(labels):
            self.text(left + length * index / max(1, len(labels) - 1), y, label, "middle")

    def file(self) -> str:
        """Return the text of the SVG file."""
        size = f'width="{self.width + MARGIN:.0f}" height="{self.height + MARGIN:.0f}"'
        view = f'viewBox="0 0 {self.width + MARGIN:.0f} {self.height + MARGIN:.0f}"'
        head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} {view} font-family="sans-serif" font-size="13">'
        ground = f'<title>{escape(self.title)}</title><rect {size} rx="6" fill="white"/>'
        return "\n".join([head, ground, *self.shapes, "</svg>\n"])

    def _reach(self, x: float, y: float) -> None:
        self.width, self.height = max(self.width, x), max(self.height, y)


def as_svg(picture: Picture) -> str:
    """Return the text of a picture's SVG file."""
    canvas = Canvas(picture.title)
    match picture:
        case Bars():
            _bars(canvas, picture)
        case Strips():
            _strips(canvas, picture)
        case Table():
            _table(canvas, picture)
        case Curves():
            _curves(canvas, picture)
        case Rings():
            _rings(canvas, picture)
        case Lanes():
            _lanes(canvas, picture)
    return canvas.file()


def _bars(canvas: Canvas, bars: Bars) -> None:
    left = MARGIN + LETTER * max(map(len, bars.values)) + 10
    for index, (label, value) in enumerate(bars.values.items()):
        y = TOP + 8 + index * ROW
        length = max(1, bars.share(label) * BAR_LENGTH)
        canvas.text(left - 10, y, label, "end")
        canvas.box(left, y, length, ROW - 7, bars.tones.get(label, "blue"))
        canvas.text(left + length + 6, y, bars.number.format(value))


def _strips(canvas: Canvas, strips: Strips) -> None:
    left = MARGIN + LETTER * max(map(len, strips.rows)) + 10
    places = max(map(len, strips.rows.values()))
    step = min(ROW, STRIP_LENGTH / places)
    y = TOP + 8
    above = ""
    for label, letters in strips.rows.items():
        if strips.parent and above:
            top = (left + (above.index(strips.parent) + 0.5) * step, y - ROW / 2 - 2)
            first = len(letters) - len(letters.lstrip())
            y = y + ROW
            canvas.line([(left + first * step, y - 12), top, (left + len(letters) * step, y - 12)], "red", 1.5)
        above = letters
        canvas.text(left - 10, y, label, "end")
        for index, letter in enumerate(letters):
            if letter != " ":
                canvas.box(left + index * step, y, step - 1, ROW - 4, strips.legend.get(letter, ("none", ""))[0])
                canvas.text(left + (index + 0.5) * step - 0.5, y, letter, "middle")
        if label in strips.notes:
            canvas.text(left + places * step + 10, y, strips.notes[label])
        y += ROW
    if strips.axis:
        canvas.axis(left, places * step, y - 4, strips.axis)
        y += ROW - 6

    # The legend begins a new line where it would become wider than the longest possible row.
    x = left
    for letter, (tone, meaning) in strips.legend.items():
        if meaning:
            if x > left and x + LETTER * len(meaning) > left + STRIP_LENGTH:
                x = left
                y = y + ROW
            canvas.box(x, y + 6, 18, 18, tone)
            canvas.text(x + 9, y + 6, letter, "middle")
            canvas.text(x + 24, y + 6, meaning)
            x += 40 + LETTER * len(meaning)


def _table(canvas: Canvas, table: Table) -> None:
    x = float(MARGIN)
    rows = table.cells()
    numeric = table.numeric_columns()
    for index, name in enumerate(table.header):
        width = 20 + LETTER * max(1.1 * len(name), *(len(str(row[index])) for row in rows))
        at, anchor = (x + width - 10, "end") if index in numeric else (x + 8, "start")
        canvas.text(at, TOP + 8, name, anchor, is_bold=True)
        for number, row in enumerate(rows, 1):
            canvas.box(x, TOP + 8 + number * ROW, width - 2, ROW - 2, row[index].tone)
            canvas.text(at, TOP + 8 + number * ROW, str(row[index]), anchor)
        x += width


def _curves(canvas: Canvas, curves: Curves) -> None:
    # The scale has at most five steps, of 1, 2 or 5 times a power of ten.
    power = 10.0 ** floor(log10(curves.highest() / 5))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power * 5 >= curves.highest())
    steps = ceil(round(curves.highest() / step, 6))
    left = MARGIN + 10 + LETTER * len(curves.number.format(step * steps))
    bottom = TOP + 8 + PLOT_HEIGHT
    for index in range(steps + 1):
        y = bottom - PLOT_HEIGHT * index / steps
        canvas.line([(left, y), (left + PLOT_WIDTH, y)], "grey", 1)
        canvas.text(left - 8, y, curves.number.format(index * step), "end")
    canvas.axis(left, PLOT_WIDTH, bottom + 16, curves.axis)
    canvas.text(left + PLOT_WIDTH / 2, bottom + 36, curves.axis_name, "middle")

    for index, ((label, values), tone) in enumerate(zip(curves.curves.items(), COLOURS, strict=False)):
        across = PLOT_WIDTH / (len(values) - 1)
        up = PLOT_HEIGHT / (step * steps)
        canvas.line([(left + at * across, bottom - value * up) for at, value in enumerate(values)], tone, 3)
        canvas.box(left + PLOT_WIDTH + 20, TOP + 12 + index * ROW, 18, 5, tone)
        canvas.text(left + PLOT_WIDTH + 44, TOP + 12 + index * ROW, label)


def _rings(canvas: Canvas, rings: Rings) -> None:
    def spot(ring: int, place: float, radius: float) -> tuple[float, float]:
        x = MARGIN + 100 + RADIUS + ring * (2 * RADIUS + 170)
        y = TOP + 44 + RADIUS
        return x + radius * sin(place * tau), y - radius * cos(place * tau)

    for ring, (label, points) in enumerate(rings.points.items()):
        canvas.text(*spot(ring, 0, 10), label, "middle", is_bold=True)
        canvas.text(*spot(ring, 0, -12), "hashes grow clockwise", "middle")
        canvas.text(*spot(ring, 0, RADIUS - 20), "0", "middle")
        places = sorted(points)
        for start, end in zip([places[-1] - 1, *places], places, strict=False):
            steps = ceil((end - start) * 48)
            arc = [spot(ring, start + (end - start) * step / steps, RADIUS) for step in range(steps + 1)]
            canvas.line(arc, rings.tones[points[end]], 7)
        for place, node in points.items():
            x, y = spot(ring, place, RADIUS)
            canvas.box(x - 11, y, 22, 22, rings.tones[node])
            canvas.text(x, y, node, "middle", is_bold=True)
        for key, place in rings.keys.items():
            owner = rings.owners[label][key]
            canvas.line([spot(ring, place, RADIUS), spot(ring, place, RADIUS + 22)], rings.tones[owner], 2)
            canvas.text(*spot(ring, place, RADIUS + 30), f"{key} → {owner}", "start" if place < 0.5 else "end")


def _lanes(canvas: Canvas, lanes: Lanes) -> None:
    xs = [MARGIN + 80 + 90 * index for index in range(len(lanes.names))]
    for x, name in zip(xs, lanes.names, strict=True):
        canvas.text(x, TOP + 8, name, "middle", is_bold=True)
        canvas.box(x - 5, TOP + 8 + ROW, 10, ROW, next(iter(lanes.legend)))
    y = TOP + 8 + ROW * 1.5
    for step in lanes.steps:
        for x, tone in zip(xs, step.tones, strict=True):
            canvas.box(x - 5, y + ROW / 2, 10, ROW + 2, tone)
        canvas.text(xs[0] - 24, y, f"{step.ms} ms", "end")
        for to in step.to:
            side = 1 if to > step.at else -1
            tip = xs[to] - 7 * side
            canvas.line([(xs[step.at], y), (tip, y)], "purple", 2)
            canvas.line([(tip - 9 * side, y - 5), (tip, y), (tip - 9 * side, y + 5)], "purple", 2)
        canvas.text(xs[step.at], y, "●" if step.to else "◆", "middle")
        canvas.text(xs[-1] + 24, y, step.words, is_bold=not step.to)
        y += ROW
    for index, (tone, meaning) in enumerate(lanes.legend.items()):
        canvas.box(xs[0] + 120 * index - 5, y + ROW, 10, 18, tone)
        canvas.text(xs[0] + 120 * index + 12, y + ROW, meaning)
