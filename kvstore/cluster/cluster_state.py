"""The parts of the cluster state that nodes send each other.

    (ring, rumours about the members, rows of the catalog)                in gossip
    (ring, rumours about the members, rows of the catalog, generation)    in a greeting; identity.py explains generations

The state arrives as plain tuples, so these functions give its parts their names.  Next: view.py merges them.
"""

from collections.abc import Sequence
from typing import Any

from .buckets import Row
from .ring import Ring

RING_AT = 0
RUMOURS_AT = 1
CATALOG_AT = 2
GENERATION_AT = 3


def ring_in(cluster_state: Sequence[Any]) -> Ring:
    """Return the sender's ring."""
    return Ring(*cluster_state[RING_AT])


def rumours_in(cluster_state: Sequence[Any]) -> dict[str, Any]:
    """Return the sender's membership list, which has the fields of a Rumour for each member."""
    rumours: dict[str, Any] = cluster_state[RUMOURS_AT]
    return rumours


def catalog_in(cluster_state: Sequence[Any]) -> Sequence[Row]:
    """Return the rows of the sender's catalog."""
    rows: Sequence[Row] = cluster_state[CATALOG_AT]
    return rows


def without_rumours(cluster_state: Sequence[Any]) -> Any:
    """Return the same state with an empty membership list."""
    return (cluster_state[RING_AT], {}, *cluster_state[CATALOG_AT:])
