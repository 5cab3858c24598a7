"""Draws a whole run at a glance.  Time runs to the right.  Each node has a lane, and so has each link that had a fault."""

from collections.abc import Iterator, Sequence
from itertools import groupby

from .cluster import Cluster
from .log import Entry
from .story import LOST_WRITE

WIDTH = 1000
LANE_HEIGHT = 28


def chart(cluster: Cluster, entries: Sequence[Entry], write: Entry | None) -> str:
    """Return a section of the page, with the chart as SVG."""

    def x(time_s: float) -> int:
        return round(WIDTH * time_s / entries[-1].time_s)

    lanes = lanes_of(cluster)
    bottom = LANE_HEIGHT * len(lanes)
    lefts = [x(faults.time_s) for faults in cluster.history]
    shapes: list[str] = []
    for index, (name, states) in enumerate(lanes.items()):
        shapes += lane(name, LANE_HEIGHT * index, list(zip(lefts, states, strict=True)))

    # The requests without a reply are drawn last, so that no others cover them.
    strokes = {(each.is_answered, x(each.time_s), each.nodes[0]) for each in entries if each.kind == "request"}
    for is_answered, left, node in sorted(strokes, reverse=True):
        look = "answered" if is_answered else "unanswered"
        shapes.append(f'<path class="{look}" d="M{left} {LANE_HEIGHT * node + 13}v12"/>')
    if write:
        left = x(write.time_s)
        shapes.append(f'<a class="lost" href="#{LOST_WRITE}"><path d="M{left} -4V{bottom}"/>')
        shapes.append(f'<circle cx="{left}" cy="{LANE_HEIGHT * write.nodes[0] + 19}" r="6"/>')
        shapes.append(f'<text x="{max(0, left - 80)}" y="-7">the lost write</text></a>')
    return f"""<h2>The run at a glance</h2>
<svg class="chart" viewBox="-60 -20 {WIDTH + 70} {bottom + 40}" role="group" aria-label="The faults and requests over time">
{"".join(shapes)}
<text y="{bottom + 14}">0 s</text><text x="{WIDTH}" y="{bottom + 14}" text-anchor="end">{entries[-1].time_s:.1f} s</text>
</svg>
<p>A stroke is a request, and an orange one got no reply.</p>"""


def lanes_of(cluster: Cluster) -> dict[str, list[str]]:
    """Return the name of each lane, and its state after each fault."""
    history = cluster.history
    lanes = {f"node {node}": [faults.states[node] for faults in history] for node in cluster.with_backends}
    for one, other in sorted({link for faults in history for link in faults.links}):
        lanes[f"link {one}-{other}"] = [faults.links.get((one, other), "healthy") for faults in history]
    return lanes


def lane(name: str, top: int, changes: Sequence[tuple[int, str]]) -> Iterator[str]:
    """Yield the shapes of one lane.  Each state is drawn from its place to the end, and the next one covers it."""
    yield f'<text x="-58" y="{top + 17}">{name}</text>'
    for state, same in groupby(changes, key=lambda change: change[1]):
        left, _ = next(same)
        word = state.split()[0]
        yield f'<rect class="{word}" x="{left}" y="{top}" width="{WIDTH - left}" height="25"/>'
        if state != "healthy":
            yield f'<text class="state" x="{left + 3}" y="{top + 10}">{word}</text>'
