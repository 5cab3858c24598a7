"""The interface through which a channel uses its connection.

A channel, its consumers and the handlers read no frame and know no handshake.  `Session` (session.py) is their host.
"""

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any, Protocol

from minirabbit.virtual_host import QueueOwner

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.cluster.answers import Answer
    from minirabbit.connections.channel import Channel
    from minirabbit.connections.fair_share import Share
    from minirabbit.definitions.access import User
    from minirabbit.errors import AmqpError
    from minirabbit.queues.consumers import Consumer
    from minirabbit.routing.destinations import Destinations


class Output(Protocol):
    """The way to the client."""

    out: list[bytes]  # the frames that leave at the end of this turn
    unsent_bytes: int  # the size of the deliveries in `out`
    frame_max: int

    @property
    def is_paused(self) -> bool: ...
    def send(self, frames: bytes) -> None: ...
    def throttle(self) -> None: ...


class ChannelHost(Output, QueueOwner, Protocol):
    """The part of a session that its channels may use.  It identifies the client, and it can end a channel."""

    broker: Broker
    name: str
    user: User | None
    destinations: Destinations  # the cached routes of this user
    share: Share  # the work that this client may still cause in this turn
    to_wake: dict[Consumer, None]  # consumers that may have room again
    to_confirm: dict[Channel, None]  # channels with publishes that can be confirmed
    awaited: Answer | None  # in a cluster: what the present method waits for
    released: Answer | None  # in a cluster: done when the queues know that the last channels have ended

    def understands(self, capability: str) -> bool: ...
    def in_pieces(self, items: Collection[Any], work_each: int, handle: Callable[[Any], None]) -> None: ...
    def wait_for_disk(self, batch: int) -> None: ...
    def end_channels(self, *channels: Channel) -> None: ...
    def refuse(self, number: int, payload: bytes, error: AmqpError) -> None: ...
