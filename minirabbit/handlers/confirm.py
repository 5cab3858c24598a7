"""Class `confirm`, RabbitMQ's own: the publishes of a channel are confirmed.  connections/confirms.py says how."""

from typing import TYPE_CHECKING

from minirabbit.connections.confirms import Confirms
from minirabbit.errors import PreconditionFailed
from minirabbit.handlers.table import handles
from minirabbit.wire.methods import ConfirmSelect, ConfirmSelectOk

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel


@handles(ConfirmSelect)
def select(channel: Channel, method: ConfirmSelect) -> ConfirmSelectOk:
    """Confirm each publish from now on.  A second call changes nothing: the numbering does not restart."""
    if channel.transaction is not None:
        raise PreconditionFailed("cannot switch from tx to confirm mode")
    if channel.confirms is None:
        channel.confirms = Confirms()
    return ConfirmSelectOk()
