"""Draws a failed run as one page of HTML, with a lane for each node.  The page has no script, and loads nothing."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from html import escape
from itertools import groupby
from pathlib import Path

from lab.plurals import count_of
from lab.terminal import printable

from .cluster import Cluster
from .failure import Failure
from .log import Entry
from .run import Evidence

FEW = 8  # so many entries of one kind and node are shown between two notable ones; more are folded
FOLDED_MAX = 200
CHART_WIDTH, LANE_HEIGHT = 1000, 28
EVENTS_SHOWN = 6
FRAME = """<p>{links}</p>
{chart}
<p>A stroke is a request, and an orange one got no reply.  Below, time runs downwards.</p>
<main style="--lanes: {lanes}"><header class="row"><time>seconds</time>{heads}</header>{rows}</main>
"""


def details(cluster: Cluster, failure: Failure) -> dict[str, str]:
    """Return the lost write, the last events, and what the check has said."""
    found = {}
    if write := cluster.log.find_write(failure.write):
        found["write"] = f"at {write.time_s:.2f} s to {write.who}: {write.text}"
    events = ["...", *cluster.events[-EVENTS_SHOWN:]] if len(cluster.events) > EVENTS_SHOWN else cluster.events
    return {label: text for label, text in (found | {"before": ", ".join(events)} | failure.details).items() if text}


def evidence_of(cluster: Cluster, failure: Failure) -> Evidence:
    """Gather what a failed run has left."""
    return Evidence(
        rule=cluster.rule,
        passed_rules=cluster.rules[1:],
        details=details(cluster, failure),
        outputs=[node.output for node in cluster.nodes],
        node=failure.node,
        log=cluster.log.as_text(),
        sections=[Lanes(cluster, failure).html()],
        style=Path(__file__).with_suffix(".css").read_text(encoding="utf-8"),
    )


class Lanes:
    def __init__(self, cluster: Cluster, failure: Failure) -> None:
        self.cluster, self.failure, self.entries = cluster, failure, cluster.log.entries()
        self.write = cluster.log.find_write(failure.write)
        self.end = next(entry for entry in self.entries if entry.kind == "failure")
        errors = (each for each in self.entries if each.kind == "traceback")
        sent = failure.details.get("sent", "")
        asked = (
            each for each in reversed(self.entries) if each.kind == "request" and f"{each.who}: {each.text}" in sent
        )
        self.marks = {
            "the lost write": self.write,
            "the traceback": next(errors, None),
            "the failed request": next(asked, None),
            "the end": self.end,
        }

    def html(self) -> str:
        links = [f'<a href="#{anchor(entry)}">{name}</a>' for name, entry in self.marks.items() if entry]
        return FRAME.format(
            links=f"Go to {', or '.join(links)}.",
            chart="".join(self.chart()),
            lanes=len(self.cluster.all),
            heads="".join(f"<div>node {node}</div>" for node in self.cluster.all),
            rows="\n".join(self.rows()),
        )

    def text(self, text: str) -> str:
        """Return any text as harmless HTML, in which the words of the lost write are marked."""
        pieces = text.split(self.failure.write) if self.failure.write else [text]
        escaped = (escape("\n".join(map(printable, piece.split("\n")))) for piece in pieces)
        return f"<mark>{escape(self.failure.write)}</mark>".join(escaped)

    # -- the whole run at a glance

    def chart(self) -> Iterator[str]:
        """Yield a picture in which time runs to the right."""

        def x(time_s: float) -> int:
            return round(CHART_WIDTH * time_s / self.entries[-1].time_s)

        bottom = LANE_HEIGHT * len(self.cluster.all)
        yield f'<svg viewBox="-60 -20 {CHART_WIDTH + 70} {bottom + 40}" role="img" aria-label="The run at a glance">'
        for node in self.cluster.all:
            # A lane shows the node's states, and over them its requests.
            top = LANE_HEIGHT * node
            yield f'<text x="-58" y="{top + 17}">node {node}</text>'
            for state, changes in groupby(self.cluster.states, key=lambda change: change[1][node]):
                left = x(next(changes)[0])  # each state is drawn to the end, and the next one covers it
                yield f'<rect class="{state}" x="{left}" y="{top}" width="{CHART_WIDTH - left}" height="25"/>'
                yield f'<text class="state" x="{left + 3}" y="{top + 10}">{state}</text>' * (state != "healthy")
            requests = (each for each in self.entries if each.kind == "request" and each.nodes == (node,))
            for is_unanswered, left in sorted({(not each.is_answered, x(each.time_s)) for each in requests}):
                yield f'<path class="{"unanswered" * is_unanswered}" d="M{left} {top + 13}v12"/>'
        if self.write:
            left, top = x(self.write.time_s), LANE_HEIGHT * self.write.nodes[0]
            yield f'<a class="lost" href="#{anchor(self.write)}"><path d="M{left} -4V{top + 19}"/>'
            yield f'<circle cx="{left}" cy="{top + 19}" r="6"/><text x="{left - 80}" y="-7">the lost write</text></a>'
        yield f'<text y="{bottom + 14}">0 s</text>'
        yield f'<text x="{CHART_WIDTH}" y="{bottom + 14}" text-anchor="end">{self.entries[-1].time_s:.1f} s</text></svg>'

    # -- the log, in lanes

    def notable(self) -> set[Entry]:
        """Return the entries that are never folded."""
        requests = [each for each in self.entries if each.kind == "request" and each.time_s < self.end.time_s]
        mentions = [each for each in self.entries if self.write and self.failure.write in each.text + each.reply]
        errors = [each for each in self.entries if each.kind == "traceback"]
        ours = [each for each in self.entries if each.kind in ("rule", "fault")]
        if write := self.write:  # what its node has printed next is often about it
            later = (each for each in self.entries[self.entries.index(write) :] if each.kind == "output")
            ours += [each for each in later if each.nodes == write.nodes][:2]
        return {*ours, *filter(None, self.marks.values()), *requests[-3:], *mentions[:3], *mentions[-3:], *errors[:50]}

    def rows(self) -> Iterator[str]:
        notable = self.notable()
        for is_notable, group in groupby(self.entries, key=notable.__contains__):
            stretch = list(group)
            counts = Counter((each.kind, each.nodes) for each in stretch)
            for is_shown, part in groupby(stretch, key=lambda each: is_notable or counts[each.kind, each.nodes] <= FEW):
                entries = list(part)
                yield from map(self.row, entries) if is_shown or len(entries) < 3 else self.folded(entries)

    def folded(self, entries: list[Entry]) -> Iterator[str]:
        counts = Counter("requests" if each.kind == "request" else "printed lines" for each in entries)
        yield f"<details><summary>{' and '.join(count_of(count, kind) for kind, count in counts.items())}</summary>"
        if len(entries) > FOLDED_MAX:
            yield f"<p>These are the last {FOLDED_MAX}.  The others are in log.txt.</p>"
        yield from map(self.row, entries[-FOLDED_MAX:])
        yield "</details>"

    def row(self, entry: Entry) -> str:
        """Return a row with the entry in the lane of its node.  An entry of the checker itself spans all lanes."""
        text, look = self.text(entry.text), str(entry.kind)
        if entry.kind == "request":
            delay = f" ({1000 * (entry.reply_time_s - entry.time_s):,.0f} ms)" if entry.reply_time_s else ""
            text += f"<br><span>→ {self.text(entry.reply)}{delay}</span>"
            look += " unanswered" * (not entry.is_answered)
            if names := [name for name, marked in self.marks.items() if marked is entry]:
                text, look = f"<b>{names[0].capitalize()}</b><br>{text}", "request lost"
        if entry.kind in ("rule", "fault", "failure"):
            cells = f'<div class="wide {look}">{"This rule is broken: " * (entry is self.end)}{text}</div>'
        else:
            _, states = self.cluster.states[
                bisect_right(self.cluster.states, entry.time_s, key=lambda each: each[0]) - 1
            ]
            box = f'<p class="{look}">{text}</p>'
            cells = "".join(
                f'<div class="{state}">{box * (node in entry.nodes)}</div>' for node, state in enumerate(states)
            )
        return f'<div class="row" id="{anchor(entry)}"><time>{entry.time_s:.3f}</time>{cells}</div>'


def anchor(entry: Entry) -> str:
    return f"at-{entry.time_s:.7f}"
