"""One published message, as all queues that hold it share it.

A publish arrives in three frames: the method, the content header, the body.  The broker keeps them as they came:

    Basic.Publish   ticket u16 | exchange, routing key | bits      ->  `address`: the two short strings in the middle
    content header  class, weight, body size | flags, properties   ->  `header`: the whole payload
    body frames     joined                                         ->  `body`

Basic.Deliver ends with the same two short strings, and a content header that nobody changed goes out as it came in.  So a
delivery is put together from slices, and the properties are decoded only if a rule asks for one of them.

What differs from queue to queue (was it delivered before, when does it expire) is an `Entry` of queues/entry.py.
"""


class Message:
    """A message and its number in the log.

    address      the exchange and the routing key of the publish, as two short strings in AMQP's encoding
    header       the payload of its content header frame
    body         its body, joined
    persistent   whether delivery-mode is 2
    number       its number in the message log; 0 as long as the log does not hold it
    body_of      the number of the logged message whose body this one shares, or 0; a dead letter has new headers and the old
                 body, which is not written a second time
    dead_letter  whether this broker made it by dead-lettering.  A queue accepts it even if the disk is full
    """

    __slots__ = ("address", "body", "body_of", "dead_letter", "header", "number", "persistent")

    def __init__(self, address: bytes, header: bytes, body: bytes, persistent: bool = False) -> None:
        self.address = address
        self.header = header
        self.body = body
        self.persistent = persistent
        self.number = 0
        self.body_of = 0
        self.dead_letter = False

    @property
    def exchange(self) -> str:
        """The exchange that the message was published to; empty for the default exchange."""
        exchange_end = 1 + self.address[0]  # a short string is one byte with its length, and then its text
        return self.address[1:exchange_end].decode("utf-8", "surrogateescape")

    @property
    def routing_key(self) -> str:
        """The routing key that the message was published with."""
        key_start = 2 + self.address[0]  # after the exchange, and the lengths of both strings
        return self.address[key_start:].decode("utf-8", "surrogateescape")

    @property
    def size(self) -> int:
        """The bytes that the message holds in memory, apart from the interpreter's own."""
        return len(self.address) + len(self.header) + len(self.body)


def address_of(exchange: str, routing_key: str) -> bytes:
    """The exchange and the routing key as two short strings, as `Message.address` holds them."""
    name = exchange.encode("utf-8", "surrogateescape")
    key = routing_key.encode("utf-8", "surrogateescape")
    return b"%c%b%c%b" % (len(name), name, len(key), key)
