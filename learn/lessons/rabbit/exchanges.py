"""`mini learn exchanges`: the same messages and the same bindings, on a direct, a fanout and a topic exchange."""

from collections.abc import Iterator
from functools import partial

from minirabbit.client import Connection

from ..picture import Cell, Part, Table
from .harness import with_a_broker

TYPES = ("direct", "fanout", "topic")
BINDINGS = ("eu.order", "*.order", "eu.*", "eu.#")
KEYS = ("eu.order", "us.order", "eu.order.paid", "eu", "us.refund")

OPENING = f"""\
An exchange has {len(BINDINGS)} queues, each with one binding.  We publish {len(KEYS)} messages with
different routing keys, and then look into the queues.  We do that once for
each type of exchange.

A row is one message.  Each column on the right is one queue, and is named
after its binding.  "yes" means that the queue has got the message."""
CLOSING = """\
A direct exchange compares the whole key, so * and # are ordinary characters
there.  A fanout exchange ignores keys and bindings: every queue gets all.
A topic exchange reads * as exactly one word, and # as any number of words,
even none.  A message in an empty row is gone, and the publisher gets no error."""


async def route(connection: Connection, kind: str) -> dict[str, list[str]]:
    """Publish one message for each of KEYS.  Return for each binding the keys of the messages in its queue."""
    channel = await connection.channel()
    await channel.declare_exchange("shop", kind)
    for binding in BINDINGS:
        await channel.declare_queue(binding)
        await channel.bind(queue=binding, exchange="shop", routing_key=binding)
    for key in KEYS:
        await channel.publish(b"", exchange="shop", routing_key=key, mandatory=False)

    arrived: dict[str, list[str]] = {binding: [] for binding in BINDINGS}
    for binding in BINDINGS:
        while message := await channel.get(binding, no_ack=True):
            arrived[binding].append(message.routing_key)
    return arrived


def lesson() -> Iterator[Part]:
    """Send the messages through each type of exchange."""
    yield OPENING
    rows: list[list[Cell | str | int]] = []
    for kind in TYPES:
        arrived = with_a_broker(partial(route, kind=kind))
        for key in KEYS:
            cells = [Cell("yes", "green") if key in arrived[binding] else Cell("") for binding in BINDINGS]
            rows.append([kind if key == KEYS[0] else "", key, *cells])
    yield Table("Which queues get a message, by their bindings", ["exchange", "routing key", *BINDINGS], rows)
    yield CLOSING
