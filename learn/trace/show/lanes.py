"""Chooses the lanes of a diagram, and their order.

A lane is *idle* if no row of the path touches it, and no fault hits it.  It is left out, together with its routine rows.
"""

from collections.abc import Iterable

from ..connections import CLIENT, ELSEWHERE, Connection
from ..names import client_lanes
from ..story import Entry
from ..trace import Trace

NAME_BYTES_MAX = 40


class Lanes:
    """The lanes of a trace.  `shown` and `idle` have their names, from left to right."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace
        consumers = client_lanes(trace.story.messages)
        self._consumers = {each: trace.mask.text([lane], NAME_BYTES_MAX) for each, lane in consumers.items()}

        entries = trace.story.entries
        everyone = self._touched_by(entries) | {*trace.recording.nodes, *trace.recording.command_nodes}
        busy = self._touched_by(entry for entry in entries if entry.is_on_path) | self._hit_by_faults()
        in_order = self._in_order(everyone | busy)
        # If all are idle, the routine is the story.
        self.shown = [lane for lane in in_order if lane in busy] or in_order
        self.idle = [lane for lane in in_order if lane not in self.shown]

    def lane_of(self, owner: str, connection: Connection | None) -> str:
        """Return the lane of one end of a connection."""
        if owner != CLIENT or connection is None:
            return owner
        return connection.command_node or self._consumers.get(connection, CLIENT)

    def shows(self, entry: Entry) -> bool:
        """Return whether the diagram has all lanes that the row of an entry needs."""
        return self._needed_by(entry).isdisjoint(self.idle)

    def _needed_by(self, entry: Entry) -> set[str]:
        if entry.message:
            message = entry.message
            return {self.lane_of(owner, message.connection) for owner in (message.source, message.target)}
        return set() if entry.effect.kind == "fault" else {entry.step.node}

    def _touched_by(self, entries: Iterable[Entry]) -> set[str]:
        return {lane for entry in entries for lane in self._needed_by(entry)}

    def _hit_by_faults(self) -> set[str]:
        recording = self._trace.recording
        states = (state for _, state in recording.effects("state") if recording.began <= state.time <= recording.ended)
        return {state.text for state in states if state.data != b"healthy"}

    def _in_order(self, lanes: set[str]) -> list[str]:
        """Return the lanes in the order in which a request passes them."""
        called_servers = {
            message.target.partition("-")[0] for message in self._trace.story.messages if message.source == CLIENT
        }
        groups = [
            {CLIENT, *self._consumers.values()},
            {"lb"},
            self._trace.recording.command_nodes,
            {lane for lane in lanes if lane.partition("-")[0] in called_servers},
            lanes - {ELSEWHERE},
            lanes,
        ]
        return list(dict.fromkeys(lane for group in groups for lane in sorted(group & lanes)))
