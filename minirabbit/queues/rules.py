"""The effective rules of a queue: its own arguments combined with the policy that applies to it.

A queue can get another policy at any time; its arguments never change.  If both set a text, the argument wins.  If both
set a number, the smaller one wins.  A quorum queue has two exceptions: its policy decides `overflow` and `expires`.

Source: https://www.rabbitmq.com/docs/parameters#policies, and `rabbit_queue_type_util:args_policy_lookup`.
"""

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from minirabbit.wire.properties import Properties

DROP_HEAD = "drop-head"
REJECT = "reject-publish"
REJECT_AND_DEAD_LETTER = "reject-publish-dlx"


class Rules:
    """What a queue may hold, how long, and where the rest goes.  None stands for a limit that is not set.

    message_ttl              milliseconds that a message may wait
    expires                  milliseconds after which an unused queue is deleted
    max_length, max_bytes    ready messages, and bytes of their bodies
    overflow                 what happens beyond that: "drop-head", "reject-publish" or "reject-publish-dlx"
    dead_letter_exchange     where dead letters go; the empty name is the default exchange
    dead_letter_routing_key  the key that they get, instead of their own
    wants_at_least_once      whether the dead-letter strategy is "at-least-once"; see `at_least_once`
    delivery_limit           how often a message of a quorum queue may come back; a negative number sets no limit
    names_delivery_limit     whether an argument or the policy has that number, so that the broker's default does not count
    consumer_timeout         milliseconds that a delivery may stay unacknowledged, instead of the broker's setting
    has_message_limits       whether one of message_ttl, max_length and max_bytes is set
    """

    __slots__ = (
        "consumer_timeout",
        "dead_letter_exchange",
        "dead_letter_routing_key",
        "delivery_limit",
        "expires",
        "has_message_limits",
        "max_bytes",
        "max_length",
        "message_ttl",
        "names_delivery_limit",
        "overflow",
        "wants_at_least_once",
    )

    def __init__(
        self, arguments: Mapping[str, Any], policy: Mapping[str, Any], policy_wins: Collection[str] = ()
    ) -> None:
        """Combine arguments and a policy.  For the settings in `policy_wins`, the policy replaces the argument."""
        overrides = {"x-" + name: policy[name] for name in policy_wins if name in policy}
        arguments = {**arguments, **overrides}

        def text(name: str) -> str | None:
            value = arguments.get("x-" + name, policy.get(name))
            return None if value is None else str(value)

        def number(name: str) -> int | None:
            values = (arguments.get("x-" + name), policy.get(name))
            limits = [value for value in values if isinstance(value, int) and value >= 0]
            return min(limits, default=None)

        self.message_ttl = number("message-ttl")
        self.expires = number("expires")
        self.max_length = number("max-length")
        self.max_bytes = number("max-length-bytes")
        self.delivery_limit = number("delivery-limit")
        self.names_delivery_limit = isinstance(policy.get("delivery-limit", arguments.get("x-delivery-limit")), int)
        self.consumer_timeout = number("consumer-timeout")
        self.overflow = text("overflow") or DROP_HEAD
        self.dead_letter_exchange = text("dead-letter-exchange")
        self.dead_letter_routing_key = text("dead-letter-routing-key")
        self.wants_at_least_once = text("dead-letter-strategy") == "at-least-once"
        self.has_message_limits = (self.message_ttl, self.max_length, self.max_bytes) != (None, None, None)

    @property
    def at_least_once(self) -> bool:
        """Whether the queue holds its dead letters until their targets have them.

        This needs the overflow "reject-publish".  With "drop-head", nothing would limit the number of held letters.
        """
        return self.wants_at_least_once and self.overflow == REJECT and self.dead_letter_exchange is not None

    def exceeded_by(self, messages: int, size_bytes: int) -> bool:
        """Whether this number of ready messages, or this total size of their bodies, exceeds a limit."""
        if self.max_length is not None and messages > self.max_length:
            return True
        return self.max_bytes is not None and size_bytes > self.max_bytes

    def expiry_of(self, properties: Properties, now_ms: int) -> int:
        """Return when a new message expires, or 0 for never.  The shorter time to live counts: its own or the queue's."""
        ttl_ms = self.message_ttl
        if properties.expiration is not None:
            own_ttl_ms = int(properties.expiration)
            ttl_ms = own_ttl_ms if ttl_ms is None else min(own_ttl_ms, ttl_ms)
        if ttl_ms is None:
            return 0
        return (now_ms + ttl_ms) or 1  # the time 0 would mean "never"
