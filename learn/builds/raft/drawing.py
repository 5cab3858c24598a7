"""Draws a failed run: the logs at its end, and a sequence diagram with each node's log after each step that changes it."""

import json
from collections.abc import Iterator
from pathlib import Path

from tooling.terminal import printable

from ... import sequence
from ...sequence import Arrow, Banner, Note, Row, Tone
from ..log import TEXT_MAX
from ..page import as_html
from .cluster import Cluster, Step
from .judge import NodeState
from .protocol import REPLY_TO, Entry, Message, Request, Write
from .shrinking import FailedRun
from .words import content_of, describe

STEPS_MAX = 300
CALM_STEPS_MAX = 80
PRINTED_LINES_MAX = 5
ENTRIES_MAX = 8  # of a log in the diagram
TERM_COLOURS = 6
CLIENTS = "clients"
LOGS = """<h2>The logs at the end</h2>
<p>A box is a saved entry, with its term and its command.  It is bold if the node has applied it, and dashed if it is in the
snapshot.  A node's role, term and vote are those that it must have by the rules.</p>
<div class="logs" tabindex="0"><table>{rows}</table></div>"""
STEPS = """<h2>Step by step</h2>
<p>An arrow is drawn when its message arrives, so lost messages are not here.
[1 1 2] are three entries, named by their terms.</p>
{diagram}"""
REPLAY = """<h2>In a debugger</h2>
<p>This repeats what node {node} did, without the checker:</p>
<p><code>{command}</code></p>"""


def style() -> str:
    return sequence.style() + Path(__file__).with_suffix(".css").read_text(encoding="utf-8")


def sections(failed: FailedRun, replay: str) -> list[str]:
    """Return the HTML of the page's sections.  `replay` is the command that repeats the failed node."""
    lanes = [CLIENTS, *map(lane_of, failed.cluster.all)]
    diagram = sequence.draw(lanes, rows(failed), "step")
    return [
        LOGS.format(rows="".join(table_of_logs(failed.cluster))),
        STEPS.format(diagram=diagram),
        REPLAY.format(node=failed.node, command=as_html(replay)),
    ]


def lane_of(node: int) -> str:
    return f"node {node}"


def command_of(cluster: Cluster, entry: Entry) -> str:
    if entry.request_id is None:
        return "no-op"
    request = cluster.history.requests.get(entry.request_id)
    return request.value if isinstance(request, Write) else "read"


def role_of(state: NodeState) -> str:
    role = f"{state.role} in term {state.term}"
    if state.role == "follower" and state.voted_for is not None:
        role += f", voted for {state.voted_for}"
    return role


def table_of_logs(cluster: Cluster) -> Iterator[str]:
    states = {step.node: step.state for step in cluster.steps}
    longest = max(len(state.log) for state in states.values())
    yield "<tr><td><td>" + "".join(f"<th>{index + 1}" for index in range(longest))
    for node, state in states.items():
        yield f"<tr><th>{lane_of(node)}<td>{role_of(state)}"
        for index, entry in enumerate(state.log, start=1):
            classes = f"entry term-{entry.term % TERM_COLOURS}"
            if index <= state.applied:
                classes += " applied"
            if index <= state.snapshot_index:
                classes += " compacted"
            yield f'<td class="{classes}">{entry.term} {as_html(command_of(cluster, entry))}'


def rows(failed: FailedRun) -> Iterator[Row]:
    """Yield the rows of the diagram.  A node's state is shown whenever it has changed."""
    cluster = failed.cluster
    start = max(failed.positions.start, failed.positions.stop - STEPS_MAX)
    stop = min(len(cluster.steps), failed.positions.stop + CALM_STEPS_MAX)
    if start > failed.positions.start:
        yield Banner("The earlier steps are in log.txt.", tone="quiet")
    shown: dict[int, Note] = {}
    for position in range(start, stop):
        step = cluster.steps[position]
        if failed.ending and position == failed.ending.first_step:
            yield Banner(
                f"From here on, no message between the nodes {list(failed.ending.nodes)} is lost.", tone="good"
            )
        is_last = position == len(cluster.steps) - 1 and not failed.ending
        yield event_row(failed, position, "bad" if is_last else "plain")
        state = state_row(cluster, step.state)
        if state != shown.get(step.node):
            shown[step.node] = state
            yield state
        yield from effect_rows(step, is_last)
    if stop < len(cluster.steps):
        yield Banner("The later steps are in log.txt.", tone="quiet")
    yield Banner(f"Node {failed.node}: {printable(failed.violation.problem[:TEXT_MAX])}", tone="bad")


def event_row(failed: FailedRun, position: int, tone: Tone) -> Row:
    step = failed.cluster.steps[position]
    event = step.event
    lane = lane_of(step.node)
    number = str(failed.number_of(position))
    if isinstance(event, Message):
        detail = content_of(event)
        if event.sent_at != position - 1:
            detail += f" (sent in step {failed.number_of(event.sent_at)})"
        is_reply = event.kind not in REPLY_TO
        return Arrow(lane_of(event.source), lane, event.kind, is_reply, detail=detail, time=number, tone=tone)
    if isinstance(event, Request):
        return Arrow(CLIENTS, lane, describe(event), time=number, tone=tone)
    return Note(lane, "crash and start" if event == "start" else event, time=number, tone=tone)


def state_row(cluster: Cluster, state: NodeState) -> Note:
    parts = [f"[{entry.term} {command_of(cluster, entry)}]" for entry in state.log[state.snapshot_index :]]
    if len(parts) > ENTRIES_MAX:
        parts = [f"[{len(parts) - ENTRIES_MAX} more]", *parts[-ENTRIES_MAX:]]
    if state.snapshot_index:
        parts.insert(0, f"[snapshot up to {state.snapshot_index}]")
    return Note(lane_of(state.id), " ".join(parts) or "empty log", detail=role_of(state), tone="warn")


def effect_rows(step: Step, is_last: bool) -> Iterator[Row]:
    """Yield what a node has printed, applied and replied.  The last step also shows its messages, which never arrive."""
    lane = lane_of(step.node)
    tone: Tone = "bad" if is_last else "good"
    for line in step.printed.decode(errors="replace").splitlines()[-PRINTED_LINES_MAX:]:
        yield Note(lane, "stderr", detail=printable(line[:TEXT_MAX]), tone="quiet")
    if step.answer.applied:
        yield Note(lane, f"applies index {', '.join(map(str, step.answer.applied))}", tone=tone)
    for reply in step.answer.replies:
        result = "error" if reply.is_error else f"result {json.dumps(reply.result)}"
        yield Arrow(lane, CLIENTS, f"{result}, id {reply.id}", is_reply=True, tone=tone)
    if is_last:
        for message in step.answer.send:
            yield Note(lane, f"sends {message.kind} to node {message.target}", detail=content_of(message), tone=tone)
