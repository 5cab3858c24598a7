"""What a stage works with: the learner's nodes, the faults that it can inject, and ways to wait."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random
from time import monotonic
from typing import Any, NamedTuple, Self, TypeVar

from lab.processes.child import reserved_port

from .failure import Failure, NoReply, Retriable
from .log import Log
from .network import Network
from .node import HOST, Node
from .output import Output
from .run import Options

T = TypeVar("T")
START_S, REPLY_S, EVENTUALLY_S = 10, 10, 20
QUICK_REPLY_S = 1.5  # in the first stages, where a missing reply is the usual mistake
POLL_S = 0.03


class Stage(NamedTuple):
    """One row of a subject's table, for one heading of its page.  The check may return what it has counted."""

    check: Callable[["Cluster"], Coroutine[Any, Any, str | None]]
    nodes: int
    reply_s: float = REPLY_S


class Cluster:
    """The nodes of one stage, with empty folders in `root` and a relay on each link.  `cleanup` ends nodes and relays."""

    def __init__(self, stage: Stage, options: Options, root: Path, cleanup: ExitStack) -> None:
        self.log, self.cleanup, self.seed = Log(), cleanup, options.seed
        self.rules: list[str] = []
        self.events: list[str] = []  # what the checker has done to the nodes
        self.random = Random(options.seed)
        self.start_s, self.reply_s = START_S * options.timeout_factor, stage.reply_s * options.timeout_factor
        self.eventually_s = EVENTUALLY_S * options.timeout_factor
        self.all = range(stage.nodes)
        self.ports = [reserved_port(cleanup) for _ in self.all]
        self._network, self._isolated = Network(self.ports, cleanup), set[int]()
        self.nodes: list[Node] = []
        for index, port in enumerate(self.ports):
            (folder := root / f"node-{index}").mkdir()
            peers = [self.peer_port(index, other) for other in self.all]
            command = [*options.command, *map(str, ["--port", port, "--dir", folder, "--peers", *peers])]
            self.nodes.append(Node(index, port, folder, command, Output(self.log, index)))
            cleanup.callback(self.nodes[index].kill)
        self.states = [(0.0, ["healthy" for _ in self.all])]  # the time of each fault, and all nodes' states after it
        self.rule = "The program starts, and listens on its port."

    @property
    def rule(self) -> str:
        """The rule that is being checked.  When a check sets the next one, this one has passed."""
        return self.rules[-1]

    @rule.setter
    def rule(self, text: str) -> None:
        if self.rules[-1:] != [text]:
            self.rules.append(text)
            self.log.add("rule", [], text)

    def random_for(self, purpose: str) -> Random:
        """Return a generator that depends only on the seed and `purpose`.  `random` also depends on retries and timing."""
        return Random(f"{self.seed} {purpose}")

    def draw(self, prefix: str) -> str:
        """Return a new key or value, which the program cannot know in advance."""
        return f"{prefix}-{self.random.getrandbits(40):010x}"

    def peer_port(self, source: int, target: int) -> int:
        return self.ports[target] if source == target else self._network.relays[source, target].port

    def state_of(self, index: int) -> str:
        if index not in self._network.running:
            return "dead"
        return "frozen" if self.nodes[index].is_frozen else "isolated" if index in self._isolated else "healthy"

    def is_healthy(self, index: int) -> bool:
        return self.state_of(index) == "healthy"

    def note(self, text: str, *indexes: int) -> None:
        """Record what the checker has done to these nodes.  A `{}` in the text becomes their names."""
        self.events.append(text.replace("{}", f"node {'+'.join(map(str, indexes))}"))
        entry = self.log.add("fault", indexes, self.events[-1])
        self.states.append((entry.time_s, [self.state_of(index) for index in self.all]))

    # -- faults

    async def start(self, *indexes: int) -> None:
        """Start nodes on the folders that they have, and wait until they listen."""
        for index in indexes:
            self.nodes[index].start()
        self._network.running.update(indexes)
        self._network.adjust()
        if self.events:
            self.note("restarted {}", *indexes)
        advice = "If it is only slow, compile it first, or use --timeout-factor."
        await self._wait_for_ports(indexes, True, f"does not listen on {{}} after {self.start_s:g} s. {advice}")

    async def kill(self, *indexes: int) -> None:
        for index in indexes:
            self.nodes[index].kill()
        self._network.running.difference_update(indexes)
        self._network.adjust()
        self.note("killed {}", *indexes)
        problem = "still listens on {} after kill -9. A forked process has left its process group; please end it."
        await self._wait_for_ports(indexes, False, problem)

    def freeze(self, *indexes: int) -> None:
        """Stop these nodes with SIGSTOP.  Their connections stay open, and the kernel still accepts new ones."""
        for index in indexes:
            self.nodes[index].set_frozen(True)
        self.note("froze {}", *indexes)

    def resume(self, *indexes: int) -> None:
        for index in indexes:
            self.nodes[index].set_frozen(False)
        self.note("resumed {}", *indexes)

    def isolate(self, *indexes: int) -> None:
        """Put a network partition between these nodes and the others.  Clients still reach both sides."""
        self._isolated.update(indexes)
        self.note("isolated {}", *indexes)
        self._network.cut |= {frozenset((one, other)) for one in indexes for other in self.all if other not in indexes}
        self._network.adjust()

    def cut(self, one: int, other: int) -> None:
        """Hold all bytes between two nodes.  Both still reach the others."""
        self.note(f"cut the link {one}-{other}", one, other)
        self._network.cut.add(frozenset((one, other)))
        self._network.adjust()

    def delay(self, one: int, other: int, seconds: float) -> None:
        """Delay all bytes between two nodes, in each direction."""
        self.note(f"delayed the link {one}-{other} by {seconds:g} s", one, other)
        self._network.delays_s[frozenset((one, other))] = seconds
        self._network.adjust()

    def heal(self) -> None:
        """End all network partitions, cuts and delays.  The bytes that were held arrive now."""
        self._isolated, self._network.cut, self._network.delays_s = set(), set(), {}
        self._network.adjust()
        self.note("healed the network")

    async def _wait_for_ports(self, indexes: Sequence[int], listening: bool, problem: str) -> None:
        deadline = monotonic() + self.start_s
        for index in indexes:
            while self.nodes[index].listens() != listening:
                if monotonic() > deadline:
                    raise Failure(index, problem=f"Node {index} " + problem.format(f"{HOST}:{self.ports[index]}"))
                await asyncio.sleep(POLL_S)

    # -- waiting

    async def eventually(self, attempt: Callable[[], Awaitable[T]], despite: type[Failure] = Failure) -> T:
        """Repeat an attempt while it raises `despite`.  When the time is up, its last failure fails the stage."""
        deadline, pause_s = monotonic() + self.eventually_s, POLL_S
        while True:
            try:
                return await attempt()
            except despite as failure:
                if monotonic() > deadline:
                    failure.details["retried"] = f"for {self.eventually_s:g} s"
                    raise
            await asyncio.sleep(pause_s := min(1.5 * pause_s, 0.3))


async def together(work: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run coroutines at once, and return their results.  The first failure cancels the others."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(each) for each in work]
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


class Load:
    """Clients that keep writing during an `async with` block.  A write may get no reply, but not a wrong one."""

    def __init__(self, cluster: Cluster, write: Callable[[], Awaitable[object]], clients: int = 3) -> None:
        self._cluster, self._write, self._clients = cluster, write, clients
        self._successes = 0
        self._last_failure = Failure()

    async def __aenter__(self) -> Self:
        clients = together(self._keep_writing() for _ in range(self._clients))
        self._task: asyncio.Task[object] = asyncio.create_task(clients)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])
        if not self._task.cancelled():
            self._task.result()

    async def _keep_writing(self) -> None:
        while True:
            try:
                await self._write()
                self._successes += 1
            except (NoReply, Retriable) as failure:
                self._last_failure = failure
            await asyncio.sleep(POLL_S)

    async def progress(self, count: int = 10) -> None:
        """Wait until `count` more writes have succeeded.  Raises Failure if they stop succeeding."""
        goal, limit_s = self._successes + count, self._cluster.eventually_s
        while (before := self._successes) < goal:
            deadline = monotonic() + limit_s
            while self._successes == before:
                if self._task.done():
                    self._task.result()
                if monotonic() > deadline:
                    self._last_failure.details["problem"] = f"No write has succeeded for {limit_s:g} s."
                    raise self._last_failure
                await asyncio.sleep(POLL_S / 10)
