"""Node identity: how a member's data folder is told from a copy, which has the same node name and the same cluster.

A node records the *location* of its folder: the path and the inode.  Its lineage and its generation follow from that.

The *lineage* of a member lists the folders that it has had, each as a hash of its location.  A folder that replaces another
adds itself to the list, and gossip spreads the list.  So a replaced folder is refused, with the deleted keys in it.

    the cluster knows    n3: [a, b]
    a node greets as     n3: [a, b]  or  [a, b, c]    it has the member's folder, or the next one
                         n3: [a]     or  [a, c]       its folder was replaced, or is a copy

The *generation* of a folder rises by one when the folder is found in a new location.  Only nodes of one generation work
together.  So a copy of all folders is a cluster of its own, even while it tries the addresses of the original.  Other
ports alone change nothing.  A single folder that was moved returns to the generation of its cluster if the operator shows
that this is wanted: `--join` or `--dial` leads there, or no address has changed.  Next: network/copies.py.

A lineage travels as a row of the catalog.
"""

import json
from collections.abc import Iterable, Sequence
from typing import Any

from xxhash import xxh3_64_hexdigest

from .buckets import Row, member_prefix
from .cluster_state import GENERATION_AT, catalog_in

Lineage = list[str]

REPLACED = (
    "Another folder has replaced this one as the member {name}, so this one may hold deleted keys.  "
    "Start the node on that folder, or with an empty --dir and --join.  "
    "To use this one all the same, start once with --accept-data-loss"
)


def lineage_in(rows: Iterable[Row], name: str) -> Lineage:
    """Return the lineage of the member `name` in the rows of a catalog.  It is empty if the rows have none."""
    own_prefix = member_prefix(name)
    for prefix, field, _, text in rows:
        if prefix == own_prefix and field == "lineage":
            lineage: Lineage = json.loads(text)
            return lineage
    return []


def next_lineage(rows: Iterable[Row], name: str, location: str) -> Row:
    """Return the row that makes the folder at `location` the next folder of the member `name`.

    The row depends on nothing random.  So a node that crashes before it has saved the row makes the same one again.
    """
    folder = xxh3_64_hexdigest(location.encode(errors="surrogateescape"))
    lineage = [*lineage_in(rows, name), folder]
    clock = len(lineage)  # so the longer lineage wins when catalogs are merged
    return member_prefix(name), "lineage", clock, json.dumps(lineage)


def continues(lineage: Lineage, known: Lineage) -> bool:
    """Return whether `lineage` equals `known`, or only adds folders to it."""
    return lineage[: len(known)] == known


def outranks(lineage: Lineage, other: Lineage) -> bool:
    """Return whether `lineage` wins over `other` in gossip."""
    return (len(lineage), lineage) > (len(other), other)


def generation_in(cluster_state: Sequence[Any]) -> int:
    """Return the generation in the cluster state of a greeting.  An anonymous greeting has none."""
    return int(cluster_state[GENERATION_AT]) if len(cluster_state) > GENERATION_AT else 0


def folder_rejection_reason(
    name: str, cluster_state: Sequence[Any], other: str, its_state: Sequence[Any]
) -> str | None:
    """Return why the folders of two nodes of one cluster do not belong together, or None if they do.

    The two are called `name` and `other`, and each has greeted with its cluster state.
    """
    theirs = catalog_in(its_state)
    ours = catalog_in(cluster_state)
    if not continues(lineage_in(theirs, other), lineage_in(ours, other)):
        return f"A node calls itself {other}, but its folder was replaced or belongs to another copy of this cluster"
    if not continues(lineage_in(ours, name), lineage_in(theirs, name)):
        return f"{other} knows another folder as the member {name}"
    if generation_in(its_state) > generation_in(cluster_state):
        return f"A node calls itself {other}, but runs on a copied or moved folder, so it is kept apart"
    if generation_in(its_state) < generation_in(cluster_state):
        return (
            f"This folder was copied or moved, so it is kept apart from the original {other}.  "
            f"If it is meant to replace the original {name}, start it with --join and the peer port of {other}"
        )
    return None
