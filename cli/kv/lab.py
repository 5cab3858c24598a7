"""What the lab knows of the store's nodes.  Unlike the ring, it knows the HTTP port of a node that is down."""

from contextlib import suppress
from typing import Any

from lab.control import NotRunning
from lab.finding import nodes_of, running_lab


def lab_nodes() -> list[dict[str, Any]]:
    """Return the rows of `mini ps --json` for the store.  There are none if no lab answers."""
    with suppress(NotRunning):
        if data := running_lab("kv"):
            return nodes_of(data, "kv")
    return []
