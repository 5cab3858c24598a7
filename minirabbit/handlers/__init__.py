"""What each method of a channel does: one file for each class of the protocol, one function for each method.

    table.py       which function carries out which method, and what holds for all of them
    channel.py     flow, close             exchange.py   declare, delete, bind
    access.py      the obsolete request    queue.py      declare, delete, bind, purge
    basic.py       consume, get, ack       publish.py    Basic.Publish, the path that must be fast
    confirm.py     publisher confirms      tx.py         transactions
    written.py     no reply before the change is durable

The methods of class `connection` belong to no channel: they are the states of connections/handshake.py.
"""

from minirabbit.handlers import access, basic, channel, confirm, exchange, queue, tx
from minirabbit.handlers.table import HANDLERS, carry_out

__all__ = ["HANDLERS", "access", "basic", "carry_out", "channel", "confirm", "exchange", "queue", "tx"]
