"""The state of a limiter service.  ratelimit/service/http_api.py lists the fields."""

from collections.abc import Sequence
from typing import Any

from lab.status.json_api import ask


def read(addresses: Sequence[str], patience_s: float = 1.0, limit: int = 50) -> dict[str, Any]:
    """Return what the service has allowed and denied, its store, and its first `limit` policies.  Raises OSError."""
    status: dict[str, Any] = ask(addresses[0], "/status", patience_s)
    return status | {"policies": status["policies"][:limit], "totals": {"policies": len(status["policies"])}}
