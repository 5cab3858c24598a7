"""The members of a pool: its `backends` in lb.toml, merged with those that service discovery has found.

If both name an address, the discovered entry counts.  If it states no weight, it inherits a positive one from lb.toml.
It never inherits the weight 0 or `standby`, since a pool could then be left without a backend that serves.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ..balancing import ALGORITHMS
from .pools import BackendSettings, PoolSettings


def members_of(settings: PoolSettings, discovered: Sequence[BackendSettings]) -> list[BackendSettings]:
    """Return the backends of a pool, each address once."""
    members = {each.address: each for each in settings.backends}
    positive_weights = {each.address: each.weight for each in settings.backends if each.weight}
    for found in discovered:
        if found.inherits_weight and found.address in positive_weights:
            found = replace(found, weight=positive_weights[found.address])
        members[found.address] = found
    return list(members.values())


def override_warnings(pool: str, settings: PoolSettings, discovered: Sequence[BackendSettings]) -> Iterator[str]:
    """Yield a warning for each weight of 0 and each `standby` in lb.toml that a discovered entry overrides."""
    source = settings.backends_file or "the registry"
    members = {each.address: each for each in discovered}
    for configured in settings.backends:
        member = members.get(configured.address, configured)
        name = f"{pool}/{configured.address}"
        if member.weight and not configured.weight:
            yield f"{name} is not drained, since {source} lists it without weight=0"
        if configured.standby and not member.standby:
            yield f"{name} is a primary, since {source} lists it without standby"


def weight_warnings(pool: str, settings: PoolSettings, discovered: Sequence[BackendSettings]) -> Iterator[str]:
    """Yield a warning if the weights differ, and the algorithm ignores them.  The weight 0 drains under any algorithm."""
    weights = {each.weight for each in members_of(settings, discovered) if each.weight}
    if len(weights) > 1 and settings.algorithm and not ALGORITHMS[settings.algorithm].weighted:
        # least_response_time has no weighted variant, but peak_ewma also goes by the response times.
        variant = "peak_ewma" if settings.algorithm == "least_response_time" else f"weighted_{settings.algorithm}"
        advice = f"; {variant} uses them" if variant in ALGORITHMS else ""
        yield f"the weights in {pool} have no effect with {settings.algorithm}{advice}"
