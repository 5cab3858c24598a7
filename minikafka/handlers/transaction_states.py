"""DescribeTransactions and ListTransactions: what tools ask a transaction coordinator.

Source: KIP-664, KIP-994, KIP-1152; Kafka `TransactionStateManager.listTransactionStates`.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from minikafka.groups.consumer_protocol.re2_dialect import translated
from minikafka.groups.coordinator import Phase
from minikafka.transactions.state import State, Transaction, by_topic
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    ListTransactionsRequest,
    ListTransactionsResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Described = DescribeTransactionsResponse.TransactionState
Listed = ListTransactionsResponse.TransactionState
STATES = {state.label for state in State}
MATCH_STEPS_MAX = 10_000_000
PATTERN_LENGTH_MAX = 500


def describe_transactions(
    broker: Broker,
    request: DescribeTransactionsRequest,
    context: RequestContext,
    reply: Callable[[DescribeTransactionsResponse], None],
) -> None:
    """Answer with the state and the partitions of each transactional id."""
    reply(
        DescribeTransactionsResponse(transaction_states=[describe(broker, each) for each in request.transactional_ids])
    )


def describe(broker: Broker, transactional_id: str) -> Described:
    """Return the description of one id, or the error that says why there is none."""
    try:
        if not transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        coordinator = broker.transactions.responsible_for(transactional_id).coordinator
        coordinator.check()
        if (transaction := coordinator.transactions.get(transactional_id)) is None:
            raise KafkaError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
    except KafkaError as error:
        return Described(error_code=error.code, transactional_id=transactional_id)
    return Described(
        transactional_id=transactional_id,
        transaction_state=transaction.state.label,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_start_time_ms=transaction.started_ms,
        producer_id=transaction.producer.producer_id,
        producer_epoch=transaction.producer.epoch,
        topics=[Described.Topic(topic=name, partitions=each) for name, each in by_topic(transaction.partitions)],
    )


def list_transactions(
    broker: Broker,
    request: ListTransactionsRequest,
    context: RequestContext,
    reply: Callable[[ListTransactionsResponse], None],
) -> None:
    """Answer with the ids that this broker coordinates and that pass all filters of the request."""
    known: dict[str, Transaction] = {}
    try:
        for log in broker.transactions.led.values():
            if log.coordinator.phase is not Phase.RESIGNED:
                log.coordinator.check()
                known |= log.coordinator.transactions
        names = matching(request.transactional_id_pattern, list(known))
    except KafkaError as error:
        reply(ListTransactionsResponse(error_code=error.code))
        return

    # A filter that is empty or negative lets everything pass.
    states = set(request.state_filters)
    producer_ids = set(request.producer_id_filters)
    wall_ms = broker.wall_ms()
    listed = [
        Listed(transactional_id=name, producer_id=each.producer.producer_id, transaction_state=each.state.label)
        for name, each in known.items()
        if name in names
        and (not states or each.state.label in states)
        and (not producer_ids or each.producer.producer_id in producer_ids)
        and (request.duration_filter < 0 or wall_ms - each.started_ms > request.duration_filter)
    ]
    unknown = [state for state in request.state_filters if state not in STATES]
    reply(ListTransactionsResponse(unknown_state_filters=unknown, transaction_states=listed))


def matching(pattern: str | None, names: list[str]) -> set[str]:
    """Return the names that match a regular expression as a whole, or all if there is none.

    Python's `re` backtracks, so a pattern such as `(a+)+b` would stop the broker.  Raises INVALID_REGULAR_EXPRESSION for a
    pattern that is wrong, that repeats a group, or that has too many ways to match the longest name.
    """
    if not pattern:
        return set(names)
    if len(pattern) > PATTERN_LENGTH_MAX:
        raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION)
    if all(name.isascii() and name.isprintable() for name in names):
        with suppress(ValueError, re.error, RecursionError):  # a pattern that only Python knows keeps its meaning
            pattern = re.compile(translated(pattern)).pattern
    if re.search(r"\)[*+{]|\(\?[a-zA-Z]*x", pattern):  # a repeated group, or the flag x
        raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION)

    # Estimate the ways to match: a repeat may end at any character, and a choice has two branches.
    repeats = sum(map(pattern.count, "*+,"))
    choices = sum(map(pattern.count, "?|"))
    longest = max(map(len, names), default=0)
    if longest**repeats * 2**choices > MATCH_STEPS_MAX:
        raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION)
    try:
        return set(filter(re.compile(pattern).fullmatch, names))
    except re.error, OverflowError, RecursionError:
        raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION) from None
