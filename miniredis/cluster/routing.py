"""Routing: a node never forwards a request.  It runs it, or tells the client where to send it.

Each key hashes to one of 16,384 *slots*, and each slot belongs to one master, its *owner*.

    MOVED 12182 127.0.0.1:7002    the slot belongs to that node; the client remembers this
    ASK 12182 127.0.0.1:7002      the slot is moving there, and this key is not here; the client says ASKING there, once
    TRYAGAIN                      the slot is moving, and the request's keys may be split between the two nodes

While a slot moves, each of its keys is on one of two nodes.  The client always asks the old owner first, and the new one
accepts the request only after ASKING.  So no client creates a key there that still exists on the old owner.

Source: Redis 7.2 `cluster.c`, getNodeByQuery and clusterRedirectClient.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from miniredis.command import Command, Flag
from miniredis.errors import Redirection, RedisError
from miniredis.keyspace.slots import key_slot
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.cluster.cluster import Cluster
    from miniredis.session import Session

NOT_SERVED = "CLUSTERDOWN Hash slot not served"
CROSSSLOT = "CROSSSLOT Keys in request don't hash to the same slot"
DOWN = "CLUSTERDOWN The cluster is down"
ONLY_READS = "CLUSTERDOWN The cluster is down and only accepts read commands"
TRYAGAIN = "TRYAGAIN Multiple keys request during rehashing of slot"

SHARD_CHANNELS = {"spublish": slice(1, 2), "ssubscribe": slice(1, None), "sunsubscribe": slice(1, None)}
"""The commands whose channels belong to slots as keys do, and where they name them."""

IN_SCRIPT = {
    ONLY_READS: "ERR Script attempted to execute a write command while the cluster is down and readonly",
    DOWN: "ERR Script attempted to access a key while the cluster is down",
}
"""A script has begun to run, so it cannot be redirected.  It gets these errors, or else NOT_LOCAL."""
NOT_LOCAL = "ERR Script attempted to access a non local key in a cluster node"


def refusal(cluster: Cluster, client: Session, command: Command, keys: Sequence[bytes]) -> str | None:
    """Return the error for a request on `keys`, or None if it runs here.  The first rule that applies decides."""
    view = cluster.view  # what this node knows of the nodes and their slots
    settings = cluster.settings
    slot = key_slot(keys[0])
    owner = view.owner_of(slot)
    is_channel = command.name in SHARD_CHANNELS

    # No node may run the request.
    if owner is None:
        return NOT_SERVED
    if any(key_slot(key) != slot for key in keys[1:]):
        return CROSSSLOT
    if not cluster.is_up:
        may_read = (
            settings.cluster_allow_pubsubshard_when_down if is_channel else settings.cluster_allow_reads_when_down
        )
        if not may_read:
            return DOWN
        if client.flags_of(command) & Flag.WRITE:
            return ONLY_READS

    # The slot is moving.  MIGRATE moves the keys, so it runs at either end.
    target = view.migrating.get(slot) if owner is view.myself else None
    is_old_owner = target is not None
    is_new_owner = not is_old_owner and slot in view.importing
    if is_old_owner or is_new_owner:
        missing = [] if is_channel else [key for key in keys if not _is_here(client, key)]
        if command.name == "migrate":
            return None
        if target is not None:
            return _refusal_of_old_owner(
                keys, missing, ask=f"ASK {slot} {cluster.endpoint(target) or ''}:{target.port}"
            )
        # Without ASKING, the new owner is like any other node that does not own the slot.  RESTORE-ASKING implies it.
        if client.asking or command.flags & Flag.ASKING:
            return _refusal_of_new_owner(keys, missing)

    # The usual case: the owner runs the request.  Its replica may serve reads to a client that has said READONLY.
    if owner is view.myself:
        return None
    may_use_replica = owner is view.myself.master and (client.reads_replica or is_channel)
    if may_use_replica and not client.flags_of(command) & Flag.WRITE:
        return None
    return f"MOVED {slot} {cluster.endpoint(owner) or ''}:{owner.port}"


def _refusal_of_old_owner(keys: Sequence[bytes], missing: list[bytes], ask: str) -> str | None:
    """The old owner runs a request if it still has all keys, and sends the client on if it has none."""
    if not missing:
        return None
    return ask if len(missing) == len(keys) else TRYAGAIN


def _refusal_of_new_owner(keys: Sequence[bytes], missing: list[bytes]) -> str | None:
    """The new owner runs a request after ASKING, unless it has several keys and one of them may not have arrived yet."""
    has_several_keys = len(set(keys)) > 1
    return TRYAGAIN if missing and has_several_keys else None


def _is_here(client: Session, key: bytes) -> bool:
    """Return whether `key` exists.  A key that MIGRATE is sending counts even if it has expired."""
    # The copy of such a key may not have arrived yet, so the client must not be sent to the new owner.
    return key in client.engine.keys_in_flight or client.database.peek(key) is not None


def check(cluster: Cluster, session: Session, command: Command, request: Request) -> None:
    """Raise RedisError unless `request` runs here.  EXEC is judged by the keys of all queued commands together."""
    requests = session.transaction if command.name == "exec" else [(command, request)]
    keys = [key for queued in requests for key in keys_of(*queued)]
    if not keys:
        return
    text = refusal(cluster, session, command, keys)
    if text:
        raise Redirection(text)


def check_in_script(cluster: Cluster, caller: Session, command: Command, request: Request) -> int | None:
    """Raise RedisError unless a script may run `request` here.  Return its slot, or None if it has no keys."""
    keys = keys_of(command, request)
    if not keys:
        return None
    if not cluster.serves(command, request):  # a quick check, which is true if the request surely runs here
        text = refusal(cluster, caller, command, keys)
        if text:
            raise RedisError(IN_SCRIPT.get(text, NOT_LOCAL))
    return key_slot(keys[0])


def keys_of(command: Command, request: Request) -> Sequence[bytes]:
    """Return the keys or shard channels of `request`.  A malformed one has none, and gets its command's own error."""
    if command.name in SHARD_CHANNELS:
        return request[SHARD_CHANNELS[command.name]]
    try:
        keys = command.keys(request)
    except RedisError:
        return ()
    if command.runs_program:  # a script or a function
        announced = int(request[2])  # EVAL script numkeys key ...
        if len(keys) < announced:
            return ()
    return keys
