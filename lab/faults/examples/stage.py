"""An application from examples/ as real processes, with the servers that it needs, for its chaos test.

The application has no switch for chaos tests.  So the harness runs a copy of its folder, in which it has changed some lines:

    a named point    a line before which the process kills itself, once the chaos test has armed it
    a pattern        the lines that make the application safe are taken out, and the chaos test must then fail
"""

import shutil
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from lab.faults import timeline
from lab.faults.frame import wait_until
from lab.faults.real import RealNodes, tell
from lab.processes.child import Child, free_ports, kept_for_a_server
from lab.processes.examples import NEEDS, SOURCES, Example, service_answers
from lab.processes.lb import accepts
from mini_infra.servers import TABLE

START_S = 60.0
ROWS = {row.name: row for row in TABLE}
DIE = '__import__("lab.faults.examples.points", fromlist=["die_at"]).die_at({point!r})'


class Edit(NamedTuple):
    """One change of a file of the application.  `right` must occur exactly once; `wrong` replaces it."""

    file: str
    right: str
    wrong: str

    def applied_to(self, text: str) -> str:
        """Return the changed text.  Further lines of `wrong` get the indentation of the first.  Raises LookupError."""
        if text.count(self.right) != 1:
            raise LookupError(f"a chaos test expects {self.right!r} exactly once in {self.file}")
        before, _, after = text.partition(self.right)
        line = (before + self.right)[before.rfind("\n") + 1 :]
        return before + self.wrong.replace("\n", "\n" + " " * (len(line) - len(line.lstrip(" ")))) + after


def point(name: str, file: str, statement: str, condition: str = "True") -> Edit:
    """Return the edit that puts a named point before the statement that begins with the words `statement`.

    The point is reached only if the expression `condition` is true there.
    """
    return Edit(file, statement, f"if {condition}: {DIE.format(point=name)}\n{statement}")


def edited_copy(example: Example, edits: Sequence[Edit], sources: Path) -> None:
    """Copy the folder of an application into `sources`, and change the copy.  Raises LookupError."""
    shutil.copytree(SOURCES / example.name, sources / example.name, ignore=shutil.ignore_patterns("__pycache__"))
    for edit in edits:
        path = sources / example.name / edit.file
        path.write_text(edit.applied_to(path.read_text()))


class Stage(RealNodes[str]):
    """The processes of one application, by the names that they have in the lab.

    address     of the application's balancer
    ports       of each process
    addresses   of the servers that it needs, as its services get them
    data        the folder of the services' files
    """

    def __init__(self, example: Example, folder: Path, edits: Sequence[Edit], cluster_nodes: int) -> None:
        super().__init__({})
        self._folder = folder
        self.data = folder / f"{example.name}-data"
        self.ports: dict[str, int] = {}
        self.promised: set[int] = set()
        self._answers: dict[str, Callable[[int], bool]] = {}
        self.addresses = {name: NEEDS[name].value(self._add_server(name, cluster_nodes)) for name in example.needs}
        self.servers = list(self.children)

        edited_copy(example, edits, sources := folder / "source")
        for service in example.services:
            for node in service.names():
                port = self._free(1)
                command = example.service_command(service, node, port, folder, self.addresses, sources)
                self._add(node, port, command, service_answers)
        self.services = [name for name in self.children if name not in self.servers]

        ports = {service.name: [self.ports[node] for node in service.names()] for service in example.services}
        port = self._free(1)
        self._add(example.balancer, port, example.balancer_command(port, self._free(1), folder, ports), accepts)
        self.address = "127.0.0.1", port

    def _free(self, count: int) -> int:
        """Return the first of `count` free neighbouring ports that no other process of the harness will take."""
        while True:
            first = free_ports(0, count)
            if self.promised.isdisjoint(ports := range(first, first + count)):
                self.promised.update(ports)
                return first

    def _add(self, name: str, port: int, command: Sequence[str], answers: Callable[[int], bool]) -> None:
        self.children[name] = Child(name, command, self._folder / f"{name}.log")
        self.ports[name] = port
        self._answers[name] = answers

    def _add_server(self, name: str, cluster_nodes: int) -> list[int]:
        """Add the nodes of a server as `mini up` would run them without relays, and return their ports."""
        row = ROWS[name]
        word = name.replace("-", "_")
        processes = vars(import_module(f"lab.processes.{word}"))
        nodes = cluster_nodes if row.linked else 1
        first = {"port": self._free(nodes * row.ports_each)} | {each: self._free(nodes) for each, _ in row.further}

        def dial(number: int, port_name: str) -> int:
            purpose, _, step = port_name.partition("+")
            stride = row.ports_each if purpose == "port" else 1
            return first[purpose] + (number - 1) * stride + int(step or 0) if number <= nodes else 0

        further = {each: first[each] for each, _ in row.further}
        for number in range(1, nodes + 1):
            node = f"{name.removesuffix('-cluster')}-{number}" if row.linked else name
            (directory := self._folder / node).mkdir()
            make = partial(processes[f"{word}_command"], first["port"], directory, **further)
            command = make(number, nodes=nodes, dial=dial) if row.linked else make()
            self._add(node, dial(number, "port"), command, processes[f"{word}_answers"])
        return [dial(number, "port") for number in range(1, nodes + 1)]

    async def started(self, *names: str) -> None:
        """Start processes, and return when they answer.  Raises ChildError."""
        for name in names:
            self.start(name)
        await self.ready(*names)

    async def ready(self, *names: str) -> None:
        """Wait until processes answer.  Raises ChildError."""
        for name in names:
            await self.children[name].until_ready(partial(self._answers[name], self.ports[name]), START_S)

    async def killed_at(self, point_name: str, seconds: float = 30.0) -> str:
        """Let the next service that reaches a named point die there, and return its name.  Raises Violated."""
        alive = [name for name in self.services if self.running(name)]
        (self.data / f"die-at-{point_name}").touch()
        await wait_until(f"a process at the point {point_name}", lambda: not all(map(self.running, alive)), seconds)
        dead = next(name for name in alive if not self.running(name))
        tell("killed", dead, f"which has reached the point {point_name}")
        return dead

    def tracebacks(self) -> list[str]:
        """Return the first exception in the log of each of our servers that has one."""
        found = {name: self.children[name].log.read_text().partition("Traceback")[2] for name in self.servers}
        return [f"{name} has logged an exception{text[:2000]}" for name, text in found.items() if text]


@asynccontextmanager
async def staged(example: Example, folder: Path, edits: Sequence[Edit], cluster_nodes: int = 3) -> AsyncIterator[Stage]:
    """Run an application for the length of a block.  Raises PeerMissing and ChildError."""
    example.require_libraries()
    stage = Stage(example, folder, edits, cluster_nodes)
    try:
        with kept_for_a_server(stage.promised):
            await stage.started(*stage.servers)
            await stage.started(*stage.services)
            await stage.started(example.balancer)
            timeline.step("the application and its servers are up")
            yield stage
    finally:
        for child in stage.children.values():
            child.kill()


def taken_out(pattern: str | None, patterns: Mapping[str, Sequence[Edit]]) -> Sequence[Edit]:
    """Return the edits that take a pattern out, for `mini chaos server --without`.  Raises UnknownPattern."""
    if pattern is not None and pattern not in patterns:
        raise UnknownPattern(f"this chaos test can remove: {', '.join(patterns)}")
    return patterns[pattern] if pattern else ()


class UnknownPattern(Exception):
    """A chaos test was asked to take out a pattern that its application does not have."""
