"""Three Raft nodes, whose messages are drawn as they are sent.

             S1    S2    S3
     214 ms  │     ◆     │  S2 has heard from no leader for too long
     214 ms  │◀────●────▶│  RequestPreVote ...

The nodes are the real raft.node.Node.  Only their surroundings are simple: disks never wait, and the network takes a
few milliseconds or drops what crosses a cut.  Everything follows from the seed, so the output can be compared line by
line.  scenes.py has the scenes.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from heapq import heappop, heappush
from itertools import count, groupby
from random import Random
from textwrap import wrap
from typing import Any

import click

from raft.membership import Membership
from raft.messages import (
    AppendEntries,
    AppendReply,
    Entry,
    EntryKind,
    Message,
    PreVoteReply,
    RequestPreVote,
    RequestVote,
    SavedState,
    TimeoutNow,
    VoteReply,
)
from raft.node import Node
from raft.ready import Role, Settings

from ..picture import WIDTH, Cell, Lanes, Picture, Step, Table, Tone

LANE = 6  # columns from one server to the next
LEFT, RIGHT = 11, 3  # columns before the first lane, and between the last and the words
NAME = 15  # columns for the name of a message
TICK_MS = 20
DELAY_MS = (4, 12)
BARS = {Role.FOLLOWER: "│", Role.PRE_CANDIDATE: "╎", Role.CANDIDATE: "╎", Role.LEADER: "┃"}
COLORS = {Role.FOLLOWER: "blue", Role.PRE_CANDIDATE: "yellow", Role.CANDIDATE: "yellow", Role.LEADER: "green"}
TONES: dict[str, Tone] = {"blue": "blue", "yellow": "orange", "green": "green"}  # for each of COLORS, that of the SVG


def entries_as_words(entries: tuple[Entry, ...]) -> str:
    return ", ".join(f"{entry.index}:{content(entry)}" for entry in entries)


def content(entry: Entry) -> str:
    """Return the command of an entry, or a dot for a leader's empty first entry."""
    return entry.data.decode() if entry.kind is EntryKind.COMMAND else "·"


def append_as_words(message: AppendEntries) -> str:
    return f"append {entries_as_words(message.entries)} after entry {message.previous_index} of term {message.previous_term}"


def reply_as_words(message: AppendReply) -> str:
    if message.agreed:
        return f"I have everything up to entry {message.index}"
    if not message.hint_index:
        return f"no; I am in term {message.term}"
    return f"no: my entry {message.index} is not yours;\ntry entry {message.hint_index} of term {message.hint_term}"


WORDS: dict[type[Any], Callable[[Any], str]] = {
    RequestPreVote: lambda m: (
        f"would you vote for me in term {m.term}?\nMy last entry is {m.last_index}, of term {m.last_term}"
    ),
    PreVoteReply: lambda m: "I would" if m.granted else f"no; I am in term {m.term}",
    RequestVote: lambda m: f"vote for me in term {m.term}",
    VoteReply: lambda m: "you have my vote" if m.granted else f"no; I am in term {m.term}",
    AppendEntries: append_as_words,
    AppendReply: reply_as_words,
    TimeoutNow: lambda m: "you are up to date: start an election",
}
"""The text for each kind of message that is shown.  Heartbeats are left out, because they would hide the rest."""


@dataclass(frozen=True)
class Line:
    """One line of the lesson, or a picture and its text; `ms` is virtual time."""

    ms: int
    text: str
    picture: Picture | None = None


class Harness:
    """The nodes, the network between them, and the drawing.  `lines` grows as things happen."""

    def __init__(self, seed: int, servers: int = 3) -> None:
        self._random = Random(seed)
        ids = range(1, servers + 1)
        saved = SavedState.bootstrap(Membership.of(*ids))
        self.nodes = {id: Node(id, saved, Settings(), Random(self._random.getrandbits(64))) for id in ids}
        self.ms = 0
        self.lines: list[Line] = []
        self._steps: list[Step] = []
        self.cut_off: set[int] = set()
        self._roles = {id: Role.FOLLOWER for id in ids}
        self._committed = dict.fromkeys(ids, 0)
        self._told: set[tuple[int, int, bool, int]] = set()
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._numbers = count()
        for id in ids:
            self._after(self._random.randint(1, TICK_MS), partial(self._tick, id))

    # -- time and messages --------------------------------------------------------------------------------------

    def run(self, until: Callable[[], bool], limit_ms: int = 5000) -> None:
        """Run events until `until()` is true."""
        end = self.ms + limit_ms
        while not until():
            self.ms, _, happen = heappop(self._events)
            assert self.ms < end, "the lesson makes no progress"
            happen()

    def wait(self, ms: int) -> None:
        """Let `ms` milliseconds pass."""
        over: list[None] = []
        self._after(ms, lambda: over.append(None))
        self.run(lambda: bool(over), ms + 1)

    def _after(self, ms: int, happen: Callable[[], None]) -> None:
        heappush(self._events, (self.ms + ms, next(self._numbers), happen))

    def _tick(self, id: int) -> None:
        self._after(TICK_MS, partial(self._tick, id))
        self.nodes[id].tick()
        self._handle_ready(id)

    def propose(self, id: int, command: str) -> None:
        """Propose a client's command to server `id`."""
        self.nodes[id].propose(command.encode())
        self._draw({id: "◀"}, f"a client asks S{id} for {command}", fg="cyan")
        self._handle_ready(id)

    def hand_over(self, id: int, to: int) -> None:
        """Ask the leader `id` to transfer its leadership to server `to`."""
        self.nodes[id].transfer_leadership(to)
        self._draw({id: "◆"}, f"S{id} is asked to hand over to S{to}", fg="cyan")
        self._handle_ready(id)

    def _deliver(self, message: Message) -> None:
        if not self._is_cut(message):
            self.nodes[message.to].step(message)
            self._handle_ready(message.to)

    def _is_cut(self, message: Message) -> bool:
        return (message.sender in self.cut_off) != (message.to in self.cut_off)

    def _handle_ready(self, id: int) -> None:
        """Handle each Ready of a node: save (which takes no time here), send, apply."""
        node = self.nodes[id]
        while node.has_ready():
            ready = node.ready()
            self._show_role(id)
            self._send([*ready.messages_at_once, *ready.messages])
            node.advance(ready)
            self._show_commit(id)

    def _send(self, messages: list[Message]) -> None:
        shown = [message for message in messages if self._is_worth_showing(message)]
        for text, group in groupby(shown, key=lambda message: WORDS[type(message)](message)):
            self._draw_arrows(list(group), text)
        for message in messages:
            if not self._is_cut(message):
                self._after(self._random.randint(*DELAY_MS), partial(self._deliver, message))

    # -- drawing ------------------------------------------------------------------------------------------------

    def _is_worth_showing(self, message: Message) -> bool:
        """Return False for heartbeats, for appends that only move the commit index, and for repeated replies."""
        if isinstance(message, AppendReply):
            reply = (message.sender, message.term, message.agreed, message.index)
            told = reply in self._told
            self._told = self._told | {reply}
            return not told
        return type(message) in WORDS and (not isinstance(message, AppendEntries) or bool(message.entries))

    def tell(self, *paragraph: str) -> None:
        """Add narration between the events.  Each argument is wrapped to WIDTH columns."""
        if not self.lines or self.lines[-1].text:
            self.lines.append(Line(self.ms, ""))
        lines = [line for text in paragraph for line in wrap(text, WIDTH - 2) or [""]]
        self.lines += [Line(self.ms, click.style("  " + line, bold=True) if line else "") for line in lines]
        self.lines.append(Line(self.ms, ""))

    def _show_role(self, id: int) -> None:
        node = self.nodes[id]
        if node.role is self._roles[id]:
            return
        before = self._roles[id]
        self._roles[id] = node.role
        words = {
            Role.FOLLOWER: f"S{id} steps down, and follows in term {node.term}",
            Role.PRE_CANDIDATE: f"S{id} has heard from no leader for too long",
            Role.CANDIDATE: f"S{id} begins term {node.term}, and votes for itself",
            Role.LEADER: f"S{id} has the votes of a majority: it leads term {node.term}",
        }
        if not (node.role is Role.FOLLOWER and before is not Role.LEADER):
            self._draw({id: "◆"}, words[node.role], fg=COLORS[node.role])

    def _show_commit(self, id: int) -> None:
        node = self.nodes[id]
        before = self._committed[id]
        self._committed[id] = node.commit_index
        if node.commit_index > before and node.role is Role.LEADER:
            self._draw({id: "◆"}, f"a majority has entry {node.commit_index}: S{id} commits it", fg="green")

    def _draw_arrows(self, messages: list[Message], text: str) -> None:
        row = self._bars()
        source = messages[0].sender
        origin = self._column(source)
        lost = all(map(self._is_cut, messages))
        nearest = min(messages, key=lambda each: abs(each.to - source))
        drawn = [nearest] if lost else sorted(messages, key=lambda each: -abs(each.to - source))
        for message in drawn:
            target = self._column(message.to)
            step = 1 if target > origin else -1
            stop = target - step * LANE // 2 if self._is_cut(message) else target
            for column in range(origin + step, stop, step):
                if row[column] in BARS.values():
                    row[column] = "┼"
                elif row[column] == " ":
                    row[column] = "─"
            if stop == target:
                row[stop - step] = "▶" if step > 0 else "◀"
            else:
                row[stop] = "╳"
        row[origin] = "●"
        self._note_step(source, [message.to for message in messages], text.partition("\n")[0])

        # A long text continues on further lines, beside empty lanes.
        first, *rest = (line for part in text.splitlines() for line in wrap(part, WIDTH - len(row) - NAME))
        self._add(row, click.style(type(messages[0]).__name__.ljust(NAME), dim=True) + first)
        for line in rest:
            self._add(self._bars(), " " * NAME + line, timed=False)

    def _draw(self, marks: dict[int, str], text: str, **style: Any) -> None:
        row = self._bars()
        for id, mark in marks.items():
            row[self._column(id)] = mark
            self._note_step(id, [], text)
        self._add(row, click.style(text, **style))

    def _note_step(self, id: int, receivers: list[int], words: str) -> None:
        tones = [TONES[COLORS[role]] for role in self._roles.values()]
        self._steps.append(Step(self.ms, id - 1, [receiver - 1 for receiver in receivers], words, tones))

    def _bars(self) -> list[str]:
        row = [" "] * (self._column(len(self.nodes)) + RIGHT)
        for id, role in self._roles.items():
            row[self._column(id)] = BARS[role]
        return row

    @staticmethod
    def _column(id: int) -> int:
        return LEFT + (id - 1) * LANE

    def _add(self, row: list[str], words: str, timed: bool = True) -> None:
        colored = list(row)
        for id, role in self._roles.items():
            colored[self._column(id)] = click.style(row[self._column(id)], fg=COLORS[role])
        time = click.style(f"{self.ms:6} ms", dim=True) if timed else " " * 9
        self.lines.append(Line(self.ms, time + "".join(colored[9:]) + words))

    def heads(self) -> None:
        """Draw the names above the lanes."""
        names = "".join(f"S{id}".ljust(LANE) for id in self.nodes)
        self.lines.append(Line(self.ms, " " * LEFT + click.style(names.rstrip(), bold=True)))

    def lanes(self, title: str) -> None:
        """Add a picture of all messages and events so far."""
        legend: dict[Tone, str] = {"blue": "follower", "orange": "candidate", "green": "leader"}
        lanes = Lanes(title, [f"S{id}" for id in self.nodes], list(self._steps), legend)
        self.lines += [Line(self.ms, ""), Line(self.ms, str(lanes), lanes)]

    def logs(self, title: str = "The logs") -> None:
        """Draw all logs.  An entry is [term content] if its server knows it to be committed, or else (term content)."""
        indexes = range(1, max(node.last_index for node in self.nodes.values()) + 1)
        rows = [[Cell(f"S{id}"), *(cell_of(node, index) for index in indexes)] for id, node in self.nodes.items()]
        table = Table(title, ["index", *map(str, indexes)], rows)
        self.lines.append(Line(self.ms, str(table), table))


def cell_of(node: Node, index: int) -> Cell:
    """Return the cell for one entry of a server's log.  It is empty if the log is shorter."""
    if index > node.last_index:
        return Cell("")
    (entry,) = node.log.slice(index, index)
    text = f"{entry.term} {content(entry)}"
    return Cell(f"[{text}]", "green") if index <= node.commit_index else Cell(f"({text})", "orange")
