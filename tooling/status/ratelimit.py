"""The state of a limiter service.  ratelimit/service/http_api.py lists the fields."""

from collections.abc import Sequence
from typing import Any

from tooling.status.json_api import ask
from tooling.status.shortening import keep_largest


def read(addresses: Sequence[str], timeout_s: float = 1.0, limit: int = 50) -> dict[str, Any]:
    """Return what the service has allowed and denied, its store, and its `limit` busiest policies.  Raises OSError.

    Denials count first, because a policy that sees every request would otherwise hide those that deny.
    """
    status: dict[str, Any] = ask(addresses[0], "/status", timeout_s)
    policies = status["policies"]
    busiest = keep_largest(policies, limit, lambda policy: (policy["denied"], policy["allowed"]))
    return status | {"policies": busiest, "totals": {"policies": len(policies)}}
