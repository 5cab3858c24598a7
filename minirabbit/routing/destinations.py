"""The cache of routes: what a Basic.Publish was resolved to, by its raw payload.  handlers/publish.py fills and reads it."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue
    from minirabbit.routing.exchanges import Exchange


class Destination:
    """The resolved target of a Basic.Publish.

    address   exchange and routing key as they came, for `Message.address`
    queues    where messages go, or None if that differs from message to message
    """

    __slots__ = ("address", "exchange", "key", "mandatory", "queues")

    def __init__(
        self, address: bytes, exchange: Exchange, key: str, mandatory: bool, queues: Sequence[Queue] | None
    ) -> None:
        self.address = address
        self.exchange = exchange
        self.key = key
        self.mandatory = mandatory
        self.queues = queues


class Destinations(dict[bytes, Destination]):
    """The cached destinations of one user in one virtual host, valid for one `version` of its routing.

    exchanges  those that the user may publish to, by their names as short strings
    """

    __slots__ = ("exchanges", "version")

    def __init__(self) -> None:
        super().__init__()
        self.version = -1
        self.exchanges: dict[bytes, Exchange] = {}

    def start_anew(self, version: int) -> None:
        """Empty the cache, because the routing or the permissions have changed."""
        self.clear()
        self.exchanges.clear()
        self.version = version
