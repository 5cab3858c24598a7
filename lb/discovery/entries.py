"""What a registry holds about one backend, and how that is written.

    10.0.0.7:8000   counter=17 lease=10 weight=3 standby

Each heartbeat raises the counter.  An entry holds no time of day, so the clocks of the machines need not agree.
"""

import re
from functools import lru_cache
from typing import NamedTuple

from ..config.pools import BACKENDS_MAX, BackendSettings
from .file import read_backend

LEASE_SECONDS = 10
LEASE_SECONDS_MIN = 3
LEASE_SECONDS_MAX = 3600
ENTRY = re.compile(
    r"counter=(?P<counter>\d{1,18}) lease=(?P<lease>\d{1,4})(?P<options>(?: [a-z0-9=]{1,20}){0,2})", re.ASCII
)


class Entry(NamedTuple):
    """The last heartbeat of a backend.  A backend that leaves sends a lease of 0 seconds."""

    backend: BackendSettings
    counter: int
    lease_seconds: int

    def __str__(self) -> str:
        has_no_weight = self.backend.inherits_weight and self.backend.weight == 1
        weight = "" if has_no_weight else f" weight={self.backend.weight}"
        standby = " standby" if self.backend.standby else ""
        return f"counter={self.counter} lease={self.lease_seconds}{weight}{standby}"


def read_entry(address: str, text: str) -> Entry:
    """Return the entry that a registry holds under `address`.  Raises ValueError."""
    found = ENTRY.fullmatch(text)
    if found is None:
        raise ValueError("expected counter=NUMBER lease=SECONDS, and perhaps weight=NUMBER and standby")
    lease_seconds = int(found["lease"])
    if lease_seconds and not LEASE_SECONDS_MIN <= lease_seconds <= LEASE_SECONDS_MAX:
        raise ValueError(f"a lease has {LEASE_SECONDS_MIN} to {LEASE_SECONDS_MAX} seconds")
    backend = registered_backend(address, *found["options"].split())
    return Entry(backend, int(found["counter"]), lease_seconds)


@lru_cache(2 * BACKENDS_MAX)
def registered_backend(address: str, *options: str) -> BackendSettings:
    """Return a backend that may be listed in a registry.  Raises ValueError."""
    # Whoever writes to the registry must not reach the sockets of the balancer's machine.
    if address.startswith("unix:"):
        raise ValueError("a registry lists no Unix sockets")
    return read_backend(address, *options)
