"""The state of minirabbit, read from its management port.  minirabbit/management/summary.py lists the fields."""

import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from tooling.status.json_api import Refused, ask

TOTALS = ("exchanges", "bindings", "queues", "ready", "unacked", "connections", "published", "dead_lettered")


def read(addresses: Sequence[str], timeout_s: float = 1.0, limit: int = 50) -> dict[str, Any]:
    """Return at most `limit` exchanges, bindings and queues, and the totals.  Raises OSError if no node answers.

    An address may be a URL with a user and a password.  The default user is guest.  The first node that serves clients
    counts.  If all are paused, the lists are empty, and `cluster` has the `reason`.
    """
    paused = []
    errors = []
    for address in addresses:
        try:
            found = _read_one(address, timeout_s, limit)
        except OSError as error:
            errors.append(error)
            continue
        if "cluster" not in found or found["cluster"]["serving"]:
            return found
        paused.append(found)
    if not paused:
        raise errors[0]
    return paused[0]


def _read_one(address: str, timeout_s: float, limit: int) -> dict[str, Any]:
    try:
        return dict(ask(address, f"/api/summary?limit={limit}", timeout_s, login="guest:guest"))
    except Refused as refusal:
        if refusal.status == 404:
            raise OSError("this server has no /api/summary, as minirabbit has; try `mini rabbit queues`") from None
        with suppress(ValueError, KeyError, TypeError):  # only a paused node refuses with its view of the cluster
            body = json.loads(str(refusal))
            lists: dict[str, Any] = {name: [] for name in ("alarms", "exchanges", "bindings", "queues")}
            return lists | {"totals": dict.fromkeys(TOTALS, 0), "cluster": body["cluster"] | {"reason": body["reason"]}}
        raise
