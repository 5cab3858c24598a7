"""The limit `max.connections`.

A client beyond the limit can connect, but its requests wait until another client has closed its connection.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minikafka.network.client_connection import Client

OVER_LIMIT = "max.connections are being served"


class ConnectionLimit:
    """Counts the clients that are served, and holds those beyond the limit.

    maximum       the number of clients that are served at the same time
    waiting_max   the number of clients that may wait; further connections are closed
    """

    def __init__(self, maximum: int, waiting_max: int) -> None:
        self.maximum = maximum
        self.waiting_max = waiting_max
        self._taken: dict[Client, None] = {}
        self._waiting: dict[Client, None] = {}

    def take(self, client: Client) -> None:
        """Serve `client`, or hold its requests if the limit is reached."""
        if len(self._taken) < self.maximum:
            self._taken[client] = None
        elif len(self._waiting) < self.waiting_max:
            self._waiting[client] = None
            client.hold(OVER_LIMIT)
        else:
            client.abort("max.connections are served, and too many wait")

    def give_back(self, client: Client) -> None:
        """Forget `client`, whose connection has ended, and serve the client that has waited longest."""
        self._waiting.pop(client, None)
        self._taken.pop(client, None)
        while self._waiting and len(self._taken) < self.maximum:
            first = next(iter(self._waiting))
            del self._waiting[first]
            self._taken[first] = None
            first.loop.call_soon(first.resume, OVER_LIMIT)
