"""A cluster's log with refused and accepted declarations, whose replay shows each verdict of `check_declaration`.

Each accepted declaration takes the next queue number, and a publish in the log names its queue by that number.  So each
declaration here is followed by a *witness*: a quorum queue with one confirmed message, whose body is the queue's name.  If a
replay gives a declaration another verdict, the next witness gets another number, and loses its message.

clusters.py records rabbit-declarations-VERSION-cluster.tar.xz for each `rabbitmq_version`.  Beside the nodes' folders, an
archive has the names of its witnesses.  So the tables here may grow without a change of the older archives.
"""

from contextlib import suppress

import pika

from tests.released.stores import guest_channel

VERSIONS = ("3.13", "4.2", "4.3", "4.4")
WITNESSES = "witnesses.txt"
QUORUM = {"x-queue-type": "quorum"}
TEN_YEARS_MS = 315_360_000_000

VALUES = {
    "x-expires": [0, TEN_YEARS_MS, TEN_YEARS_MS + 1],
    "x-message-ttl": [-1, 0, TEN_YEARS_MS + 1, "1"],
    "x-dead-letter-exchange": ["dead", 1],
    "x-dead-letter-routing-key": ["dead"],
    "x-dead-letter-strategy": ["at-most-once", "at-least-once", "other"],
    "x-max-length": [-1, 0, True],
    "x-max-length-bytes": [-1, 0],
    "x-max-in-memory-length": [-1, 0],
    "x-max-in-memory-bytes": [-1, 0],
    "x-max-priority": [0, 255, 256],
    "x-overflow": ["drop-head", "reject-publish", "reject-publish-dlx", "other"],
    "x-queue-mode": ["default", "lazy", "other"],
    "x-queue-version": [1, 2, 3],
    "x-single-active-consumer": [True, "true"],
    "x-queue-type": ["stream", 1],
    "x-quorum-initial-group-size": [0, 1],
    "x-queue-leader-locator": ["client-local", "balanced", "random", "least-leaders", "other"],
    "x-queue-master-locator": ["min-masters"],
    "x-delivery-limit": [-1, "other"],
    "x-max-age": ["1D"],
    "x-initial-cluster-size": [1],
    "x-stream-max-segment-size-bytes": [1],
    "x-consumer-timeout": [3_600_000, "other"],
    "x-consumer-disconnected-timeout": [1000],
    "x-delayed-retry-type": ["all"],
    "x-delayed-retry-min": [1000],
    "x-delayed-retry-max": [1000],
    "x-member-placement-tag": ["zone"],
    "x-name-prefix": ["shop"],
    "x-unknown": [1],
}
"""For each argument, values on both sides of its limits."""
PROPERTIES = {"durable": False, "exclusive": True, "auto_delete": True}


def declarations():
    """Yield a description and the keywords of each declaration, for both types of queue."""
    for kind in "classic", "quorum":
        typed = {"x-queue-type": kind}
        for name, values in VALUES.items():
            for value in values:
                yield f"{kind} {name}={value!r}", {"durable": True, "arguments": typed | {name: value}}
        for name, value in PROPERTIES.items():
            yield f"{kind} {name}={value}", {"durable": True, "arguments": typed} | {name: value}


def declare(port, queue, keywords):
    """Declare a queue on a connection of its own, and return the verdict."""
    channel = guest_channel(port)
    try:
        channel.queue_declare(queue, **keywords)
    except pika.exceptions.ChannelClosedByBroker, pika.exceptions.ConnectionClosedByBroker:
        return "refused"
    finally:
        with suppress(pika.exceptions.ConnectionWrongStateError):  # a deprecated feature has closed it
            channel.connection.close()
    return "accepted"


def write_declarations(port):
    """Send each declaration, and fill its witness.  Return the names of the witnesses, in their order."""
    witnesses = []
    channel = guest_channel(port)
    with channel.connection:
        channel.confirm_delivery()
        for description, keywords in declarations():
            verdict = declare(port, description, keywords)
            witness = f"after the {verdict} {description}"
            channel.queue_declare(witness, durable=True, arguments=QUORUM)
            channel.basic_publish("", witness, witness, mandatory=True)
            witnesses.append(witness)
    return witnesses
