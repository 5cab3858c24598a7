"""The checker.  It looks into the simulated nodes, and only reads.

votes    A master votes once in an epoch, and its vote is durable before it leaves.  So an epoch has one winner.
writes   In the end, each key is on its slot's master and on the replicas of that master, and nowhere else.  It has each
         acknowledged write once, and no refused one.  Once the faults have begun, a write may be lost for these causes:

    failover     the promoted replica lacked it, or a master acknowledged it although another had a newer claim
    restart      a master held it, and started again without it
    open slot    its slot was moving, and either the move broke off, or one of its two masters was replaced or restarted,
                 or the target's epoch did not beat the source's, or `fix` gave it to another master while clients wrote
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from chaos.redis_cluster.admin import Layout
from chaos.redis_cluster.clients import TAGS, Write
from chaos.redis_ha.invariants import after
from miniredis.cluster.cluster import Cluster
from miniredis.cluster.messages import Type
from miniredis.cluster.view import Node
from simulation.world import Host

Mark = tuple[bytes, int]


def marks_on(node: Cluster) -> Counter[Mark]:
    """Count how often each key of a node holds each number."""
    marks = Counter[Mark]()
    for key, value, _ in node.engine.databases[0].items():
        if not key.endswith((b"counter", b"brief")):
            numbers: Any = bytes(value).strip(b",").split(b",") if isinstance(value, bytes | bytearray) else value
            marks.update((key, int(number)) for number in numbers)
    return marks


class Checker:
    def __init__(self, writes: list[Write]) -> None:
        self.writes = writes
        self.violations: list[str] = []
        self.nodes: dict[str, Cluster] = {}  # of the newest process on each host that has loaded its data
        self.votes: set[tuple[str, int]] = set()
        self.winners: dict[int, str] = {}  # for an epoch
        self.allows_losses = False
        self.excuses: dict[Write, str] = {}  # the cause for which a write may be lost
        self.moving: dict[int, tuple[str, str]] = {}  # for a slot: its source and its target
        self.broken: set[int] = set()  # the slots that were open at the wrong time, until they are fixed

    # -- during the run ---------------------------------------------------------------------------------------------

    def watch(self, host: Host, node: Cluster) -> None:
        """Begin to watch a node that has not loaded its data yet."""
        name = host.name
        send = node.send
        replace_master = node.failover.replace_master

        def sending(nodes: Iterable[Node], type_: Type, **body: Any) -> None:
            if type_ == Type.AUTH_ACK:
                self._voted(host, node.view.current_epoch)
            send(nodes, type_, **body)

        def promoting() -> None:
            old = next(each for each, other in self.nodes.items() if other.view.myself.id == node.view.shard_master.id)
            replace_master()
            self._promoted(name, old)

        node.send, node.failover.replace_master = sending, promoting  # type: ignore[method-assign]
        after(node, "start", lambda: self._started(name, node))

    def _voted(self, host: Host, epoch: int) -> None:
        if (host.name, epoch) in self.votes:
            self.violations.append(f"{host.name} has voted twice in epoch {epoch}")
        self.votes.add((host.name, epoch))
        if not host.disk.read("nodes.conf").endswith(b"lastVoteEpoch %d\n" % epoch):
            self.violations.append(f"{host.name} sends its vote of epoch {epoch}, but a restart would forget it")

    def _promoted(self, name: str, old: str) -> None:
        myself = self.nodes[name].view.myself
        if (winner := self.winners.setdefault(myself.config_epoch, name)) != name:
            self.violations.append(f"{winner} and {name} have both won the election of epoch {myself.config_epoch}")
        self._excuse_lacking("failover", name, [write for write in self.writes if myself.slots >> write.slot & 1])
        self._break_moves_of(old)

    def _started(self, name: str, node: Cluster) -> None:
        before = self.nodes.get(name)
        self.nodes[name] = node
        if before is not None and node.view.myself.is_master:
            held = marks_on(before).keys()
            own = [write for write in self.writes if write.slot in before.keys.by_slot and write.marks <= held]
            self._excuse_lacking("restart", name, own)
            self._break_moves_of(name)

    def _excuse_lacking(self, cause: str, name: str, writes: Iterable[Write]) -> None:
        """Excuse those of `writes` that a node lacks.  A counter does not show which it has, so all of its writes count."""
        held = marks_on(self.nodes[name]).keys()
        self._excuse(cause, (write for write in writes if write.kind == "counter" or not write.marks <= held))

    def _excuse(self, cause: str, writes: Iterable[Write]) -> None:
        if self.allows_losses:
            self.excuses = dict.fromkeys(writes, cause) | self.excuses

    def _break_moves_of(self, name: str) -> None:
        self.broken |= {slot for slot, masters in self.moving.items() if name in masters}

    def acknowledged(self, write: Write) -> None:
        own = self.nodes[write.server].view.myself
        rivals = [node.view.myself for node in self.nodes.values() if node.view.myself.slots >> write.slot & 1]
        if write.slot not in self.moving and any(each.config_epoch > own.config_epoch for each in rivals):
            self._excuse("failover", [write])

    def moved(self, slot: int) -> None:
        """Note that the operator has moved a slot without an error."""
        source, target = (self.nodes[name].view.myself for name in self.moving.pop(slot))
        if target.config_epoch <= source.config_epoch:
            self.broken.add(slot)

    def reassigned(self, slot: int) -> None:
        """Note that `fix` gives a slot to a master that lacks some of its keys.  Clients may create those a second time."""
        if self.allows_losses:
            self.broken.add(slot)

    def fixed(self) -> None:
        """Note that no slot is open any more."""
        self._excuse("open slot", (write for write in self.writes if write.slot in {*self.broken, *self.moving}))
        self.broken.clear()
        self.moving.clear()

    # -- when the cluster is quiet ----------------------------------------------------------------------------------

    def examine(self, layout: Layout) -> Counter[str]:
        """Check the data of all nodes, and return how many acknowledged writes were lost for each cause."""
        marks = {name: marks_on(self.nodes[name]) for name in layout}
        for name, line in layout.items():
            if line.master and marks[name] != marks[line.master]:
                self.violations.append(f"{name} has other data than its master {line.master}")
            if strays := [slot for slot in self.nodes[name].keys.by_slot if not layout[line.master or name].owns(slot)]:
                self.violations.append(f"{name} has keys of the slots {strays}, which are not its own")
        lost = Counter[str]()
        for slot in TAGS:
            owner = next(name for name, line in layout.items() if line.owns(slot))
            writes = [write for write in self.writes if write.slot == slot]
            self.violations += self._wrong_in(slot, self.nodes[owner], writes)
            for write in writes:
                copies = [marks[owner][mark] for mark in write.marks] or [write.outcome == "acknowledged"]
                if max(copies) > (write.outcome != "refused"):
                    self.violations.append(f"{write} is duplicated, or was carried out although it was refused")
                elif write.outcome == "acknowledged" and not min(copies):
                    lost[self.excuses.get(write, "none")] += 1
                    if write not in self.excuses:
                        self.violations.append(f"{write} is lost without a cause")
        return lost

    def _wrong_in(self, slot: int, owner: Cluster, writes: Collection[Write]) -> Iterator[str]:
        """Yield what is wrong with the counter of a slot, and with its keys that have a time to live."""
        database = owner.engine.databases[0]
        tag = f"{{{TAGS[slot]}}}".encode()
        increments = [write for write in writes if write.kind == "counter" and write.outcome != "refused"]
        least = sum(write.outcome == "acknowledged" and write not in self.excuses for write in increments)
        if not least <= (count := int(database.values.get(tag + b"counter", 0))) <= len(increments):
            yield f"the counter of slot {slot} is {count} without a cause; it should be {least} to {len(increments)}"
        for key in (tag + b"expiring", tag + b"brief"):
            if key in database.values and key not in database.expires:
                yield f"{key.decode()} has lost its time to live"
