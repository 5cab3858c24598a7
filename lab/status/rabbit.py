"""The state of minirabbit, read from its management port.  minirabbit/management/summary.py lists the fields."""

from collections.abc import Sequence
from typing import Any

from lab.status.json_api import Refused, ask


def read(addresses: Sequence[str], patience_s: float = 1.0, limit: int = 50) -> dict[str, Any]:
    """Return at most `limit` exchanges, bindings and queues, and the totals.  Raises OSError.

    The address may be a URL with a user and a password.  The default user is guest.
    """
    try:
        return dict(ask(addresses[0], f"/api/summary?limit={limit}", patience_s, login="guest:guest"))
    except Refused as refusal:
        if refusal.status == 404:
            raise OSError("this server has no /api/summary, as minirabbit has; try `mini rabbit queues`") from None
        raise
