"""Whether an empty node is a member with a new disk, when a cluster greets it that has a member of its name.

The seeds of such a member may be itself or former members, so it must enter the cluster that finds it.  But the name alone
proves nothing: another project's n1 may have got the address of this cluster's dead n3.  So the address decides.

    the cluster's address for our name leads here    the node enters
    its address for another member leads here        the node stays apart
    no member's address leads here                   the cluster has found the node through the name of a seed.
                                                     The node enters if the member of its name is dead

A node without `--join` stops instead of entering.  It may be another project's node with the default name and ports, which
must not get this cluster's data.  Or it may be the member, which must not answer "not found" for the cluster's keys.
"""

import asyncio
from collections.abc import Awaitable, Callable

from serving.background import Background

from ..cluster.cluster_state import ring_in, rumours_in
from ..cluster.membership import DEAD, Address, Rumour, address_text
from ..cluster.view import View
from ..wire.peer import Greeting

SELF_GREETING_TIMEOUT_S = 1.0
"""A node answers its own greeting within this time.  An address that is silent for longer leads elsewhere."""
NAMESAKE = (
    "A running cluster takes this new node for its member {name}.  If it replaces that member, add --join {seed}.  "
    "If not, give it another --peer port"
)


def is_the_member(name: str, rumours: dict[str, Rumour], members_here: list[str]) -> bool:
    """Return whether the empty node `name` is the member of that name.  The addresses of `members_here` lead to it."""
    if members_here:
        return name in members_here
    namesake = rumours.get(name)
    return namesake is None or namesake.status == DEAD


class NewDisk:
    """Lets an empty node enter the cluster whose member it is.

    process     the number by which this process knows its own greeting
    look_at     returns the greeting of the node at an address, or None
    has_seeds   whether the node was started with `--join`
    """

    def __init__(
        self,
        view: View,
        process: int,
        look_at: Callable[[Address], Awaitable[Greeting | None]],
        background: Background,
        has_seeds: bool,
    ) -> None:
        self._has_seeds = has_seeds
        self._view = view
        self._process = process
        self._look_at = look_at
        self._background = background
        self._is_looking = False

    def greeted_by(self, other: Greeting) -> None:
        """Enter the cluster of `other` if this node is its member, now or after a look at the members' addresses."""
        rumours = {name: Rumour(*fields) for name, fields in rumours_in(other.cluster_state).items()}
        own_address = self._view.membership.table[self._view.name].address
        members_here = [name for name, rumour in rumours.items() if tuple(rumour.address) == own_address]
        if members_here:
            self._enter_if_member(other, rumours, members_here)
        elif not self._is_looking:
            self._is_looking = True
            self._background.start(self._look_at_addresses(other, rumours), "the members' addresses")

    async def _look_at_addresses(self, other: Greeting, rumours: dict[str, Rumour]) -> None:
        """Greet each member's address before deciding.  It may be another spelling of ours, such as a host name."""
        try:
            results = await asyncio.gather(*(self._leads_here(rumour.address) for rumour in rumours.values()))
        finally:
            self._is_looking = False
        members_here = [name for name, leads_here in zip(rumours, results, strict=True) if leads_here]
        self._enter_if_member(other, rumours, members_here)

    async def _leads_here(self, address: Address) -> bool:
        """Return whether this very process answers at `address`."""
        try:
            async with asyncio.timeout(SELF_GREETING_TIMEOUT_S):
                found = await self._look_at(address)
        except TimeoutError:
            return False
        return found is not None and found.process == self._process

    def _enter_if_member(self, other: Greeting, rumours: dict[str, Rumour], members_here: list[str]) -> None:
        """Enter the cluster of `other` if this node is its member, unless a seed has brought it into one meanwhile."""
        view = self._view
        may_enter = view.is_unattached and ring_in(other.cluster_state).cluster != view.ring.cluster
        if not may_enter or not is_the_member(view.name, rumours, members_here):
            return
        if self._has_seeds:
            view.enter(other.cluster_state)
        else:
            seed = address_text(rumours[other.name].address)
            view.refuse(NAMESAKE.format(name=view.name, seed=seed))
