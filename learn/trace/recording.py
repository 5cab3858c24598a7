"""Reads the files of a recording into steps."""

import io
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import msgpack

from .record.folder import ARMED, BEGAN, ENDED, FULL, sessions_in
from .record.records import SUPERVISOR, Call, Effect, StepRecord, Trigger


@dataclass(eq=False, repr=False)
class Step:
    """One callback of a node's event loop."""

    node: str
    trigger: Trigger
    time: float
    scheduler: Step | None
    effects: list[Effect]
    packed_calls: bytes
    is_cut: bool
    turn: list[Step] = field(default_factory=list)
    """All that the node did in one go: the step of a socket, a timer or a thread, and the callbacks that followed from it."""

    # connections.py fills these in.
    senders: list[Step] = field(default_factory=list)  # the steps that sent the bytes which this one received
    reads_from_client: bool = False

    @cached_property
    def calls(self) -> list[Call | int]:
        """The tree of the calls.  A number is a position in `effects`."""
        return _as_calls(self._unpacked())

    def skim(self, is_wanted: Callable[[str, str], object]) -> Iterator[Call]:
        """Yield the calls whose file and function are wanted, in any order and without their children and paths.

        Unlike `calls`, this keeps nothing.  The trees of a whole recording would fill the memory.
        """
        waiting = self._unpacked()
        while waiting:
            child = waiting.pop()
            if not isinstance(child, int):
                file, name, first_line, arguments, lines, outcome, children, _path = child
                waiting += children
                if is_wanted(file, name):
                    yield Call(file, name, first_line, arguments, lines, outcome, [])

    def _unpacked(self) -> list[Any]:
        return msgpack.unpackb(self.packed_calls, strict_map_key=False) if self.packed_calls else []


class Recording:
    """The steps of all processes, in order of time.  `files` is what `Folder.end` returns."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self.steps: list[Step] = []
        for name, content in files.items():
            if name.endswith(".steps"):
                node, _pid, _suffix = name.rsplit(".", 2)
                self.steps += _read_steps(node, content)
        self.steps.sort(key=lambda step: step.time)
        self.ended = float(files.get(ENDED) or self.steps[-1].time)
        self.armed = float(files.get(ARMED) or self.ended)
        self.began = float(files.get(BEGAN) or self.ended)
        self.is_full = FULL in files
        self.node_at = {port: effect.text for _, effect in self.effects("ports") for port in effect.numbers if port}
        self.nodes = sorted({step.node for step in self.steps} - {SUPERVISOR})
        self.command_nodes = set(sessions_in(files).values())  # the user's own programs, which have no steps

    def effects(self, *kinds: str) -> Iterator[tuple[Step, Effect]]:
        """Yield the effects of these kinds, each with its step."""
        for step in self.steps:
            for effect in step.effects:
                if effect.kind in kinds:
                    yield step, effect


def walk(children: Iterable[Call | int]) -> Iterator[Call]:
    """Yield all calls of a tree."""
    for child in children:
        if isinstance(child, Call):
            yield child
            yield from walk(child.children)


def _read_steps(node: str, content: bytes) -> Iterable[Step]:
    """Return the steps of one process.  A record that a kill has cut short is left out."""
    steps: dict[int, Step] = {}
    for fields in msgpack.Unpacker(
        io.BytesIO(content), use_list=False, unicode_errors="surrogatepass", max_buffer_size=0
    ):
        record = StepRecord(*fields)
        scheduler = steps.get(record.scheduler)
        effects = [Effect(*effect) for effect in record.effects]
        step = Step(node, record.trigger, record.time, scheduler, effects, record.calls, record.is_cut)
        if scheduler and step.trigger == "callback":
            step.turn = scheduler.turn
        step.turn.append(step)
        steps[record.number] = step
    return steps.values()


def _as_calls(unpacked: list[Any]) -> list[Call | int]:
    """Return the tree that msgpack has turned into nested lists."""
    children: list[Call | int] = []
    for child in unpacked:
        if isinstance(child, int):
            children.append(child)
        else:
            call = Call(*child)
            children.append(call._replace(children=_as_calls(call.children)))
    return children
