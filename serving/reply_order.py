"""Responses that are ready in any order, sent in the order of their requests.

    requests     1   2   3   4        a fetch that waits (1) holds back 2 and 3, which are ready;
    ready            x   x            when it is filled, all three leave in one write
    sent         -   -   -   -

Kafka guarantees this order on each connection.  Redis has it anyway, since it runs one command at a time.  An AMQP
delivery or a RESP push is not a response and needs no slot.  Waiting responses use memory, so a server can hold its
connection when `len` or `waiting_bytes` grows too large.

Source: Kafka protocol guide, "Network": one connection's requests are answered in the order they were sent.
"""

from collections import deque
from collections.abc import Callable

Piece = bytes | bytearray | memoryview
Answer = Piece | list[Piece]
"""A response in one piece, or in several that need not be joined: a head of ours, and a buffer from a file."""


class Slot:
    """The position of one response in the order.  Fill it once; b"" where no response is to be sent (Kafka's acks=0)."""

    __slots__ = ("_order", "data")

    def __init__(self, order: ReplyOrder) -> None:
        self._order = order
        self.data: Answer | None = None

    def fill(self, data: Answer) -> None:
        assert self.data is None, "a slot is filled once"
        self.data = data
        self._order._filled(self)


class ReplyOrder:
    """One connection's slots.  `send` gets the pieces that may leave, one by one: it gathers them for one write."""

    def __init__(self, send: Callable[[Piece], None]) -> None:
        self.send = send
        self.waiting_bytes = 0
        self._slots: deque[Slot] = deque()

    def __len__(self) -> int:
        """Return the number of requests whose responses have not been sent yet."""
        return len(self._slots)

    def reserve(self) -> Slot:
        """Return the next slot in the order.  Call this when the request is read."""
        slot = Slot(self)
        self._slots.append(slot)
        return slot

    def discard(self) -> None:
        """Drop all slots, because the client is gone.  Responses that are filled in later are not sent."""
        self._slots.clear()
        self.waiting_bytes = 0

    def _filled(self, slot: Slot) -> None:
        slots = self._slots
        assert slot.data is not None
        if not slots or slots[0] is not slot:
            if slots:
                self.waiting_bytes += size_of(slot.data)
            return
        slots.popleft()
        self._send(slot.data)

        # Send the responses that have waited for this one.
        while slots:
            data = slots[0].data
            if data is None:
                break
            slots.popleft()
            self.waiting_bytes -= size_of(data)
            self._send(data)

    def _send(self, data: Answer) -> None:
        if isinstance(data, list):
            for piece in data:
                self.send(piece)
        elif data:
            self.send(data)


def size_of(answer: Answer) -> int:
    """Return the bytes in all pieces of a response."""
    return sum(map(len, answer)) if isinstance(answer, list) else len(answer)
