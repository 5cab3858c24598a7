"""Class `tx`: publishes and acknowledgements that count together, or not at all.

connections/transaction.py keeps them until the commit.
"""

from typing import TYPE_CHECKING

from minirabbit.connections.transaction import Transaction
from minirabbit.errors import PreconditionFailed
from minirabbit.handlers.table import handles
from minirabbit.wire.methods import TxCommit, TxRollback, TxRollbackOk, TxSelect, TxSelectOk

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel


@handles(TxSelect)
def select(channel: Channel, method: TxSelect) -> TxSelectOk:
    """From now on the channel always has a transaction; a new one begins when one ends."""
    if channel.confirms is not None:
        raise PreconditionFailed("cannot switch from confirm to tx mode")
    if channel.transaction is None:
        channel.transaction = Transaction(channel)
    return TxSelectOk()


@handles(TxCommit)
def commit(channel: Channel, method: TxCommit) -> None:
    """Commit the transaction.  `Transaction` sends the reply, once the persistent messages are durable."""
    if channel.transaction is None:
        raise PreconditionFailed("channel is not transactional")
    channel.transaction.commit()


@handles(TxRollback)
def rollback(channel: Channel, method: TxRollback) -> TxRollbackOk:
    """Forget everything.  Messages that were acknowledged since the last commit wait for an acknowledgement again."""
    if channel.transaction is None:
        raise PreconditionFailed("channel is not transactional")
    channel.transaction.roll_back()
    return TxRollbackOk()
