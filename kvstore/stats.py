"""The statistics of a node, as `/stats`, `/metrics` and INFO show them.  Where Riak has a name for one, that name is used."""

from collections import Counter
from collections.abc import Callable
from typing import Any

from .cluster.membership import STATUS_NAMES
from .cluster.ring import Ring
from .keys import PARTITIONS
from .node import Node

RIAK_VERSION = "2.2.3"
"""The version by which Riak's clients decide what they may ask."""

COUNTERS = {
    "node_gets_total": "Reads that this node has coordinated.",
    "node_gets_with_siblings": "Reads that found more than one version.",
    "node_puts_total": "Writes and deletes that clients have sent to this node.",
    "coord_redirs_total": "Writes that were passed on to an owner.",
    "quorum_failures": "Requests that did not reach their quorum.",
    "fallback_requests": "Requests that went to a fallback.",
    "read_repairs_total": "Stale replicas that reads have repaired.",
    "hints_delivered": "Copies that were dropped after all their owners had them.",
    "keys_repaired": "Keys that differed in the exchanges which this node began.",
    "copies_received": "Copies that came by handoff or anti-entropy.",
    "tombstones_reaped": "Tombstones that were removed.",
    "files_merged": "Data files that the merge has removed.",
    "damaged_records": "How often the node has found lost or unreadable records.",
    "late_frames": "Frames from other nodes that were refused for their age.",
    "peer_bytes_sent": "Bytes that were sent to other nodes.",
}
GAUGES: dict[str, tuple[str, Callable[[Node], int]]] = {
    "keys": ("Copies on this node, with hints and tombstones.", lambda node: len(node.store)),
    "hints": ("Copies that this node holds for others.", lambda node: node.hints.held.count()),
    "tombstones": ("Deleted keys that are still remembered.", lambda node: len(node.replica.tombstones)),
    "disk_bytes": ("The size of all data files.", lambda node: node.store.total_bytes),
    "live_bytes": ("The bytes that a merge would keep.", lambda node: node.store.live_bytes),
    "ring_version": ("The version of the ring that this node knows.", lambda node: node.view.ring.version),
    "members_down": ("Members that are believed dead.", lambda node: len(node.view.ring.members) - len(node.view.up)),
}


def figures_of(node: Node) -> dict[str, int]:
    """Return the value of every gauge and counter."""
    gauges = {name: read(node) for name, (_, read) in GAUGES.items()}
    counters = {name: node.counts[name] for name in COUNTERS}
    return gauges | counters


def stats_of(node: Node) -> dict[str, Any]:
    """Return the response to `/stats`.  A joining node is in `ring_members` once it has received its ranges."""
    view = node.view
    ring = node.view.ring
    members = sorted(filter(ring.has_joined, ring.members))
    return {
        "nodename": view.name,
        "riak_kv_version": RIAK_VERSION,
        "storage_backend": "riak_kv_bitcask_backend",
        "ring_num_partitions": PARTITIONS,
        "ring_members": members,
        "ring_stable": ring.is_stable and view.name in members,
        "up": [name for name in members if view.membership.is_up(name)],
        "refilling": view.refilling,
        "tree_roots": {name: f"{node.anti_entropy.root(name):016x}" for name in view.others},
        **figures_of(node),
    }


def ring_of(node: Node) -> dict[str, Any]:
    """Return the response to `/admin/ring`: each member with its state and the number of partitions that it owns."""
    view = node.view
    ring = node.view.ring
    owned: Counter[str] = Counter()
    for partition in range(PARTITIONS):
        for owner in view.preference(partition, ring.n_val).owners:
            owned[owner] += 1

    members = []
    for name in sorted(view.membership.table.keys() & ring.members):
        incarnation, status, (host, port) = view.membership.table[name]
        members.append(
            {
                "name": name,
                "state": _state_of(name, ring),
                "status": STATUS_NAMES[status],
                "incarnation": incarnation,
                "address": f"{host}:{port}",
                "partitions": owned[name],
            }
        )
    claimant = ring.claimant if ring.version else None
    return {
        "version": ring.version,
        "n_val": ring.n_val,
        "claimant": claimant,
        "stable": ring.is_stable,
        "members": members,
    }


def _state_of(name: str, ring: Ring) -> str:
    """Return whether the member `name` is "leaving", "joining", or "valid", which is neither."""
    if name not in ring.after:
        return "leaving"
    if name not in ring.before:
        return "joining"
    return "valid"


def unready_reason(node: Node) -> str | None:
    """Return why the node is not healthy, or None if it is."""
    if not node.view.ring.version:
        return "it has not found its cluster"
    if not node.view.ring.has_joined(node.view.name):
        return "it has not joined the ring"
    error = node.store.write_error
    if error:
        return f"it cannot write: {error.strerror}"
    return None
