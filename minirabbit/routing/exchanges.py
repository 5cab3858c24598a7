"""What an exchange is, and which exchanges every virtual host has from its beginning.

An exchange keeps no message.  It has a kind (the protocol calls it `type`) that says how its bindings pick queues, and it may
name an alternate exchange for messages that match no binding.
"""

from collections.abc import Mapping

from minirabbit.errors import PreconditionFailed
from minirabbit.wire.erlang_terms import term, type_name

PREDECLARED = {
    "": "direct",
    "amq.direct": "direct",
    "amq.fanout": "fanout",
    "amq.topic": "topic",
    "amq.headers": "headers",
    "amq.match": "headers",
    "amq.rabbitmq.trace": "topic",
}
"""The exchanges of every virtual host and their kinds.  The one without a name is the default exchange: it reaches each
queue by the queue's name.  Clients may not publish to the last one."""


class Exchange:
    """One exchange, as it was declared.

    kind        direct, fanout, headers, topic or x-consistent-hash
    internal    takes messages from other exchanges only, none from clients
    policy      the definition of the policy that applies now; `Routing.use_policy` sets it
    alternate   the exchange that takes what this one routes nowhere: the argument `alternate-exchange`, else the policy's;
                the default exchange cannot have one nor be one
    stored_runs how many records the row of a consistent-hash exchange has (definitions/hash_rows.py)
    """

    __slots__ = (
        "alternate",
        "arguments",
        "auto_delete",
        "durable",
        "internal",
        "kind",
        "name",
        "policy",
        "stored_runs",
    )

    def __init__(
        self,
        name: str,
        kind: str,
        durable: bool = False,
        auto_delete: bool = False,
        internal: bool = False,
        arguments: Mapping[str, object] | None = None,
    ) -> None:
        self.name = name
        self.kind = kind
        self.durable = durable
        self.auto_delete = auto_delete
        self.internal = internal
        self.arguments = dict(arguments or {})
        self.policy: Mapping[str, object] = {}
        self.alternate: str | None = None
        self.stored_runs = 0
        self.use_policy({})

    def __repr__(self) -> str:
        return f"<{self.kind} exchange {self.name!r}>"

    def use_policy(self, definition: Mapping[str, object]) -> None:
        """Apply the definition of a policy.  An argument of the declaration is stronger."""
        self.policy = definition
        alternate = self.arguments.get("alternate-exchange", definition.get("alternate-exchange"))
        self.alternate = alternate if isinstance(alternate, str) and alternate and self.name else None


def check_new(exchange: Exchange, vhost: str) -> None:
    """Raise PreconditionFailed, with RabbitMQ's text, if the argument `alternate-exchange` is not a string."""
    alternate = exchange.arguments.get("alternate-exchange", "")
    if not isinstance(alternate, str):
        where = f"exchange '{exchange.name}' in vhost '{vhost}'"
        raise PreconditionFailed(f"invalid type '{type_name(alternate)}' for arg 'alternate-exchange' in {where}")


def check_same(exchange: Exchange, wanted: Exchange, vhost: str) -> None:
    """Raise PreconditionFailed, with RabbitMQ's text, if `wanted` declares `exchange` again with different properties.

    Of the arguments only `alternate-exchange` is compared.
    """

    def compare(name: str, current: str, received: str) -> None:
        if current != received:
            what = f"inequivalent arg '{name}' for exchange '{exchange.name}' in vhost '{vhost}'"
            raise PreconditionFailed(f"{what}: received {received} but current is {current}")

    compare("type", f"'{exchange.kind}'", f"'{wanted.kind}'")
    for name in ("durable", "auto_delete", "internal"):
        compare(name, f"'{term(getattr(exchange, name))}'", f"'{term(getattr(wanted, name))}'")
    ours = exchange.arguments.get("alternate-exchange")
    theirs = wanted.arguments.get("alternate-exchange")
    if ours is None or theirs is None:
        compare("alternate-exchange", with_type(ours), with_type(theirs))
    else:
        compare("alternate-exchange", f"'{ours}'", f"'{theirs}'")


def with_type(value: object) -> str:
    """An argument in RabbitMQ's text when only one of the two declarations has it."""
    return "none" if value is None else f"the value '{value}' of type '{type_name(value)}'"
