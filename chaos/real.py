"""Chaos tests: scenarios against real processes, with real signals, and with relays that cut the links.

A chaos test covers what the simulator cannot: the kernel, uvloop, real fsync, file locks, and startup time.  It
cannot cut the power.  Nor can it repeat a run exactly: a seed fixes the workload and the faults, but not the timing of the
machine.

Each real.py in a folder below this one has its tests: SHORT, which is named like its server, and a table CHAOS_TESTS of
longer ones.  `chaos_tests_by_server` finds these files.
"""

import asyncio
import tempfile
from collections.abc import Callable
from contextlib import nullcontext
from contextvars import copy_context
from importlib import import_module
from pathlib import Path
from random import Random
from typing import Any

from chaos import recording, timeline
from chaos.frame import LOST, ChaosTest, Note, Report, Streams, Violated, quiet
from chaos.launcher import planting
from tooling.processes.child import Child, ChildError
from tooling.processes.relays import Relay

SERVERS = ("redis", "kafka", "rabbit", "kv", "lb", "ratelimit")
CLUSTERS = ("redis-ha", "redis-cluster", "rabbit-cluster")
SERVER_OF_FOLDER = {"discovery": "lb"}
"""The folders that are not named like their server."""
FAULTS = {
    "killed": "kill -9 {}",
    "stopped": "SIGTERM shuts down {}",
    "paused": "SIGSTOP freezes {}",
    "cut": "the network resets all connections of {}",
}
REPAIRS = {"started": "{} is started again", "resumed": "SIGCONT lets {} go on", "healed": "{} can be reached again"}


class SetupFailed(ChildError):
    """A chaos test has ended before its first fault, so it says nothing about the guarantees."""


def by_name(*chaos_tests: ChaosTest) -> dict[str, ChaosTest]:
    """Return a table of chaos tests, with their names as its keys."""
    return {chaos_test.name: chaos_test for chaos_test in chaos_tests}


def chaos_tests_by_server() -> dict[str, list[ChaosTest]]:
    """Return the chaos tests of each server, its short one first."""
    here = Path(__file__).parent
    found: dict[str, list[ChaosTest]] = {server: [] for server in (*SERVERS, *CLUSTERS)}
    for path in sorted(here.glob("*/**/real.py")):
        folder, *subfolders = path.parent.relative_to(here).parts
        module = import_module(".".join(["chaos", folder, *subfolders, "real"]))
        server = SERVER_OF_FOLDER.get(folder, folder.replace("_", "-"))
        chaos_tests = found.setdefault(server, [])
        chaos_tests += getattr(module, "CHAOS_TESTS", {}).values()
        if hasattr(module, "SHORT"):
            chaos_tests.insert(0, module.SHORT)
    return found


def all_chaos_tests() -> dict[str, ChaosTest]:
    """Return the chaos tests of all servers, by their names."""
    return {
        chaos_test.name: chaos_test for chaos_tests in chaos_tests_by_server().values() for chaos_test in chaos_tests
    }


def run(chaos_test: ChaosTest, *, seed: int = 1, note: Note = quiet, **options: Any) -> Report:
    """Run a chaos test in a temporary folder, and return its report.  `options` are some of `chaos_test.options`.

    Raises SetupFailed if the servers do not come up, ChildError if one does not start again after a fault, and PeerMissing if
    a program or a library is not installed.
    """
    with tempfile.TemporaryDirectory(prefix="mini-chaos-") as folder:
        return run_in(Path(folder), chaos_test, seed=seed, note=note, **options)


def run_in(
    folder: Path, chaos_test: ChaosTest, *, seed: int, note: Note, bug: str | None = None, **options: Any
) -> Report:
    """Run a chaos test as `run` does, but in an empty `folder`.  The logs of the servers stay there.

    `bug` names a planted bug of the server whose short test this is.
    """
    with (
        planting(chaos_test.name, bug) if bug else nullcontext(),
        asyncio.Runner(loop_factory=timeline.LoopFromZero) as runner,
        timeline.Timeline(note, runner.get_loop().time) as told,
    ):
        playing = chaos_test.play(chaos_test.plan, folder, Random(seed), timeline.step, **options)
        try:
            report = runner.run(playing, context=copy_context())  # the runner's own context is older than the timeline
        except (ChildError, Violated, *LOST) as error:
            reason = str(error) or type(error).__name__
            if any(told.faults_by_round):
                raise ChildError(f"{chaos_test.name}: {reason}") from error
            raise SetupFailed(f"{chaos_test.name} could not be set up: {reason}") from error
    report.faults_by_round = told.faults_by_round
    return report


def tell(action: str, name: str, role: str = "") -> None:
    """Put what is done to a process on the timeline, and into the recording.  `action` is a key of FAULTS or REPAIRS."""
    recording.fault(action, name)
    if action in REPAIRS:
        timeline.repair(REPAIRS[action].format(name))
    else:
        timeline.fault(FAULTS[action].format(f"{name}, {role}" if role else name))


def drop_held(relay: Relay) -> None:
    """End the hold of a relay whose sender was killed.  What it has held back never arrives."""
    relay.cut()
    relay.release()
    relay.heal()


class RealServer:
    """A single server as a child process; it implements `frame.Server`.  Every start uses the same port and folder.

    If there is a `relay`, clients connect through it, so that their connections can be cut.  The timeline gives the
    `role` with each fault.
    """

    role = "the only node"

    def __init__(self, child: Child, port: int, relay: Relay | None = None) -> None:
        self.child = child
        self.port = port
        self.relay = relay

    async def connect(self) -> Streams:
        return await asyncio.open_connection("127.0.0.1", self.relay.port if self.relay else self.port)

    async def start(self) -> None:
        tell("started", self.child.name)
        self.child.start()

    async def kill(self) -> None:
        self._still_there()
        tell("killed", self.child.name, self.role)
        self.child.kill()

    async def stop(self) -> None:
        self._still_there()
        tell("stopped", self.child.name, self.role)
        await self.child.stopped(deadline_s=30.0)

    async def until_ready(self, answers: Callable[[int], bool], deadline_s: float) -> None:
        """Wait until `answers(port)` is true.  Raises Violated, with the end of the log, as soon as the server exits."""
        try:
            await self.child.until_ready(lambda: answers(self.port), deadline_s)
        except ChildError as error:
            raise Violated(str(error)) from None

    def _still_there(self) -> None:
        if not self.child.running:
            raise Violated(f"the server ended by itself, exit code {self.child.exit_code}\n{self.child.last_lines()}")

    async def pause(self) -> None:
        tell("paused", self.child.name, self.role)
        self.child.pause()

    async def resume(self) -> None:
        tell("resumed", self.child.name)
        self.child.resume()

    async def cut(self) -> None:
        assert self.relay, "only a link with a relay can be cut"
        tell("cut", self.child.name, self.role)
        self.relay.cut()

    async def heal(self) -> None:
        assert self.relay
        tell("healed", self.child.name)
        self.relay.heal()

    async def power_failure(self) -> None:
        raise NotImplementedError("only the simulator can make the power fail")


class RealNodes[Node]:
    """The base of the harnesses that have several child processes.

    children   the process of each node
    links      for a pair of nodes, the relays through which the first one dials the second one
    silent     whether a cut holds bytes back, instead of resetting old and new connections
    """

    def __init__(self, children: dict[Node, Child], *, silent: bool = False) -> None:
        self.children = children
        self.silent = silent
        self.links: dict[tuple[Node, Node], list[Relay]] = {}
        self._cut: set[tuple[Node, Node]] = set()

    def role_of(self, node: Node) -> str:
        """Return what a node is at this moment, such as "the leader of partition 0".  The timeline gives it with a fault."""
        return ""

    def running(self, node: Node) -> bool:
        return self.children[node].running

    def start(self, node: Node) -> None:
        if self.children[node].pid:  # the first start ends no fault
            tell("started", self.children[node].name)
        self.children[node].start()

    def kill(self, node: Node) -> None:
        tell("killed", self.children[node].name, self.role_of(node))
        self.children[node].kill()

    def terminate(self, node: Node) -> None:
        tell("stopped", self.children[node].name, self.role_of(node))
        self.children[node].terminate()

    def pause(self, node: Node) -> None:
        tell("paused", self.children[node].name, self.role_of(node))
        self.children[node].pause()

    def resume(self, node: Node) -> None:
        tell("resumed", self.children[node].name)
        self.children[node].resume()

    def power_loss(self, node: Node) -> None:
        raise NotImplementedError("only the simulator can make the power fail")

    def cut(self, source: Node, target: Node) -> None:
        """Let nothing pass on the connections that `source` opens to `target`."""
        self._cut.add((source, target))
        recording.fault("cut", self._name_of(source, target))
        for relay in self.links[source, target]:
            relay.hold() if self.silent else relay.cut()

    def heal(self, source: Node | None = None, target: Node | None = None) -> None:
        """End the cut from `source` to `target`.  Without arguments, end all cuts."""
        for link, relays in self.links.items():
            if link in self._cut and (source is None or link == (source, target)):
                self._cut.remove(link)
                recording.fault("healed", self._name_of(*link))
                for relay in relays:
                    relay.release()
                    relay.heal()

    def _name_of(self, source: Node, target: Node) -> str:
        return f"{self.children[source].name} → {self.children[target].name}"
