"""What a node on a copied or moved folder does about its original.  cluster/identity.py says how it knows that it is one.

    the original runs at the node's last address           the folder is a copy, even if its location does not show that
    the operator leads the node to the original cluster    it becomes the member, or stops if the original still runs
    anything else                                          it works only with the folders that were copied with it

A copy has a higher *generation* than its original.  The *catalog* in a node's greeting lists the folders that each member
has had, so two catalogs show which node knows a later folder.

The copy makes all these decisions.  The original only refuses to talk to it, and so is never disturbed.
"""

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ..cluster.buckets import Row
from ..cluster.cluster_state import catalog_in, rumours_in
from ..cluster.identity import continues, generation_in, lineage_in
from ..cluster.membership import Address, Rumour, address_text
from ..cluster.view import View
from ..wire.peer import Greeting

if TYPE_CHECKING:
    from .peers import Peers

logger = logging.getLogger("kvstore")


async def look_for_original(peers: Peers, address: Address) -> None:
    """Note that the folder is a copy if its node still runs at its last address.  This node will listen at `address`.

    This finds the copies of a whole machine, and those of a folder in which an older version has recorded no location.
    """
    view = peers.view
    if not view.last_address or view.last_address == address:
        return
    if await _member_at(peers, view.last_address, view.name, view.generation):
        view.become_copy(address_text(address))  # the new address stands in for a new location
        view.save()


def has_same_addresses(view: View, other: Greeting) -> bool:
    """Return whether this node and `other` both listen where the other one expects it."""
    ours = view.membership.table
    theirs = rumours_in(other.cluster_state)
    return all(
        name in ours and name in theirs and ours[name].address == Rumour(*theirs[name]).address
        for name in (view.name, other.name)
    )


async def replace_original(peers: Peers, other: Greeting) -> None:
    """Make this node's folder a member of the cluster of `other`, which has an earlier generation, or refuse to go on."""
    view = peers.view
    generation = generation_in(other.cluster_state)
    ours = catalog_in(view.cluster_state())
    theirs = catalog_in(other.cluster_state)
    if other.name != view.name and not _is_up_to_date(theirs, ours, other.name):
        return  # this node has met a copy of `other`, and stays with that

    # Our catalog names a copied folder for this member, and perhaps for others.  Once it spreads, the cluster refuses
    # their original folders.  So none of those originals may be running.
    for name, rumour in rumours_in(other.cluster_state).items():
        host, port = Rumour(*rumour).address
        if _is_up_to_date(theirs, ours, name):
            continue
        running = await _member_at(peers, (host, port), name, generation)
        if running and not _is_up_to_date(catalog_in(running.cluster_state), ours, name):
            view.refuse(
                f"This folder is a copy, and the original {name} runs at {host}:{port}.  "
                "Stop the original, or give the copy no --join and no --dial that leads to it"
            )
            return

    # The cluster may know a later folder of this member.  Our catalog may have changed during the waits above.
    ours = catalog_in(view.cluster_state())
    if not _is_up_to_date(ours, theirs, view.name):
        view.on_replaced(other.cluster_state)
    if not view.refusal and generation < view.generation:  # another connection may have been quicker
        logger.warning(
            "This folder replaces the former one of %s.  If it is a backup, deleted keys can return", view.name
        )
        view.generation = generation
        view.save()


def _is_up_to_date(catalog: Sequence[Row], other_catalog: Sequence[Row], name: str) -> bool:
    """Return whether `catalog` knows all folders that `other_catalog` lists for the member `name`."""
    return continues(lineage_in(catalog, name), lineage_in(other_catalog, name))


async def _member_at(peers: Peers, address: Address, name: str, generation: int) -> Greeting | None:
    """Return the greeting of the node at `address` if it is the member `name` of the given generation, or else None."""
    other = await peers.look_at(address)
    if other is None or not peers.is_of_this_cluster(other):
        return None
    return other if other.name == name and generation_in(other.cluster_state) == generation else None
