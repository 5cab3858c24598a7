"""Invariants inside the simulated nodes of the key-value store.

A node that drops a copy too early is seldom seen by a client, because other copies hide it.  The watcher sees it at once.
It remembers all that each node has ever stored, reads state, and changes none.
"""

from collections import defaultdict

from kvstore.cluster.buckets import Quorum, n_finder
from kvstore.cluster.ring import Ring
from kvstore.encoding import decode
from kvstore.keys import partition_of
from kvstore.network.peers import Reply
from kvstore.node import Node
from kvstore.replica import Change
from kvstore.storage.record import DROPPED
from kvstore.versions import NOTHING, Sibling, Vector, Versions, covers, join


class Watcher:
    """Looks at every record that any node appends, and at every acknowledgement."""

    def __init__(self) -> None:
        self.violations: list[str] = []
        self._nodes: list[Node] = []
        self._writes: dict[tuple[bytes, int, int], Sibling] = {}
        self._ever_seen: defaultdict[tuple[str, bytes], Vector] = defaultdict(dict)
        self._replaced_unseen: defaultdict[bytes, Vector] = defaultdict(dict)  # a joining node follows such a write too
        self._reaped: defaultdict[bytes, Vector] = defaultdict(dict)

    def watch(self, node: Node) -> None:
        """Begin to watch a node that has just loaded its folder."""
        put = node.store.put
        write = node.coordinator.put
        held = {key: decode(node.replica.read(key)) for keys in node.store.keydir.values() for key in keys}

        def watched_put(partition: int, key: bytes, kind: int, value: bytes) -> tuple[int, int]:
            digests = put(partition, key, kind, value)
            before = held.get(key, NOTHING)
            if key in node.replica.unreadable and self._is_only_owner(node, key):  # a SET may replace that copy unseen
                self._replaced_unseen[key] = join(self._replaced_unseen[key], before.vector)
                before = NOTHING
            held[key] = decode(value)
            if kind == DROPPED:
                self._dropped(node, key, before)
            else:
                self._stored(node.view.name, key, before, held[key])
            return digests

        def watched_write(key: bytes, change: Change, quorum: Quorum, wants_copy: bool, reply: Reply) -> None:
            def on_result(result: object) -> None:
                if isinstance(result, bytes) and self._newest_version() == ring.version and len(ring.members) > 1:
                    self._acknowledged(ring, key, quorum, decode(result))
                reply(result)

            ring = node.view.ring
            write(key, change, quorum, wants_copy, on_result)

        self._check_ring(node)
        self._nodes.append(node)
        node.store.put = watched_put  # type: ignore[method-assign]
        node.coordinator.put = watched_write  # type: ignore[method-assign]

    def _check_ring(self, node: Node) -> None:
        """Check that a node starts with the ring that it had last, unless its disk is new.

        With an older ring, it could drop a tombstone without asking a member that still has the value.
        """
        name = node.view.name
        earlier_runs = [each for each in self._nodes if each.view.name == name]
        version = node.view.ring.version
        if earlier_runs and 0 < version < earlier_runs[-1].view.ring.version:
            self.violations.append(f"{name} has forgotten a change of the ring in a restart")

    def _is_only_owner(self, node: Node, key: bytes) -> bool:
        view = node.view
        return view.preference(partition_of(key), n_finder(view.n_values)(key)).owners == (view.name,)

    def _newest_version(self) -> int:
        return max(node.view.ring.version for node in self._nodes)

    def _has_got(self, name: str, key: bytes, copy: Versions) -> bool:
        return all(covers(self._ever_seen[name, key], sibling) for sibling in copy.siblings)

    def _acknowledged(self, ring: Ring, key: bytes, quorum: Quorum, copy: Versions) -> None:
        """Check that PW of the old owners and PW of the new owners have got an acknowledged write."""
        for each in (ring, ring.moved()):
            owners = each.preference(partition_of(key), quorum.n).owners
            if sum(self._has_got(owner, key, copy) for owner in owners) < min(quorum.pw, len(owners)):
                self.violations.append(f"a write of {key!r} was acknowledged with too few of {owners}")

    def _stored(self, name: str, key: bytes, before: Versions, after: Versions) -> None:
        self._ever_seen[name, key] = join(self._ever_seen[name, key], after.vector)
        replaced = join(after.vector, self._replaced_unseen[key])
        if not all(covers(replaced, sibling) for sibling in before.siblings):
            self.violations.append(f"{name} has overwritten {key!r} with a copy that had not seen its own")
        for sibling in after.siblings:
            if self._writes.setdefault((key, *sibling[:2]), sibling) != sibling:
                self.violations.append(f"two writes of {key!r} have the same dot")
            if sibling.value is not None and covers(self._reaped[key], sibling):
                self.violations.append(f"{name} has revived {sibling.value!r} of {key!r} after its tombstone was gone")

    def _dropped(self, node: Node, key: bytes, copy: Versions) -> None:
        name = node.view.name
        ring = node.view.ring
        holders = ring.preference(partition_of(key), n_finder(node.view.n_values)(key)).holders
        if name in holders:
            self._reaped[key] = join(self._reaped[key], copy.vector)
            if copy.exists:
                self.violations.append(f"{name} has dropped a value of {key!r}, which it owns")
        for owner in holders:
            if not self._has_got(owner, key, copy):
                self.violations.append(f"{name} has dropped a copy of {key!r} that its owner {owner} never got")
