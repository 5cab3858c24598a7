"""The plain words in which a chaos test tells what checker.py has found.  ../violations.py adds the faults."""

import re

from chaos.rabbit.queues import MARKET, Queue, Route
from chaos.violations import Severity

Kind = tuple[Severity, str]
"""How grave a violation is, and the title of its story."""
LOST_MESSAGE = Severity.LOST, "A confirmed message is lost."
LOST_QUEUE = Severity.LOST, "A durable queue is lost."
LOST_ROUTE = Severity.LOST, "A route that had worked does not work any more."
MESSAGE_IS_BACK = Severity.DUPLICATED, "A message is back after it had left its queue."
QUEUE_IS_BACK = Severity.DUPLICATED, "A deleted queue is back."
WRONG_ROUTE = Severity.WRONG, "A message was routed wrongly."
WRONG_QUEUE = Severity.WRONG, "A queue has a message that it must not have."
WRONG_FLAG = Severity.WRONG, "The flag `redelivered` is wrong."
EXPIRED_LATE = Severity.WRONG, "A message has outlived its time to live."
WRONG_DEAD_LETTER = Severity.WRONG, "A message was dead-lettered without a reason."
WRONG_ORDER = Severity.WRONG, "Messages were delivered out of order."
WRONG_PRIORITY = Severity.WRONG, "A message has overtaken one of a higher priority."
WRONG_COUNT = Severity.WRONG, "A quorum queue has miscounted the deliveries of a message."


def name_of(queue: Queue) -> str:
    """Return the name of a queue, with its pattern if it is bound to the topic exchange."""
    return f"{queue.name!r} (bound with {queue.pattern!r})" if queue.pattern else repr(queue.name)


def key_of(route: Route) -> str:
    """Return the words that follow the name of a message.  Only for the topic exchange do they give its routing key."""
    return f" with the key {route.key!r}" if route.exchange == MARKET else ""


def plain(text: str) -> str:
    """Return a text of the checker without Python's notation: b'p1.2.3' becomes p1.2.3, and ['dead'] becomes 'dead'."""
    text = re.sub(r"\bb'([^']*)'", r"\1", text)
    return re.sub(r"[][]", "", text)
