"""The hosts of a chaos test are its workers and the nodes of its servers.  The same verbs apply to both."""

import pickle
import time
from collections.abc import Callable, Collection
from enum import StrEnum, auto
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from mini_infra.testing.cluster import POLL_S, Cluster
from mini_infra.testing.remote import Remote
from mini_infra.testing.server import Server

if TYPE_CHECKING:  # it imports `tooling`, which may be the project's own in this process
    from mini_infra.testing.chaos.supervisor import Supervisor

GRACE_S = 10.0


class Verb(StrEnum):
    KILL = auto()
    STOP = auto()
    PAUSE = auto()
    CUT = auto()
    ISOLATE = auto()
    SLOW = auto()
    START = auto()
    RESUME = auto()
    HEAL = auto()


SENTENCES = {
    Verb.KILL: "{} is killed.",
    Verb.STOP: "{} is shut down gracefully.",
    Verb.PAUSE: "{} is frozen.",
    Verb.CUT: "{} is cut off.",
    Verb.ISOLATE: "{} is cut off from its peers and its clients.",
    Verb.SLOW: "{} is delayed by {:g} ms.",
    Verb.START: "{} starts again.",
    Verb.RESUME: "{} goes on.",
    Verb.HEAL: "{} is reachable again.",
}
UNDO = {
    **dict.fromkeys([Verb.KILL, Verb.STOP], Verb.START),
    Verb.PAUSE: Verb.RESUME,
    **dict.fromkeys([Verb.CUT, Verb.ISOLATE, Verb.SLOW], Verb.HEAL),
}
"""The verb that ends each fault."""


class Relayed(NamedTuple):
    """What the test has passed to `via`.  A service, which is not ours, has no nodes."""

    protocol: str
    nodes: list[Server]


class _Proxy:
    """Calls the supervisor's methods in its process."""

    def __init__(self, remote: Remote) -> None:
        self._remote = remote

    def __getattr__(self, method: str) -> Callable[..., Any]:
        def call(*arguments: object) -> Any:
            return pickle.loads(bytes.fromhex(self._remote.ask("call", pickle.dumps((method, arguments)).hex())))

        return call


class Hosts:
    """The hosts by their names, and the faults that they have."""

    def __init__(self, supervisor: Remote) -> None:
        self.supervisor = cast("Supervisor", _Proxy(supervisor))
        self.workers: list[str] = []
        self.servers: dict[str, Relayed] = {}
        self.nodes: dict[str, Server] = {}
        self.clusters: dict[str, Cluster[Any]] = {}  # of the nodes that have peers
        self.faults = 0  # how many have hit
        self._to_undo: set[tuple[str, Verb]] = set()  # for each present fault, its host and the verb that ends it

    @property
    def protocols(self) -> set[str]:
        return {server.protocol for server in self.servers.values()}

    def selected(self, names: Collection[str]) -> list[str]:
        """Return `names`, or all hosts if there are none.  Raises ValueError for an unknown name."""
        known = [*self.workers, *self.nodes]
        if unknown := [name for name in names if name not in known]:
            raise ValueError(f"{unknown[0]!r} is no host of this test; its hosts are {known}")
        return list(names or known)

    def is_running(self, name: str) -> bool:
        return bool(self.nodes[name].pid) if name in self.nodes else name in self.supervisor.state().running

    def is_healthy(self, name: str) -> bool:
        return self.is_running(name) and name not in dict(self._to_undo)

    def apply(self, verb: Verb, name: str, *delay_ms: float) -> None:
        """Apply a verb to a host, and note it in the timeline.  Only a dead host can start, and it gets no signal."""
        is_for_process = verb in (Verb.START, Verb.KILL, Verb.STOP, Verb.PAUSE, Verb.RESUME)
        if is_for_process and self.is_running(name) == (verb is Verb.START):
            return
        self.supervisor.record(SENTENCES[verb].format(name, *delay_ms))
        self._to_undo.discard((name, verb))
        if (undo := UNDO.get(verb)) is Verb.START:
            self._to_undo.discard((name, Verb.RESUME))
        elif undo:
            self._to_undo.add((name, undo))
        if undo:
            self.faults += 1
        if name in self.nodes:
            self._apply_to_node(verb, name, *delay_ms)
        else:
            self.supervisor.apply(name, verb.value, *delay_ms)
            if verb is Verb.STOP:
                self.wait_for_exit(name)

    def wait_for_exit(self, worker: str) -> bool:
        """Wait for a worker's end after SIGTERM.  If that takes too long, kill it as Docker does, and return False."""
        deadline = time.monotonic() + GRACE_S
        while self.is_running(worker):
            if time.monotonic() > deadline:
                self.supervisor.record(f"{worker} is killed, because it still runs {GRACE_S:g} s after SIGTERM.")
                self.supervisor.apply(worker, Verb.KILL.value)
                return False
            time.sleep(POLL_S)
        return True

    def _apply_to_node(self, verb: Verb, name: str, *delay_ms: float) -> None:
        node = self.nodes[name]
        cluster = self.clusters.get(name)
        match verb:
            case Verb.START:
                node.restart()
            case Verb.CUT:
                cluster.partition(node) if cluster else node.link.partition()
            case Verb.SLOW:
                cluster.slow(node, delay_ms=delay_ms[0]) if cluster else node.link.slow(*delay_ms)
            case Verb.ISOLATE:
                node.link.partition()
                self.clusters[name].partition(node)
            case Verb.HEAL:
                node.link.heal()
                if cluster:
                    cluster.heal(node)
            case _:
                getattr(node, verb)()
