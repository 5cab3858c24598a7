"""What a node shows of its inner state: its Merkle trees, its hints, and its copy of one key.

`mini kv status`, `mini kv inspect` and the page of the lab ask every node for these, and compare the responses.  No other
node is asked, and nothing is repaired.  The work depends on the number of partitions, and not on the number of keys.
"""

from collections import Counter, defaultdict
from typing import Any

from .cluster.buckets import UNTYPED, keeps_siblings, quorum_of
from .cluster.ring import Names, without
from .encoding import decode
from .keys import PARTITIONS, bucket_prefix_of, partition_of, position_of
from .node import Node
from .stats import COUNTERS, ring_of
from .versions import Sibling

SIBLINGS_SHOWN = 20
VALUE_BYTES_SHOWN = 60


def status_of(node: Node) -> dict[str, Any]:
    """Return the response to `/admin/status`.  Raises Unavailable if the node has not found its cluster.

    points          how many points each node has on the ring
    first_owners    the first owner of each partition
    hints_for       how many hints wait for each owner; a hint for two owners counts for both
    trees           the root of each partition's tree, grouped by the nodes that must hold the same
    """
    view = node.view
    unreachable = _unreachable(node)
    quorum = quorum_of(view.properties(UNTYPED), {})

    # Each tree is either of a range that this node must hold, or of hints for other nodes.
    roots: dict[Names, dict[int, int]] = defaultdict(lambda: defaultdict(int))
    hints: Counter[Names] = Counter()
    for (partition, n), tree in node.replica.trees.items():
        if not tree.key_count:
            continue
        holders = view.preference(partition, n).holders
        if view.name in holders:
            roots[holders][partition] ^= tree.hash
        else:
            hints[holders] += tree.key_count

    # A hint waits for its unreachable owners.  If there are none, it is about to go to all owners.
    hints_for: Counter[str] = Counter()
    for holders, count in hints.items():
        awaited = unreachable.intersection(holders) or holders
        for name in awaited:
            hints_for[name] += count

    first_owners = [view.preference(partition, quorum.n).owners[0] for partition in range(PARTITIONS)]
    ring = ring_of(node) | {"r": quorum.r, "w": quorum.w, "points": view.ring.points, "first_owners": first_owners}
    return {
        "name": view.name,
        "ring": ring,
        "refilling": view.refilling,
        "keys": len(node.store),
        "tombstones": len(node.replica.tombstones),
        "disk_bytes": node.store.total_bytes,
        "hints": hints.total(),
        "hints_for": dict(sorted(hints_for.items())),
        "counts": {name: node.counts[name] for name in COUNTERS},
        # Some readers of JSON round large numbers, so hashes and actors are hexadecimal texts.
        "trees": [
            {"holders": holders, "roots": {partition: f"{root:x}" for partition, root in each.items()}}
            for holders, each in roots.items()
        ],
    }


def copy_of(node: Node, key: bytes) -> dict[str, Any]:
    """Return the place of a key on the ring, and this node's own copy of it.  Raises KvError.

    stand_ins      for each fallback that this node would use now: the owner that it replaces
    first_actor    this process numbers its actors from here on
    """
    view = node.view
    unreachable = _unreachable(node)
    properties = view.properties(bucket_prefix_of(key))
    owners, _, holders, fallbacks = view.preference(partition_of(key), properties["n_val"])
    replaced_owners = [name for name in owners if name in unreachable and properties["sloppy_quorum"]]
    reachable_fallbacks = without(fallbacks, unreachable)
    vector, siblings = decode(node.replica.read(key))
    return {
        "name": view.name,
        "ring_version": view.version,
        "position": position_of(key) / 2**64,
        "partition": partition_of(key),
        "keeps_siblings": keeps_siblings(properties),
        "owners": holders,
        "fallbacks": fallbacks,
        "unreachable": sorted(unreachable),
        "stand_ins": dict(zip(reachable_fallbacks, replaced_owners, strict=False)),
        "first_actor": f"{node.peers.process:x}",
        "vector": {f"{actor:x}": counter for actor, (counter, _) in vector.items()},
        "sibling_count": len(siblings),
        "siblings": [_shown(sibling) for sibling in siblings[-SIBLINGS_SHOWN:]],
    }


def _unreachable(node: Node) -> set[str]:
    """Return the members for which this node would ask a fallback."""
    dead = without(node.view.ring.members, node.view.up)
    return {*node.peers.down, *node.peers.slow, *dead}


def _shown(sibling: Sibling) -> dict[str, Any]:
    """Return a sibling with the beginning of its value.  The value of a tombstone is None."""
    actor, counter, stamp_us, _, value = sibling
    text = None if value is None else value[:VALUE_BYTES_SHOWN].decode(errors="backslashreplace")
    return {"actor": f"{actor:x}", "counter": counter, "stamp_us": stamp_us, "value": text, "bytes": len(value or b"")}
