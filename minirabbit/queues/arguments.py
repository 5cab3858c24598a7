"""The x-arguments of a queue and of a consumer: which there are, what each may be, and how a refusal reads.

    Queue.Declare  x-max-length=-1      406 PRECONDITION_FAILED - invalid arg 'x-max-length' for queue 'jobs' in vhost '/':
                                        {value_negative,-1}

`ARGUMENTS` lists those that are checked.  An argument of the other queue type is refused; one that nobody knows is kept and
logged.  A queue that is declared again must have the same known arguments, compared by value: an integer is the same in 32
and in 64 bits.  `x-consumer-timeout` has an effect (rules.py), but is neither checked nor compared.

Two verdicts differ from those of RabbitMQ 4.3.6 and 4.4.2, which refuse `x-consumer-timeout` on a classic queue, and accept
`x-queue-mode`.  `check_declaration` says why a verdict cannot simply be changed.

RabbitMQ prints some faults as Erlang terms, hence the braces.  It names the exact integer type that a client sent; the codec
here keeps only the value, so the smallest type that a client would choose is named.

Source: `declare_args` of rabbit_amqqueue.erl, and the texts of RabbitMQ 3.10.8.
"""

import logging
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from minirabbit.errors import PreconditionFailed
from minirabbit.queues.missing_features import OF_A_CONSUMER, OF_A_QUEUE, refuse_missing
from minirabbit.versions import Version
from minirabbit.wire.erlang_terms import type_name

logger = logging.getLogger("minirabbit")

CLASSIC = "classic"
QUORUM = "quorum"
LEADER_LOCATOR = "x-queue-leader-locator"
TTL_MAX = 315_360_000_000
"""The longest time to live in milliseconds, ten years of 365 days."""

Fault = str | None
"""What is wrong with a value, as RabbitMQ prints it, or None."""


class Argument(NamedTuple):
    """An x-argument: its name, the queue types that know it, and a function that finds the fault of a value."""

    name: str
    known_to: tuple[str, ...]
    fault_of: Callable[[Any], Fault]


# -- what a value may be ----------------------------------------------------------------------------------------------
# Each function returns the fault of a value, or None.  So `integer(value) or ...` goes on only for an integer.


def anything(value: Any) -> Fault:
    """Accept any value, as RabbitMQ does."""
    return None


def integer(value: Any) -> Fault:
    """A whole number; a boolean does not count as one."""
    return None if type_name(value) in ("signedint", "long") else f'"expected integer, got {type_name(value)}"'


def count(value: Any) -> Fault:
    """A whole number from 0."""
    return integer(value) or (f"{{value_negative,{value}}}" if value < 0 else None)


def size(value: Any) -> Fault:
    """A whole number from 1."""
    return count(value) or ("{value_zero,0}" if value == 0 else None)


def duration(value: Any) -> Fault:
    """Milliseconds, up to ten years."""
    return count(value) or (f"{{value_too_large,{value}}}" if value > TTL_MAX else None)


def lifetime(value: Any) -> Fault:
    """Milliseconds from 1, up to ten years."""
    return integer(value) or ("{value_zero,0}" if value == 0 else duration(value))


def priority(value: Any) -> Fault:
    """A highest priority: 0 to 255."""
    return count(value) or (f"{{max_value_exceeded,{value}}}" if value > 255 else None)


def version(value: Any) -> Fault:
    """A version of classic queues: 1 or 2.  They differ in files that do not exist here."""
    return count(value) or (None if value in (1, 2) else f"\"unsupported queue version '{value}'\"")


def text(value: Any) -> Fault:
    """A string."""
    return None if isinstance(value, str) else f"{{unacceptable_type,{type_name(value)}}}"


def flag(value: Any) -> Fault:
    """True or false."""
    return None if isinstance(value, bool) else f"{{unacceptable_type,{type_name(value)}}}"


def one_of(*choices: str, otherwise: str) -> Callable[[Any], Fault]:
    """Return a check for one of these strings.  `otherwise` is the fault for any other string, which replaces its `%s`."""

    def fault_of(value: Any) -> Fault:
        return text(value) or (None if value in choices else otherwise.replace("%s", value))

    return fault_of


BOTH = (CLASSIC, QUORUM)
ARGUMENTS = (
    Argument("x-expires", BOTH, lifetime),
    Argument("x-message-ttl", BOTH, duration),
    Argument("x-dead-letter-exchange", BOTH, text),
    Argument("x-dead-letter-routing-key", BOTH, text),
    Argument("x-dead-letter-strategy", (QUORUM,), one_of("at-most-once", "at-least-once", otherwise="invalid_dlx_strategy")),
    Argument("x-max-length", BOTH, count),
    Argument("x-max-length-bytes", BOTH, count),
    Argument("x-max-in-memory-length", (QUORUM,), count),
    Argument("x-max-in-memory-bytes", (QUORUM,), count),
    Argument("x-max-priority", (CLASSIC,), priority),
    Argument("x-overflow", BOTH, one_of("drop-head", "reject-publish", "reject-publish-dlx", otherwise="invalid_overflow")),
    Argument("x-queue-mode", (CLASSIC,), one_of("default", "lazy", otherwise="\"unsupported queue mode '%s'\"")),
    Argument("x-queue-version", (CLASSIC,), version),
    Argument("x-single-active-consumer", BOTH, flag),
    Argument("x-queue-type", BOTH, one_of(CLASSIC, QUORUM, otherwise="\"unsupported queue type '%s'\"")),
    Argument("x-quorum-initial-group-size", (QUORUM,), size),
    Argument(LEADER_LOCATOR, (QUORUM,), one_of(
        "client-local", "balanced", "random", "least-leaders", otherwise="invalid_queue_locator_arg")),
    Argument("x-queue-master-locator", (CLASSIC,), anything),
    Argument("x-delivery-limit", (QUORUM,), anything),
    Argument("x-max-age", (), anything),
    Argument("x-initial-cluster-size", (), anything),
    Argument("x-stream-max-segment-size-bytes", (), anything),
)  # fmt: skip
"""In the order in which RabbitMQ looks at them.  The last three belong to streams."""

WITH_EFFECT = frozenset({
    "x-consumer-timeout", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-dead-letter-strategy",
    "x-delivery-limit", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority", "x-message-ttl",
    "x-overflow", "x-queue-type", "x-single-active-consumer",
})  # fmt: skip
"""The arguments that a queue follows.  The others are about replicas, streams and RabbitMQ's own files."""

NOT_AS_IN_4 = (
    "Quorum queues are those of RabbitMQ 3.13.  Unlike those of 4.x they have no priorities "
    "and no delayed retry, and a single active consumer does not yield to one of a higher priority.  "
    "Set rabbitmq_version = 4.2 for those of 4.2"
)
"""What the log says at the first quorum queue of a virtual host, because no error would show these differences."""
NO_DEFAULT_LIMIT = (
    "Quorum queues have no default delivery limit here.  RabbitMQ 4 drops a message that has come back more than 20 "
    "times; set default_delivery_limit = 20 to try that"
)

CONSUMER_ARGUMENTS = (
    Argument("x-priority", BOTH, integer),
    Argument("x-cancel-on-ha-failover", BOTH, flag),
    Argument("x-stream-offset", (), anything),
)


# -- the checks that the broker calls ---------------------------------------------------------------------------------


def check_declaration(
    name: str,
    virtual_host: str,
    arguments: Mapping[str, Any],
    *,
    durable: bool = False,
    exclusive: bool = False,
    auto_delete: bool = False,
    version: Version,
) -> None:
    """Refuse what a new queue cannot have.  Raises PreconditionFailed with RabbitMQ's text.

    This function and its tables are a rule of a cluster's replicated log.  The log gets a declaration before it is checked,
    so it has the refused ones too, and each replay checks them all again.  An accepted declaration takes the next queue
    number, and a publish in the log names its queue by that number.  If a replay gave one declaration another verdict, all
    later queues would get other numbers.  Their confirmed messages would be lost, or would reach the wrong queue.

    So never refuse more, or less, under an existing `version` without a new format of the log (cluster/log_format.py).
    tests/released/test_rabbit_declarations.py replays recorded logs to check that.
    """
    queue = f"queue '{name}' in vhost '{virtual_host}'"
    exchange = arguments.get("x-dead-letter-exchange", "")
    if not isinstance(exchange, str):
        raise PreconditionFailed(f"invalid type '{type_name(exchange)}' for arg 'x-dead-letter-exchange' in {queue}")

    # The queue's type is checked first, because it decides which other arguments are allowed.
    _check(ARGUMENTS, queue, {name: value for name, value in arguments.items() if name == "x-queue-type"}, CLASSIC)
    kind = arguments.get("x-queue-type", CLASSIC)
    if version.locates_classic_leaders and LEADER_LOCATOR in arguments:  # it is checked as for a quorum queue
        arguments = dict(arguments)
        _check(ARGUMENTS, queue, {LEADER_LOCATOR: arguments.pop(LEADER_LOCATOR)}, QUORUM)
    _check(ARGUMENTS, queue, arguments, kind)
    refuse_missing(OF_A_QUEUE, arguments, name, virtual_host, version)
    if not version.has_classic_v1:
        if "x-queue-mode" in arguments:
            raise PreconditionFailed(f"invalid arg 'x-queue-mode' for {queue}: RabbitMQ 4.3 has removed it")
        if arguments.get("x-queue-version") == 1:
            raise PreconditionFailed(f"invalid arg 'x-queue-version' for {queue}: RabbitMQ 4.3 has removed version 1")

    if kind == QUORUM:
        for property_name, is_set in (
            ("auto-delete", auto_delete),
            ("exclusive-owner", exclusive),
            ("non-durable", not durable),
        ):
            if is_set:
                raise PreconditionFailed(f"invalid property '{property_name}' for {queue}")


def log_without_effect(name: str, virtual_host: str, arguments: Mapping[str, Any]) -> None:
    """Name in the log the arguments of a new queue that change nothing here.  One of them may be a misspelled limit."""
    if names := [each for each in arguments if each not in WITH_EFFECT]:
        logger.info("Without effect here, for the queue %r in vhost %r: %r", name, virtual_host, ", ".join(names))


DEFAULT_TYPES = {
    CLASSIC: CLASSIC,
    QUORUM: QUORUM,
    "rabbit_classic_queue": CLASSIC,
    "rabbit_quorum_queue": QUORUM,
    "undefined": "",
    "": "",
}
"""The queue type for each value of `default_queue_type`.  RabbitMQ exports "undefined" if a virtual host has none."""


def default_type_of(metadata: Mapping[str, Any]) -> str:
    """Return the default queue type in a virtual host's metadata, or "" if there is none.  Raises PreconditionFailed."""
    value = metadata.get("default_queue_type") or ""
    if not isinstance(value, str) or value not in DEFAULT_TYPES:
        raise PreconditionFailed(f"unsupported queue type '{value}': default_queue_type must be classic or quorum")
    return DEFAULT_TYPES[value]


def check_consumer(name: str, virtual_host: str, kind: str, arguments: Mapping[str, Any], version: Version) -> int:
    """Refuse arguments that Basic.Consume cannot have on a queue of that kind.  Returns the priority, 0 if none is given.

    Raises PreconditionFailed.
    """
    _check(CONSUMER_ARGUMENTS, f"queue '{name}' in vhost '{virtual_host}'", arguments, kind)
    if kind == QUORUM:
        refuse_missing(OF_A_CONSUMER, arguments, name, virtual_host, version)
    return int(arguments.get("x-priority", 0))


def _check(table: tuple[Argument, ...], queue: str, arguments: Mapping[str, Any], kind: str) -> None:
    """Refuse the first value that has a fault, then the first argument that only other kinds of queue know."""
    for argument in table:
        if argument.name in arguments and kind in argument.known_to:
            fault = argument.fault_of(arguments[argument.name])
            lacks_exchange = argument.name == "x-dead-letter-routing-key" and "x-dead-letter-exchange" not in arguments
            if fault is None and lacks_exchange:
                fault = "routing_key_but_no_dlx_defined"
            if fault is not None:
                raise PreconditionFailed(f"invalid arg '{argument.name}' for {queue}: {fault}")

    unsupported = {argument.name for argument in table if kind not in argument.known_to}
    for name in arguments:
        if name in unsupported:
            raise PreconditionFailed(f"invalid arg '{name}' for {queue} of queue type rabbit_{kind}_queue")


def check_equivalence(name: str, virtual_host: str, existing: Mapping[str, Any], received: Mapping[str, Any]) -> None:
    """Refuse a second declaration whose arguments differ from those of the queue.  Raises PreconditionFailed.

    Only arguments that the queue's type knows are compared.  No `x-queue-type` is the same as "classic".
    """
    kind = existing.get("x-queue-type", CLASSIC)
    for argument in ARGUMENTS:
        if kind not in argument.known_to:
            continue
        default = CLASSIC if argument.name == "x-queue-type" else ABSENT
        current = existing.get(argument.name, default)
        new = received.get(argument.name, default)
        if type(current) is not type(new) or current != new:
            # The text shows what was declared, without the default.
            current = existing.get(argument.name, ABSENT)
            new = received.get(argument.name, ABSENT)
            raise PreconditionFailed(
                f"inequivalent arg '{argument.name}' for queue '{name}' in vhost '{virtual_host}': "
                f"received {_format_value(new, beside=current)} but current is {_format_value(current, beside=new)}"
            )


# -- how values are written -------------------------------------------------------------------------------------------

ABSENT = object()
"""Stands for an argument that was not given; None is a value that a client can send."""


def _format_value(value: Any, beside: Any) -> str:
    """Format a value for the refusal of a second declaration.  Its type is named only if the other side has no value."""
    if value is ABSENT:
        return "none"
    printed = str(value).lower() if isinstance(value, bool) else str(value)
    return f"the value '{printed}' of type '{type_name(value)}'" if beside is ABSENT else f"'{printed}'"
