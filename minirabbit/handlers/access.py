"""Class `access`: an obsolete way to ask for rights.

Old clients still send it, and RabbitMQ always replies with the same ticket.
"""

from typing import TYPE_CHECKING

from minirabbit.handlers.table import handles
from minirabbit.wire.methods import AccessRequest, AccessRequestOk

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel


@handles(AccessRequest)
def request(channel: Channel, method: AccessRequest) -> AccessRequestOk:
    """Hand out a ticket, which is never checked."""
    return AccessRequestOk(ticket=1)
