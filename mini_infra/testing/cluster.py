"""What all clusters for tests have in common: nodes, relays between them, and ways to break both.

Each node is a `Server`.  All are forks of one launcher, so a cluster costs the imports of one server.
clusters.py, redis_ha.py and redis_cluster.py say how each kind of cluster is formed.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, ClassVar, Self

from mini_infra.our_packages import our_module
from mini_infra.testing.link import checked_delay
from mini_infra.testing.server import Server, ServerError, Settings

Dial = Callable[[int, str], int]
"""Returns the port at which a node reaches another, given the other's number and its port's name; 0 if there is none."""

SIZE_MAX = 15
DEADLINE_S = 60.0
POLL_S = 0.02


class Cluster[Node: Server](ABC):
    """`size` nodes on free ports of the loopback, which dial each other through relays.

    `with` starts them and waits until they are one cluster.  In the end, it kills them and removes their data.
    Every node gets `settings`, `link` and `real`, which `Server` explains.  The faults take nodes, or their names.
    Without any, they mean all nodes.
    """

    kind: type[Node]
    name: ClassVar[str]  # the nodes are called NAME-1, NAME-2 and so on
    usual_size: ClassVar[int]
    _needs_majority: ClassVar[bool] = False  # whether a node accepts clients only while it reaches most nodes

    def __init__(
        self, size: int | None = None, settings: Settings | None = None, *, link: bool = False, real: bool = False
    ) -> None:
        self.size = size
        self.settings = dict(settings or {})
        self.has_link = link
        self.nodes: list[Node] = []
        self._waiting: list[Node] = []  # they were started without a majority
        self._owner = self.kind(real=real)  # it never runs, and lends its launcher and its network to the nodes
        self.real = self._owner.real

    @property
    def url(self) -> str:
        """The `url` of the first node."""
        return self.nodes[0].url

    @property
    def log(self) -> str:
        """What the nodes have printed, one node after the other."""
        return "".join(f"-- {node.name}\n{node.log}" for node in self.nodes)

    def status(self, **options: object) -> Any:
        """Return the state of the cluster as plain data.  `read` in tooling/status/NAME.py explains it, and the `options`."""
        from concurrent.futures import ThreadPoolExecutor  # late, because every `mini` command imports this module

        read = our_module(f"tooling.status.{self.name.replace('-', '_')}").read
        with ThreadPoolExecutor(1) as thread:  # `read` may run an event loop, and the test may have one already
            return thread.submit(read, [node.address for node in self.nodes], **options).result()

    # -- starting and ending ------------------------------------------------------------------------------------------

    def __enter__(self) -> Self:
        try:
            self.reset()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def reset(self) -> None:
        """Start a new cluster on new ports and without data, in place of the present one.  Raises ServerError."""
        size = self.usual_size if self.size is None else self.size
        if not (isinstance(size, int) and 1 <= size <= SIZE_MAX):
            raise ValueError(f"a cluster has 1 to {SIZE_MAX} nodes, but its size is {size!r}")
        if self.has_link:
            self._need_relays()
        self._owner._open(network=True)
        for node in self.nodes:
            node._clear()
            node._release_ports()

        # Place all nodes, because each must be told where it dials the others.
        self.nodes = self._new_nodes(size)
        self._waiting = []
        if len({node.port for node in self.nodes}) < len(self.nodes):
            raise ValueError(f"the settings of a {self.name} cluster cannot name a port, because all nodes get them")
        self._owner._ask_network("clear", not self.real)
        for node in self.nodes:
            node._clear()
            node._wait_after_restart = partial(self._wait_for, [node])
            self._links("place", node.name, self._ports_of(node))
        for number, node in enumerate(self.nodes, 1):
            node.settings = {**self._settings_of(number, partial(self._dial, node)), **node.settings}

        self.start()
        self._until(self._is_formed, "the nodes have formed no cluster")

    def close(self) -> None:
        """Kill all nodes, remove their data, and release their ports."""
        for server in (self._owner, *self.nodes):
            server.close()
        self.nodes = []

    # -- faults -------------------------------------------------------------------------------------------------------

    def kill(self, *nodes: Node | str) -> None:
        """End these nodes, or all, with SIGKILL."""
        for node in self._selected(nodes):
            node.kill()

    def start(self, *nodes: Node | str, wait: bool = True) -> None:
        """Start these nodes, or all, with their data.  Those that run already are left alone.

        If `wait` is true, return when they accept clients.  Raises ServerError if one does not.  A node that lacks a
        majority is left waiting, and the start that completes the majority waits for that node too.
        """
        ended = [node for node in self._selected(nodes) if not node.pid]
        for node in ended:
            node._fork()
        if wait:
            self._wait_for(ended)

    def pause(self, *nodes: Node | str) -> None:
        """Freeze these nodes, or all that run, with SIGSTOP.  Raises ServerError for a dead one, or if all are dead."""
        for node in self._selected(nodes or [node for node in self.nodes if node.pid]):
            node.pause()

    def resume(self, *nodes: Node | str) -> None:
        """Let these nodes continue, or all that are paused."""
        for node in self._find(nodes) or [node for node in self.nodes if node.pid]:
            node.resume()

    def partition(self, *nodes: Node | str) -> None:
        """Cut these nodes off from the others, silently.  They still reach each other, and clients reach both sides.

        If no others are left, each node is isolated from all others.  Raises ValueError in a cluster of one.
        """
        names = self._linked(nodes)
        sides = [names] if len(names) < len(self.nodes) else [[name] for name in names]
        for side in sides:
            self._links("cut", side)

    def slow(self, *nodes: Node | str, delay_ms: float) -> None:
        """Delay all that these nodes send to other nodes, and all that they receive from them.  Raises ValueError."""
        self._links("slow", self._linked(nodes), checked_delay(delay_ms))

    def heal(self, *nodes: Node | str) -> None:
        """End the cuts and delays of these nodes, or of all."""
        self._links("heal", [node.name for node in self._selected(nodes)])

    # -- what each kind of cluster says -------------------------------------------------------------------------------

    def _new_nodes(self, size: int) -> list[Node]:
        """Return the nodes of a new cluster."""
        nodes = [self.kind(self.settings, link=self.has_link, real=self.real) for _ in range(size)]
        for number, node in enumerate(nodes, 1):
            node._join(f"{self.name}-{number}", self._owner)
        return nodes

    @abstractmethod
    def _ports_of(self, node: Node) -> dict[str, int]:
        """Return the ports of `node` that other nodes dial, by their names."""

    @abstractmethod
    def _settings_of(self, number: int, dial: Dial) -> Settings:
        """Return the settings that make node `number` a part of the cluster.  Numbers count from 1."""

    @abstractmethod
    def _is_formed(self) -> bool:
        """Return whether all nodes know each other."""

    # -- finding nodes, and waiting -----------------------------------------------------------------------------------

    def _find(self, wanted: Sequence[Node | str]) -> list[Node]:
        """Return the nodes that are given as such or by their names.  Raises ValueError for anything else."""
        by_name = {node.name: node for node in self.nodes}
        if unknown := [each for each in wanted if each not in (*by_name, *self.nodes)]:
            raise ValueError(f"{unknown[0]!r} is no node of this cluster; its nodes are {list(by_name)}")
        return list(dict.fromkeys(by_name[each] if isinstance(each, str) else each for each in wanted))

    def _selected(self, wanted: Sequence[Node | str]) -> list[Node]:
        """Return the nodes that a fault is for: those that are given, or all.  Raises ServerError if there are none."""
        if not self.nodes:
            raise ServerError(f"{self.name} has no nodes: start it with `with`")
        return self._find(wanted or self.nodes)

    def _linked(self, wanted: Sequence[Node | str]) -> list[str]:
        """Return the names of the nodes whose links shall fail.  Raises ValueError if they have no links."""
        self._need_relays()
        if len(self.nodes) == 1:
            raise ValueError("a cluster of one has no links between nodes: pause its node, or break the node's `link`")
        return [node.name for node in self._selected(wanted)]

    def _wait_for(self, started: Sequence[Node]) -> None:
        """Wait until the nodes that can accept clients do so.  Raises ServerError if one ends or takes too long."""
        sides = self._owner._ask_network("sides")
        awake = [node for node in self.nodes if node._ask("is_awake")]
        for node in [*started, *(each for each in self._waiting if each in awake and each not in started)]:
            reached = sum(sides.get(other.name) == sides.get(node.name) for other in awake)
            self._waiting = [each for each in self._waiting if each is not node]
            lacks_majority = self._needs_majority and 2 * reached <= len(self.nodes)
            if lacks_majority and node._ask("survives_a_moment"):  # it may refuse its settings or its folder
                self._waiting.append(node)
            else:
                node._wait_ready()

    def _until[Result](
        self, condition: Callable[[], Result | None], failure: str, timeout_s: float = DEADLINE_S
    ) -> Result:
        """Return the first true result of `condition`.  Raises ServerError with the text `failure` after `timeout_s`."""
        deadline = time.monotonic() + timeout_s
        while not (result := condition()):
            if time.monotonic() > deadline:
                raise ServerError(f"{self.name}: {failure} after {timeout_s:g} s")
            time.sleep(POLL_S)
        return result

    def _dial(self, source: Node, target: int, port_name: str) -> int:
        if target > len(self.nodes):
            return 0
        return int(self._links("dial", source.name, self.nodes[target - 1].name, port_name))

    def _links(self, method: str, *arguments: object) -> Any:
        return self._owner._ask_network("links", method, *arguments)

    def _need_relays(self) -> None:
        if self.real:
            from unittest import SkipTest

            raise SkipTest(f"the nodes of {self.kind.engine} cannot be told to dial each other through relays")
