"""What a stage works with: the learner's nodes, the faults that it can inject, and ways to wait."""

import asyncio
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random
from time import monotonic
from typing import Any, NamedTuple, Self

from tooling.processes.child import reserved_port

from .failure import Failure, NoReply, Retriable
from .log import Log
from .names import Names
from .network import Network
from .node import HOST, Node
from .output import Output
from .run import Options

START_S = 10
REPLY_S = 10
EVENTUALLY_S = 20
QUICK_REPLY_S = 1.5  # in the first stages, where a missing reply is the usual mistake
POLL_S = 0.03
LARGEST_BYTES = 1_000_000  # of a value, a record or a body, in all tasks
SIZES = (1, 5000, 70_000, LARGEST_BYTES)  # beyond the usual buffers of 4 KB and 64 KB
STARTS = "The program starts, and listens on its port."


class Stage(NamedTuple):
    """One row of a subject's table, for one heading of its page.  The check may return what it has counted."""

    check: Callable[[Cluster], Coroutine[Any, Any, str | None]]
    nodes: int
    reply_s: float = REPLY_S
    backends: int = 0  # further nodes, which the check plays; such a check starts the program itself


class Faults(NamedTuple):
    """The faults that are active from a moment on."""

    time_s: float
    states: list[str]  # of each node, such as "healthy" or "dead"
    links: dict[tuple[int, ...], str]  # such as "cut", for each link that has a fault of its own

    def __str__(self) -> str:
        names: dict[tuple[str, str], list[str]] = defaultdict(list)
        for node, state in enumerate(self.states):
            if state != "healthy":
                names["node", state].append(str(node))
        for (one, other), state in sorted(self.links.items()):
            names["link", state].append(f"{one}-{other}")
        return "; ".join(f"{noun} {', '.join(each)} {state}" for (noun, state), each in names.items())


class Cluster:
    """The nodes of one stage, with empty folders in `root` and a relay on each link.  `cleanup` ends nodes and relays."""

    def __init__(self, stage: Stage, options: Options, root: Path, cleanup: ExitStack) -> None:
        self.log = Log()
        self.cleanup = cleanup
        self.seed = options.seed
        self.random = Random(options.seed)
        self.draw = Names(self.random).draw
        self.start_s = START_S * options.timeout_factor
        self.reply_s = stage.reply_s * options.timeout_factor
        self.quick_reply_s = QUICK_REPLY_S * options.timeout_factor
        self.large_reply_s = REPLY_S * options.timeout_factor  # the first stages allow this too, for large values
        self.eventually_s = EVENTUALLY_S * options.timeout_factor
        self._command = options.command

        self.all = range(stage.nodes)
        self.with_backends = range(stage.nodes + stage.backends)
        self.backend_states = dict.fromkeys(self.with_backends[stage.nodes :], "healthy")
        self.ports = [reserved_port(cleanup) for _ in self.with_backends]
        self._network = Network(self.ports[: stage.nodes], cleanup)
        self._isolated: set[int] = set()
        self._link_faults: dict[tuple[int, ...], str] = {}
        self.nodes = [
            Node(index, self.ports[index], root / f"node-{index}", Output(self.log, index)) for index in self.all
        ]
        for node in self.nodes:
            node.folder.mkdir()
            cleanup.callback(node.kill)

        self.loads: list[asyncio.Task[object]] = []  # the clients of each Load that runs now
        self.events: list[str] = []  # what the checker has done to the nodes
        self.history = [Faults(0, ["healthy" for _ in self.with_backends], {})]
        self.rules: list[str] = []
        self.rule = STARTS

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

    def draw_bytes(self, size: int) -> bytes:
        """Return so many bytes.  They begin with a new name, for the report, and go on with line ends and drawn bytes."""
        start = self.draw("bytes").encode().ljust(100, b".") + b"\r\n\r\n"
        return (start + self.random.randbytes(size))[:size]

    def draw_text(self, size: int) -> str:
        """Return so many characters of ASCII: a new name, a space, and drawn digits."""
        return f"{self.draw('long')} {self.random.randbytes(size // 2).hex()}"[:size]

    def peer_port(self, source: int, target: int) -> int:
        """Return the port at which one node reaches another."""
        relay = self._network.relays.get((source, target))
        return relay.port if relay else self.ports[target]

    def state_of(self, index: int) -> str:
        """Return "healthy", or the fault that a node has now."""
        if index in self.backend_states:
            return self.backend_states[index]
        if index not in self._network.running:
            return "dead"
        if self.nodes[index].is_frozen:
            return "frozen"
        return "isolated" if index in self._isolated else "healthy"

    def faults_at(self, time_s: float) -> Faults:
        """Return the faults that were active at a time of the log."""
        return self.history[bisect_right(self.history, time_s, key=lambda faults: faults.time_s) - 1]

    def is_healthy(self, index: int) -> bool:
        return self.state_of(index) == "healthy"

    def note(self, text: str, *indexes: int) -> None:
        """Record what the checker has done to these nodes.  A `{}` in the text becomes their names."""
        self.events.append(text.replace("{}", f"node {'+'.join(map(str, indexes))}"))
        entry = self.log.add("fault", indexes, self.events[-1])
        states = [self.state_of(index) for index in self.with_backends]
        self.history.append(Faults(entry.time_s, states, dict(self._link_faults)))

    # -- faults

    async def start(self, *indexes: int, flags: Sequence[str] = ()) -> None:
        """Start nodes on the folders that they have, and wait until they listen."""
        for index in indexes:
            node = self.nodes[index]
            peers = [str(self.peer_port(index, other)) for other in self.with_backends]
            node.start([*self._command, "--port", str(node.port), "--dir", str(node.folder), *flags, "--peers", *peers])
        self._network.running.update(indexes)
        self._network.adjust()
        if flags:
            self.note("started {} with " + " ".join(flags), *indexes)
        elif self.events:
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
        self._link_faults[min(one, other), max(one, other)] = "cut"
        self.note(f"cut the link {one}-{other}", one, other)
        self._network.cut.add(frozenset((one, other)))
        self._network.adjust()

    def delay(self, one: int, other: int, seconds: float) -> None:
        """Delay all bytes between two nodes, in each direction.  0 seconds end a delay."""
        link = (min(one, other), max(one, other))
        if seconds:
            self._link_faults[link] = f"delayed by {seconds:g} s"
            self.note(f"delayed the link {one}-{other} by {seconds:g} s", one, other)
        else:
            del self._link_faults[link]
            self.note(f"ended the delay of the link {one}-{other}", one, other)
        self._network.delays_s[frozenset((one, other))] = seconds
        self._network.adjust()

    def heal(self) -> None:
        """End all network partitions, cuts and delays.  The bytes that were held arrive now."""
        self._isolated.clear()
        self._link_faults.clear()
        self._network.cut.clear()
        self._network.delays_s.clear()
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

    async def eventually[T](self, attempt: Callable[[], Awaitable[T]], despite: type[Failure] = Failure) -> T:
        """Repeat an attempt while it raises `despite`.  When the time is up, its last failure fails the stage."""
        deadline = monotonic() + self.eventually_s
        pause_s = POLL_S
        while True:
            try:
                return await attempt()
            except despite as failure:
                if monotonic() > deadline:
                    failure.details["retried"] = f"for {self.eventually_s:g} s"
                    raise
            await asyncio.sleep(pause_s := min(1.5 * pause_s, 0.3))


async def together[T](work: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run coroutines at once, and return their results.  The first failure cancels the others."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(each) for each in work]
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


class Load:
    """Clients that keep writing during an `async with` block.  They go on `despite` some failures, but not others."""

    def __init__(
        self,
        cluster: Cluster,
        write: Callable[[], Awaitable[object]],
        clients: int = 3,
        despite: tuple[type[Failure], ...] = (NoReply, Retriable),
    ) -> None:
        self._cluster = cluster
        self._write = write
        self._clients = clients
        self._despite = despite
        self._successes = 0
        self._last_failure = Failure()

    async def __aenter__(self) -> Self:
        clients = together(self._keep_writing() for _ in range(self._clients))
        self._task: asyncio.Task[object] = asyncio.create_task(clients)
        self._cluster.loads.append(self._task)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._cluster.loads.remove(self._task)
        self._task.cancel()
        await asyncio.wait([self._task])
        if not self._task.cancelled():
            self._task.result()

    async def _keep_writing(self) -> None:
        while True:
            try:
                await self._write()
                self._successes += 1
            except self._despite as failure:
                self._last_failure = failure
            await asyncio.sleep(POLL_S)

    async def progress(self, count: int = 10) -> None:
        """Wait until `count` more writes have succeeded.  Raises Failure if they stop succeeding."""
        goal = self._successes + count
        limit_s = self._cluster.eventually_s
        while (before := self._successes) < goal:
            deadline = monotonic() + limit_s
            while self._successes == before:
                if self._task.done():
                    self._task.result()
                if monotonic() > deadline:
                    self._last_failure.details["problem"] = f"No write has succeeded for {limit_s:g} s."
                    raise self._last_failure
                await asyncio.sleep(POLL_S / 10)
