"""Which backends of a registry are alive.  There is no socket and no clock here.

Each backend has an *entry* in the registry, with a counter and a time in seconds, its *lease*.  A *heartbeat* writes the
entry again with a higher counter.  An entry with the lease 0 is a *deregistration*: the backend says that it leaves.

A backend stays in the pool for one lease after its counter was last seen to change.  That time is measured by the
balancer's own clock, so no other clock has to show the same time.  A backend sends four heartbeats in a lease, so its
clock may even run at half the speed.

    heartbeats    ● ● ● ✝                          ● ● ●           ● ● ● ●
    registry      ────────────────────             ────── down ──────────────────────
    in the pool   ━━━━━━━━━━━━━━┫                  ━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━
                      └ 1 lease ┘                                  └ 2 leases ┘ no lease ends

Silence proves nothing while the registry is down, and soon after it has returned.  Nor does a missing entry, because a
registry may restart without its data.  Nor does the balancer's own pause, because the backends may have paused with it.
A deregistration is explicit, so it always counts at once.

Source: van Renesse, Minsky and Hayden, "A Gossip-Style Failure Detection Service" (1998), for the heartbeat counters.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from math import inf

from ..config.pools import BACKENDS_MAX
from .entries import Entry
from .file import Backends

GRACE_LEASES = 2
"""After the registry has returned, no backend is removed for this many of its leases."""
KEEP_SECONDS = 60.0
"""The entry of a removed backend stays in the registry for this time, so that other balancers see its last heartbeat."""
FORGET_SECONDS = 2 * KEEP_SECONDS
"""The balancer remembers a removed backend for longer, since a sibling in the key-value store may bring its entry back."""


@dataclass(slots=True)
class Lease:
    """What the balancer knows about one entry."""

    entry: Entry  # as it was last seen
    seconds: int  # the last lease that was not 0
    ends_at: float
    listed: bool = True  # whether the backend belongs in the pool


class Leases:
    """The leases of one pool, by the addresses in the registry."""

    def __init__(self) -> None:
        self._leases: dict[str, Lease] = {}
        self._is_down = False
        self._back_at = -inf  # when the registry last returned from an outage

    def backends(self) -> Backends:
        """Return the backends that belong in the pool, the oldest first."""
        return tuple(lease.entry.backend for lease in self._leases.values() if lease.listed)[:BACKENDS_MAX]

    def registry_failed(self) -> None:
        """Note that heartbeats may not be reaching the registry."""
        self._is_down = True

    def update(self, entries: Mapping[str, Entry], requested_at: float, now: float) -> None:
        """Take the `entries` that the registry held at some moment between `requested_at` and `now`."""
        if self._is_down:
            self._is_down = False
            self._back_at = now
        for address, entry in entries.items():
            self._renew(address, entry, now)

        # The balancer may have been frozen since it asked, so `now` could make every lease look expired.
        for address, lease in list(self._leases.items()):
            grace_ends_at = self._back_at + GRACE_LEASES * lease.seconds
            if requested_at >= max(lease.ends_at, grace_ends_at):
                lease.listed = False
            is_deleted = not lease.listed and address not in entries
            if is_deleted and now > lease.ends_at + FORGET_SECONDS:
                del self._leases[address]

    def _renew(self, address: str, entry: Entry, now: float) -> None:
        """Begin a new lease if `entry` is a new heartbeat, or end the lease if it says that the backend leaves."""
        seconds = entry.lease_seconds
        is_leaving = seconds == 0
        lease = self._leases.get(address)
        if lease is None:
            self._leases[address] = Lease(entry, seconds, ends_at=now + seconds, listed=not is_leaving)
            return

        has_left = lease.entry.lease_seconds == 0
        if has_left and 1 < entry.counter < lease.entry.counter:
            # The registry has lost the deregistration, and shows an older heartbeat.  That starts no lease.
            # If the backend really runs again, it begins at 1, or its next heartbeat changes the counter.
            lease.entry = entry
        elif not is_leaving and entry.counter != lease.entry.counter:  # it is lower if the registry has lost data
            self._leases[address] = Lease(entry, seconds, ends_at=now + seconds)
        elif is_leaving and entry.counter > lease.entry.counter:
            lease.entry = entry
            lease.ends_at = min(lease.ends_at, now)
            lease.listed = False

    def obsolete(self, entries: Mapping[str, Entry], now: float) -> list[str]:
        """Return the addresses among `entries` that may be deleted from the registry."""
        removed = (address for address, lease in self._leases.items() if not lease.listed and address in entries)
        return [address for address in removed if now > self._leases[address].ends_at + KEEP_SECONDS]
