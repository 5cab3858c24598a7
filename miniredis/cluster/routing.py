"""Routing: a node never forwards a request.  It runs it, or tells the client where to send it.

Each key hashes to one of 16,384 *slots*, and each slot belongs to one master, its *owner*.

    MOVED 12182 127.0.0.1:7002    the slot belongs to that node; the client remembers this
    ASK 12182 127.0.0.1:7002      the slot is moving there, and this key is not here; the client says ASKING there, once
    TRYAGAIN                      the slot is moving, and the request's keys may be split between the two nodes

While a slot moves, each of its keys is on one of two nodes.  The client always asks the old owner first, and the new one
accepts the request only after ASKING.  So no client creates a key there that still exists on the old owner.

Source: Redis 7.2 `cluster.c`, getNodeByQuery and clusterRedirectClient.
"""

from typing import TYPE_CHECKING

from miniredis.cluster.query import Query
from miniredis.cluster.view import Node
from miniredis.keyspace.slots import key_slot

if TYPE_CHECKING:
    from miniredis.cluster.cluster import Cluster

NOT_SERVED = "CLUSTERDOWN Hash slot not served"
CROSSSLOT = "CROSSSLOT Keys in request don't hash to the same slot"
DOWN = "CLUSTERDOWN The cluster is down"
ONLY_READS = "CLUSTERDOWN The cluster is down and only accepts read commands"
TRYAGAIN = "TRYAGAIN Multiple keys request during rehashing of slot"


def refusal(cluster: Cluster, query: Query) -> str | None:
    """Return the error with which this node refuses a request, or None if it runs the request."""
    keys = query.keys
    slot = key_slot(keys[0])
    owner = cluster.view.owner_of(slot)

    # In these cases, another node could not help either.
    if owner is None:
        return NOT_SERVED
    if len(keys) > 1 and any(key_slot(key) != slot for key in keys[1:]):
        return CROSSSLOT
    if not cluster.is_up and not query.is_allowed_while_down:
        return DOWN
    if not cluster.is_up and query.is_write:
        return ONLY_READS

    return _redirection(cluster, query, slot, owner)


def _redirection(cluster: Cluster, query: Query, slot: int, owner: Node) -> str | None:
    """Return MOVED, ASK or TRYAGAIN, or None if this node is the right one.  One of three rules decides."""
    view = cluster.view  # what this node knows of the nodes and their slots
    if slot in view.migrating and owner is view.myself:
        return _as_old_owner(cluster, query, slot)
    if slot in view.importing:
        return _as_new_owner(cluster, query, slot, owner)
    return _as_usual(cluster, query, slot, owner)


def _as_usual(cluster: Cluster, query: Query, slot: int, owner: Node) -> str | None:
    """The owner runs the request.  Its replica may serve a read, if the client has said READONLY."""
    myself = cluster.view.myself
    if owner is myself:
        return None
    if owner is myself.master and query.accepts_replica and not query.is_write:
        return None
    return f"MOVED {slot} {_address(cluster, owner)}"


def _as_old_owner(cluster: Cluster, query: Query, slot: int) -> str | None:
    """The slot is moving away.  Run the request if all its keys are still here, and send the client on if none is."""
    missing = query.missing_keys()
    if not missing:
        return None
    if len(missing) < len(query.keys):
        return TRYAGAIN
    new_owner = cluster.view.migrating[slot]
    return f"ASK {slot} {_address(cluster, new_owner)}"


def _as_new_owner(cluster: Cluster, query: Query, slot: int, owner: Node) -> str | None:
    """The slot is moving here.  Run the request after ASKING, unless one of several keys may not have arrived yet."""
    missing = query.missing_keys()
    if not query.has_said_asking:
        return _as_usual(cluster, query, slot, owner)
    has_several_keys = len(set(query.keys)) > 1
    if missing and has_several_keys:
        return TRYAGAIN
    return None


def _address(cluster: Cluster, node: Node) -> str:
    """Return `host:port` of `node`.  An empty host tells the client to use the host that it has asked."""
    host = cluster.endpoint(node) or ""
    return f"{host}:{node.port}"
