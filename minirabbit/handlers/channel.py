"""Class `channel`: how a channel begins and ends, and an old form of flow control."""

from typing import TYPE_CHECKING, Protocol

from minirabbit.connections.channel import Channel
from minirabbit.connections.host import ChannelHost
from minirabbit.errors import ChannelFault, NotAllowed, NotImplemented_
from minirabbit.handlers.table import handles
from minirabbit.wire.methods import ChannelClose, ChannelCloseOk, ChannelFlow, ChannelFlowOk, ChannelOpen, ChannelOpenOk

if TYPE_CHECKING:
    from minirabbit.virtual_host import VirtualHost


class ChannelNumbers(ChannelHost, Protocol):
    """A session with the channel numbers that are in use, and the limit for them."""

    channels: dict[int, Channel]
    closed_channels: dict[int, bool]
    channel_max: int


def open_channel(session: ChannelNumbers, vhost: VirtualHost, number: int) -> None:
    """Open a channel under a number that is free.  Raises NotAllowed if the user or the connection has too many."""
    session.closed_channels.pop(number, None)
    count = len(session.channels) + len(session.closed_channels)
    limit = session.channel_max
    if limit and count >= limit:
        raise NotAllowed(f"number of channels opened ({count}) has reached the negotiated channel_max ({limit})")
    user = session.user
    sessions = session.broker.sessions
    if user is not None and user.limits:
        user.check_channels(sum(len(other.channels) for other in sessions if other.user is user))
    session.channels[number] = Channel(session, vhost, number)
    session.broker.counts.channels_opened += 1
    session.send(ChannelOpenOk().frame(number))


@handles(ChannelOpen)
def open_again(channel: Channel, method: ChannelOpen) -> None:
    """A channel can be opened only once."""
    raise ChannelFault("second 'channel.open' seen")


@handles(ChannelClose)
def close(channel: Channel, method: ChannelClose) -> None:
    """The client ends the channel: its messages go back, and its number is free again."""
    channel.session.end_channels(channel)
    # A returned reply would overtake the channel's last confirms, and no frame may follow Channel.CloseOk.
    channel.send(ChannelCloseOk())


@handles(ChannelFlow)
def flow(channel: Channel, method: ChannelFlow) -> ChannelFlowOk:
    """RabbitMQ never lets a client stop deliveries this way; Basic.Qos is there for that."""
    if not method.active:
        raise NotImplemented_("active=false")
    return ChannelFlowOk(active=True)
