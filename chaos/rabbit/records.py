"""What the clients write down: each message, each delivery, each consumer, and each end of the server.

checker.py judges these records, and explains the words *settle* and *incarnation*.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from chaos.frame import Violated
from chaos.rabbit.queues import Queue, Route

NO_ACK = "no-ack"
"""The settlement of a delivery to a consumer with `no-ack`.  The server settles it as soon as it has sent it."""


@dataclass(eq=False)
class Message:
    """One message as its publisher knows it.

    stream       the name of the publisher's channel; only messages of one channel have an order
    incarnation  that of the server, in which it was published
    answer       the confirm: "ack", "nack" or "rollback"; it is empty until the server has replied
    returned     whether it came back as unroutable
    """

    name: bytes
    stream: str
    serial: int
    route: Route
    body: bytes
    persistent: bool
    priority: int
    ttl_s: float | None
    incarnation: int
    sent_at: float
    answer: str = ""
    answered_at: float = 0.0
    returned: bool = False


@dataclass(eq=False)
class Delivery:
    """One message as one consumer got it.

    flagged      whether it had the flag `redelivered`
    asked_at     the earliest time at which the server can have sent it; before that, the prefetch limit was reached
    sequence     its sequence number among all methods that the connection has received
    returns      the `x-delivery-count` of a quorum queue
    death        why it was dead-lettered, according to `x-death`; empty if it is no dead letter
    settled      "ack", "reject", "requeue" or NO_ACK; empty while it is not settled
    certain      the sequence number of the first reply which proves that the server has received the settlement
    """

    message: Message
    queue: Queue
    reader: Reader
    at: float
    asked_at: float
    sequence: int
    flagged: bool
    returns: int
    death: str
    settled: str = ""
    certain: int | None = None
    certain_at: float = 0.0


@dataclass(eq=False)
class Reader:
    """The history of one consumer on one connection.  `alone` says whether it is an exclusive consumer."""

    queue: Queue
    incarnation: int
    alone: bool
    prefetch: int
    began_at: float
    ended_at: float | None = None
    clean: bool = False  # whether it was cancelled properly, so that no delivery was in flight
    released: list[float] = field(default_factory=list)  # the times of its settlements; each made room for a delivery
    deliveries: list[Delivery] = field(default_factory=list)
    unsure: list[Delivery] = field(default_factory=list)  # settled, and the server has answered nothing since

    def asked_at(self) -> float:
        """Return the moment since which the consumer has had room for the next delivery.  Raises Violated if it has none."""
        missing = len(self.deliveries) - self.prefetch
        if self.prefetch and missing >= len(self.released):
            raise Violated(f"a consumer of {self.queue.name!r} got more than its prefetch of {self.prefetch}")
        return self.began_at if not self.prefetch or missing < 0 else self.released[missing]

    def settle(self, deliveries: Iterable[Delivery], how: str, now: float) -> None:
        """Note that the consumer has sent an ack, a reject or a nack for `deliveries`."""
        for delivery in deliveries:
            delivery.settled = how
            self.released.append(now)
            self.unsure.append(delivery)

    def answered(self, sequence: int, now: float) -> None:
        """Note that the server has answered a request about the queue, so it has received all earlier settlements."""
        for delivery in self.unsure:
            delivery.certain = sequence
            delivery.certain_at = now
        self.unsure.clear()


@dataclass(frozen=True)
class Strike:
    """The fault that ended one incarnation of the server.  `how` is "kill", "power_failure" or "stop".

    may_be_clean   whether a crash came during a graceful shutdown, which may have written its last record by then
    """

    how: str
    at: float
    may_be_clean: bool = False
