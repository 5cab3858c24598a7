"""The options that all members must have alike.  Each member announces its values in the catalog, and compares.

A difference does not stop a node, because the options are changed by restarting one node after the other.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from ..typed_settings import KvSettings
from .buckets import Catalog, Row, member_prefix

SHARED = {
    "allow-mult": "until all agree, all keep siblings, so that no write destroys a value that another node shows",
    "request-timeout": "a late message can bring a deleted key back",
    "resp-bucket": "Redis clients see other keys on each",
}
"""Each option, and what happens while members differ in it."""


def _own_values(settings: KvSettings) -> dict[str, Any]:
    """Return this node's value of each shared option."""
    return {option: getattr(settings, option.replace("-", "_")) for option in SHARED}


def announcement(catalog: Catalog, settings: KvSettings) -> list[Row]:
    """Return the rows that tell the cluster this node's values, or none if the catalog has them already."""
    prefix = member_prefix(settings.name)
    values = _own_values(settings)
    if catalog.own(prefix).get("options") == values:
        return []
    latest = max((clock for _, _, clock, _ in catalog.rows()), default=0)
    return [(prefix, "options", latest + 1, json.dumps(values))]


def disagreements(catalog: Catalog, settings: KvSettings, others: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each option in which one of the members `others` differs from this node, with a warning about it."""
    for name in others:
        theirs = catalog.own(member_prefix(name)).get("options", {})
        for option, ours in _own_values(settings).items():
            if option in theirs and theirs[option] != ours:
                values = f"{json.dumps(theirs[option])} on {name} and {json.dumps(ours)} on {settings.name}"
                yield option, f"--{option} is {values}: {SHARED[option]}.  Give all nodes the same"
