"""The queues of the scenario, as a table: how each is declared, and what happens to its messages by design.

    publish to        arrives in            is dead-lettered to
    news (fanout)     jobs copy ledger      jobs: rejected -> graves
    fresh             fresh                 expired -> graves          each message has a time to live of its own
    delay             delay                 expired -> due             a retry loop: nobody consumes `delay`
    short             short                 overflow -> graves         x-max-length, the oldest goes
    trials            trials                requeued too often -> graves      a quorum queue with a delivery limit
    claims            claims                expired, rejected -> gate  a quorum queue with at-least-once; `gate` is soon full
    strict            strict                                           x-max-length, the newest is refused
    ranks             ranks                                            priorities
    gifts             gifts                                            consumers with no-ack
    nowhere           no queue: a mandatory message is returned
    market (topic)    europe stocks bonds                              by their patterns: see TOPICS

`ranks` and `gifts` are reached through the exchange `amq.direct`, and the other single queues through the default exchange.
`graves` is the dead-letter exchange.  It is a fanout, so the queues `dead` and `archive` share the body of each dead letter.

Source: RabbitMQ documentation, "Queues", "Dead Letter Exchanges", "Time-To-Live and Expiration", "Queue Length Limit",
"Priority Queue Support", "Quorum Queues".  Next: clients.py publishes and consumes.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from chaos.rabbit.wire import Client

DEAD_LETTER_EXCHANGE = "graves"
NEWS = "news"
MARKET = "market"
DIRECT = "amq.direct"
MAX_PRIORITY = 5


@dataclass(frozen=True)
class Queue:
    """One durable queue.

    ttl_s            its `x-message-ttl`, in seconds
    max_length       its `x-max-length`
    rejects_publish  whether the newest is refused when the queue is full; otherwise the oldest is dropped
    delivery_limit   its `x-delivery-limit`, or None
    at_least_once    whether it gets dead letters at least once; their source holds them until there is room
    has_priorities   whether it is a priority queue
    ordered          whether its messages come in the order in which they were published; dead letters need not
    readers          "crowd": several consumers share it; "alone": one exclusive consumer; "auto_ack": consumers with
                     `no-ack`; "single": several consumers, of which one is active; "nobody": it is read at the end only
    home             in a cluster, the node of a classic queue; its consumers are cancelled when that node is down
    pattern          the key with which it is bound to the topic exchange, if it is
    """

    name: str
    readers: str = "crowd"
    dead_letter_queues: tuple[str, ...] = ()
    ttl_s: float | None = None
    max_length: int | None = None
    rejects_publish: bool = False
    delivery_limit: int | None = None
    has_priorities: bool = False
    ordered: bool = True
    arguments: Mapping[str, object] = field(default_factory=dict)
    at_least_once: bool = False
    home: int = 0
    pattern: str = ""

    @property
    def quorum(self) -> bool:
        return self.arguments.get("x-queue-type") == "quorum"

    @property
    def has_auto_ack(self) -> bool:
        """Whether the queue's consumers use `no-ack`, so that a message is settled as soon as it is sent."""
        return self.readers == "auto_ack"


DEAD_LETTERING: dict[str, object] = {"x-dead-letter-exchange": DEAD_LETTER_EXCHANGE}
"""The arguments of a queue that dead-letters to DEAD_LETTER_EXCHANGE."""
DEAD_LETTER_QUEUES = ("dead", "archive")
"""The queues that are bound to DEAD_LETTER_EXCHANGE."""
DELAY_S = 1.5
SHORT = 8
STRICT = 5
GATE = 2
CLAIM_S = 0.2

QUEUES = {
    queue.name: queue
    for queue in (
        Queue("jobs", dead_letter_queues=DEAD_LETTER_QUEUES, arguments=DEAD_LETTERING),
        Queue("copy", "alone"),
        Queue("ledger", "nobody"),
        Queue("fresh", "alone", dead_letter_queues=DEAD_LETTER_QUEUES, arguments=DEAD_LETTERING),
        Queue(
            "delay",
            "nobody",
            dead_letter_queues=("due",),
            ttl_s=DELAY_S,
            arguments={
                "x-message-ttl": int(DELAY_S * 1000),
                "x-dead-letter-exchange": "",
                "x-dead-letter-routing-key": "due",
            },
        ),
        Queue("due", "alone"),
        Queue(
            "short",
            dead_letter_queues=DEAD_LETTER_QUEUES,
            max_length=SHORT,
            arguments={**DEAD_LETTERING, "x-max-length": SHORT},
        ),
        Queue(
            "trials",
            dead_letter_queues=DEAD_LETTER_QUEUES,
            delivery_limit=2,
            arguments={**DEAD_LETTERING, "x-queue-type": "quorum", "x-delivery-limit": 2},
        ),
        Queue(
            "claims",
            dead_letter_queues=("gate",),
            ttl_s=CLAIM_S,
            delivery_limit=2,
            arguments={
                "x-queue-type": "quorum",
                "x-delivery-limit": 2,
                "x-message-ttl": int(CLAIM_S * 1000),
                "x-overflow": "reject-publish",
                "x-dead-letter-strategy": "at-least-once",
                "x-dead-letter-exchange": "",
                "x-dead-letter-routing-key": "gate",
            },
        ),
        Queue(
            "gate",
            "nobody",
            max_length=GATE,
            rejects_publish=True,
            ordered=False,
            at_least_once=True,
            arguments={"x-max-length": GATE, "x-overflow": "reject-publish"},
        ),
        Queue(
            "strict",
            max_length=STRICT,
            rejects_publish=True,
            arguments={"x-max-length": STRICT, "x-overflow": "reject-publish"},
        ),
        Queue("ranks", "alone", has_priorities=True, arguments={"x-max-priority": MAX_PRIORITY}),
        Queue("gifts", "auto_ack"),
        Queue("europe", "alone", pattern="stock.eu.*"),
        Queue("stocks", "alone", pattern="stock.#"),
        Queue("bonds", "alone", pattern="#.bonds"),
        Queue("dead", ordered=False),
        Queue("archive", "nobody", ordered=False),
    )
}


@dataclass(frozen=True)
class Route:
    """Where publishers send to, and the queues that must get it."""

    exchange: str
    key: str
    queues: tuple[str, ...]


TOPICS = {
    "stock.eu.bonds": ("europe", "stocks", "bonds"),
    "stock.us.bonds": ("stocks", "bonds"),  # a plain word matches only itself
    "stock.eu": ("stocks",),  # `*` needs a word
    "stock.eu.bonds.long": ("stocks",),  # `*` takes only one word, and a pattern must match the whole key
    "stock": ("stocks",),  # `#` needs no word, at the end of a pattern
    "bonds": ("bonds",),  # or at its beginning
    "old.stock.eu.gold": (),  # a pattern must match from the first word on
}
"""The routing keys for MARKET, and the queues whose patterns match each.  No matcher computes them: it could be wrong too."""

ROUTES = {
    NEWS: Route(NEWS, "", ("jobs", "copy", "ledger")),
    **{name: Route("", name, (name,)) for name in ("fresh", "delay", "short", "trials", "claims", "strict")},
    **{name: Route(DIRECT, name, (name,)) for name in ("ranks", "gifts")},
    "nowhere": Route("", "nowhere", ()),
    **{key: Route(MARKET, key, queues) for key, queues in TOPICS.items()},
}


def reachable(routes: tuple[str, ...], all_routes: Mapping[str, Route], all_queues: Mapping[str, Queue]) -> list[Queue]:
    """Return the queues that messages of these routes can reach.  Dead-letter queues come last."""
    names = dict.fromkeys(queue for route in routes for queue in all_routes[route].queues)
    names |= dict.fromkeys(target for name in names for target in all_queues[name].dead_letter_queues)
    return [all_queues[name] for name in names]


async def declare(client: Client) -> None:
    """Declare everything; what is there already stays."""
    for exchange, kind in ((NEWS, "fanout"), (DEAD_LETTER_EXCHANGE, "fanout"), (MARKET, "topic")):
        await client.call("exchange.declare", 0, exchange, kind, False, True, False, False, False, {})
    for queue in QUEUES.values():
        await client.call("queue.declare", 0, queue.name, False, True, False, False, False, queue.arguments)
        if queue.pattern:
            await client.call("queue.bind", 0, queue.name, MARKET, queue.pattern, False, {})
    for exchange, names in ((NEWS, ROUTES[NEWS].queues), (DEAD_LETTER_EXCHANGE, DEAD_LETTER_QUEUES)):
        for name in names:
            await client.call("queue.bind", 0, name, exchange, "", False, {})
    for route in ROUTES.values():
        if route.exchange == DIRECT:
            await client.call("queue.bind", 0, route.key, DIRECT, route.key, False, {})


async def count_ready(client: Client, name: str) -> tuple[int, int]:
    """Return the number of ready messages and the reply's sequence number.  All that was sent before has been handled."""
    reply = await client.call("queue.declare", 0, name, True, True, False, False, False, {})
    return reply.arguments[1], reply.sequence


async def count_consumers(client: Client, name: str) -> int:
    """Return how many consumers a queue has."""
    return int((await client.call("queue.declare", 0, name, True, False, False, False, False, {})).arguments[2])
