"""How often a sentinel does what, and how long it waits."""

from dataclasses import dataclass


@dataclass
class Periods:
    """Milliseconds, with the values of the real sentinel.  SENTINEL DEBUG changes them."""

    info_period: int = 10_000
    ping_period: int = 1000
    ask_period: int = 1000  # between two questions to another sentinel, whether the master is down
    publish_period: int = 2000  # between two hellos
    tilt_trigger: int = 2000  # a longer gap between two ticks begins TILT
    tilt_period: int = 30_000
    slave_reconf_timeout: int = 10_000
    min_link_reconnect_period: int = 15_000
    election_timeout: int = 10_000
