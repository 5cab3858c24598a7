"""The hosts of a chaos test are its workers and the nodes of its servers.  The same verbs apply to both."""

import time
from collections.abc import Collection
from typing import Any, NamedTuple

from mini_infra.testing.cluster import POLL_S, Cluster
from mini_infra.testing.remote import Remote
from mini_infra.testing.server import Server

VERBS = {
    # verb: its sentence in the timeline, the verb that ends it
    "kill": ("{} is killed.", "start"),
    "stop": ("{} is shut down gracefully.", "start"),
    "pause": ("{} is frozen.", "resume"),
    "cut": ("{} is cut off.", "heal"),
    "isolate": ("{} is cut off from its peers and its clients.", "heal"),
    "slow": ("{} is delayed by {:g} ms.", "heal"),
    "start": ("{} starts again.", ""),
    "resume": ("{} goes on.", ""),
    "heal": ("{} is reachable again.", ""),
}
GRACE_S = 10.0


class State(NamedTuple):
    """What the supervisor knows.  The fields from `aims` on count from the beginning of `faults()`."""

    running: list[str]
    starting: list[str]  # the workers that have not connected since their last start
    unconnected: dict[str, int]  # the workers that have never connected, and how often each has exited
    aims: dict[str, list[int]]  # the aimed kills that are still to come
    seen: list[str]  # the operations that the victims have sent
    hit: list[str]  # the moment of each aimed kill
    unreadable: dict[str, str]  # the protocols whose frames were not followed, and why
    activity: int  # grows while the workers have work


class Hosts:
    """The hosts by their names, and the faults that they have."""

    def __init__(self, supervisor: Remote) -> None:
        self.ask = supervisor.ask
        self.workers: list[str] = []
        self.nodes: dict[str, Server] = {}
        self.clusters: dict[str, Cluster[Any]] = {}  # of the nodes that have peers
        self.protocols: set[str] = set()
        self.faults = 0  # how many have hit
        self._to_undo: set[tuple[str, str]] = set()  # for each present fault, its host and the verb that ends it

    def state(self) -> State:
        return State(**self.ask("state"))

    def selected(self, names: Collection[str]) -> list[str]:
        """Return `names`, or all hosts if there are none.  Raises ValueError for an unknown name."""
        known = [*self.workers, *self.nodes]
        if unknown := [name for name in names if name not in known]:
            raise ValueError(f"{unknown[0]!r} is no host of this test; its hosts are {known}")
        return list(names or known)

    def is_running(self, name: str) -> bool:
        return bool(self.nodes[name].pid) if name in self.nodes else name in self.state().running

    def is_healthy(self, name: str) -> bool:
        return self.is_running(name) and name not in dict(self._to_undo)

    def apply(self, verb: str, name: str, *delay_ms: float) -> None:
        """Apply a verb to a host, and note it in the timeline.  Only a dead host can start, and it gets no signal."""
        if verb in ("start", "kill", "stop", "pause", "resume") and self.is_running(name) == (verb == "start"):
            return
        sentence, undo = VERBS[verb]
        self.ask("tell", sentence.format(name, *delay_ms))
        self._to_undo.discard((name, verb))
        if undo == "start":
            self._to_undo.discard((name, "resume"))
        elif undo:
            self._to_undo.add((name, undo))
        self.faults += bool(undo)
        (self._apply_to_node if name in self.nodes else self._apply_to_worker)(verb, name, *delay_ms)

    def _apply_to_worker(self, verb: str, name: str, *delay_ms: float) -> None:
        self.ask("worker", name, verb, *delay_ms)
        deadline = time.monotonic() + GRACE_S
        while verb == "stop" and self.is_running(name):
            if time.monotonic() > deadline:
                self.ask("tell", f"{name} is killed, because it still runs {GRACE_S:g} s after SIGTERM.")
                self.ask("worker", name, "kill")
            time.sleep(POLL_S)

    def _apply_to_node(self, verb: str, name: str, *delay_ms: float) -> None:
        node, cluster = self.nodes[name], self.clusters.get(name)
        match verb:
            case "start":
                node.restart()
            case "cut":
                cluster.cut(node) if cluster else node.link.cut()
            case "slow":
                cluster.slow(node, delay_ms=delay_ms[0]) if cluster else node.link.slow(*delay_ms)
            case "isolate":
                node.link.cut()
                self.clusters[name].cut(node)
            case "heal":
                node.link.heal()
                if cluster:
                    cluster.heal(node)
            case _:
                getattr(node, verb)()
