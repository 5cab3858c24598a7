"""The state of a balancer, read from its admin port.  lb/admin/status.py lists the fields."""

from collections.abc import Sequence
from typing import Any

from tooling.status.json_api import ask
from tooling.status.shortening import keep_largest

ADDRESSES_MAX = 100


def read(addresses: Sequence[str], timeout_s: float = 1.0, limit: int = 100) -> dict[str, Any]:
    """Return the pools, each with its `limit` backends of the highest weight, and the `addresses` of all.  Raises OSError."""
    status = ask(addresses[0], "/api/status", timeout_s)
    members = dict.fromkeys(backend["address"] for pool in status["pools"] for backend in pool["backends"])
    return with_shares(status, limit) | {"addresses": list(members)[:ADDRESSES_MAX]}


def with_shares(status: dict[str, Any], limit: int | None = None) -> dict[str, Any]:
    """Add each pool's totals, and each backend's share of its pool's requests since the start.  Returns `status`."""
    for pool in status["pools"]:
        backends = pool["backends"]
        requests = sum(backend["requests"] for backend in backends)
        serving = sum(backend["serving"] for backend in backends)
        pool["totals"] = {"backends": len(backends), "serving": serving, "requests": requests}
        if limit is not None:
            # Choose by weight.  The counts of requests keep changing, so a list that followed them would flicker.
            backends = keep_largest(backends, limit, lambda backend: backend["weight"])
        pool["backends"] = [each | {"share": round(each["requests"] / (requests or 1), 3)} for each in backends]
    return status
