"""Tickets, which let a browser into the dashboard without the token on its command line.

All users of a machine can list the arguments of its processes, and a browser keeps its arguments for as long as it runs.
So `mini dashboard` gives it an address with a ticket.  That address redirects to the one with the token, but only once
and only briefly.  An authorization code of OAuth works in the same way.
"""

import secrets
from collections.abc import Callable

LIFETIME_S = 60
"""A browser may need this long to start on a busy machine."""


class Tickets:
    """The tickets that are not used yet.  `now` returns a monotonic time in seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._deadlines: dict[str, float] = {}

    def issue(self) -> str:
        """Return a new ticket."""
        self._forget_expired()
        ticket = secrets.token_hex(16)
        self._deadlines[ticket] = self._now() + LIFETIME_S
        return ticket

    def redeem(self, ticket: str) -> bool:
        """Use up a ticket, and return whether it was valid."""
        self._forget_expired()
        return self._deadlines.pop(ticket, None) is not None

    def _forget_expired(self) -> None:
        now = self._now()
        self._deadlines = {ticket: deadline for ticket, deadline in self._deadlines.items() if deadline > now}
