"""What a queue was declared as, and what it has counted since.  The management API shows both.

Nothing here touches a message.  `Queue` (queue.py) adds the messages and the consumers.
"""

from collections.abc import Mapping
from typing import Any

from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.rules import DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER, Rules


class DeclaredQueue:
    """The declaration and the statistics of a queue.

    name, durable, auto_delete, arguments   as Queue.Declare gave them
    owner             the session that an exclusive queue belongs to, or None
    number            names this queue in the message log
    survives_restart  whether its persistent messages come back after a restart
    max_priority      0 in a queue without priorities
    rules             its arguments and its policy, put together
    persistent_count  the ready and unacknowledged messages that would survive a restart
    published, delivered, delivered_no_ack, redelivered, acked, got, got_no_ack, get_empty, dead_lettered
                      counted since the declaration
    has_unrouted_letter, has_refused_letter
                      whether the log has warned that a dead letter of this queue found no route, or that it refused one
    """

    kind = CLASSIC
    overflows: tuple[str, ...] = (DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER)
    """The overflow modes that this type of queue supports.  The first one replaces an unsupported mode."""
    policy_wins: tuple[str, ...] = ()
    """The settings for which a policy replaces the queue's own argument."""

    __slots__ = (
        "acked", "arguments", "auto_delete", "dead_lettered", "deleted", "delivered", "delivered_no_ack", "durable",
        "get_empty", "got", "got_no_ack", "has_refused_letter", "has_unrouted_letter", "max_priority", "name", "number",
        "owner", "persistent_count", "published", "redelivered", "rules", "survives_restart",
    )  # fmt: skip

    def __init__(
        self,
        name: str,
        durable: bool,
        owner: object | None,
        auto_delete: bool,
        arguments: Mapping[str, Any],
        number: int,
    ) -> None:
        self.name = name
        self.durable = durable
        self.owner = owner
        self.auto_delete = auto_delete
        self.arguments = dict(arguments)
        self.number = number
        self.survives_restart = durable and owner is None
        self.max_priority = int(arguments.get("x-max-priority", 0))
        self.rules = self.rules_with({})
        self.deleted = False
        self.published = self.delivered = self.delivered_no_ack = self.redelivered = self.acked = 0
        self.got = self.got_no_ack = self.get_empty = self.persistent_count = self.dead_lettered = 0
        self.has_unrouted_letter = False
        self.has_refused_letter = False

    def rules_with(self, policy: Mapping[str, Any]) -> Rules:
        """Return the rules that follow from the queue's arguments and the definition of a policy."""
        rules = Rules(self.arguments, policy, self.policy_wins)
        if rules.overflow not in self.overflows:
            rules.overflow = self.overflows[0]
        return rules

    @property
    def dead_letter_exchange(self) -> str | None:
        """The exchange to which this queue dead-letters messages, or None."""
        return self.rules.dead_letter_exchange

    @property
    def dead_letter_routing_key(self) -> str | None:
        """The routing key of dead letters, or None if they keep their own."""
        return self.rules.dead_letter_routing_key
