"""Which requests of one connection wait for an earlier one, and which are handled concurrently.

Apache Kafka begins a request when the one before it on the same connection has been answered.  Clients rely on that: a
consumer that commits an offset and then asks for it, without waiting in between, must not be told the old one.  But most
requests do not depend on each other, and a producer with five batches in flight would spend its time waiting.

Therefore a request waits for an earlier request of its connection only if the earlier one changes something that the later
one looks at:

    Produce acks=all      ---- waits for the replicas -------->  answered
    Produce acks=all      ---- is written at once, waits ----->  answered
    ListOffsets           ....... is kept until both are answered .......  begins

`RULES` says for each API what it looks at, and what it changes before it is answered.  An API without a rule looks at
everything and changes everything.  Its requests are worked on one after the other, as in Kafka.  While a request is kept,
the requests behind it are not begun either.

A request that changes nothing never makes another request wait.  For example, a Fetch that waits for records does not delay
the Heartbeat behind it; in Kafka it does.  The responses always leave in the order of their requests.

Source: Kafka `SocketServer`: a `Processor` mutes a connection while one of its requests is being worked on.
"""

from enum import Flag, auto
from functools import cache
from typing import NamedTuple

from minikafka.wire.apis import APIS


class State(Flag):
    """The parts of a broker's state that requests look at and change.

    CLUSTER        topics, partitions, settings, features: the metadata log as this broker has applied it
    RECORDS        up to where partitions are committed
    MEMBERS        the members of groups and their generations
    OFFSETS        the committed offsets of groups
    TRANSACTIONS   the epochs of transactional ids, and the partitions of their transactions
    """

    CLUSTER = auto()
    RECORDS = auto()
    MEMBERS = auto()
    OFFSETS = auto()
    TRANSACTIONS = auto()


CLUSTER, RECORDS, MEMBERS, OFFSETS, TRANSACTIONS = State
NOTHING = State(0)
EVERYTHING = ~State(0)


class Rule(NamedTuple):
    """The state that requests of one API look at, and the state that they change before they are answered."""

    looks_at: State
    changes: State


RULES = {
    # API: Rule(looks at, changes)
    "Produce": Rule(CLUSTER, RECORDS),  # several may wait for their replicas together: the log keeps them in order
    "Fetch": Rule(CLUSTER | RECORDS, NOTHING),
    "ListOffsets": Rule(CLUSTER | RECORDS, NOTHING),
    "OffsetForLeaderEpoch": Rule(CLUSTER | RECORDS, NOTHING),
    "Metadata": Rule(CLUSTER, NOTHING),
    "FindCoordinator": Rule(CLUSTER, NOTHING),
    "InitProducerId": Rule(TRANSACTIONS, TRANSACTIONS),
    "AddPartitionsToTxn": Rule(CLUSTER, TRANSACTIONS),  # the coordinator keeps the requests of one id in order
    "WriteTxnMarkers": Rule(CLUSTER, RECORDS | OFFSETS),
    "OffsetCommit": Rule(CLUSTER | MEMBERS, OFFSETS),  # the log of the coordinator keeps the commits in order
    "OffsetFetch": Rule(CLUSTER | MEMBERS | OFFSETS, NOTHING),
    "Heartbeat": Rule(MEMBERS, NOTHING),
    "JoinGroup": Rule(MEMBERS | OFFSETS, MEMBERS),
    "SyncGroup": Rule(MEMBERS | OFFSETS, MEMBERS),
    "LeaveGroup": Rule(OFFSETS, MEMBERS),  # at once: the group must not wait for a member that leaves
    "Envelope": Rule(NOTHING, NOTHING),  # from other brokers, which send what belongs together one by one
}


def rule_of(name: str) -> Rule:
    """Return the rule of an API, by its name."""
    return RULES.get(name, Rule(EVERYTHING, EVERYTHING))


@cache
def waits_for(name: str) -> frozenset[int]:
    """Return the keys of the APIs for whose unanswered requests a request of the API `name` waits."""
    looks_at = rule_of(name).looks_at
    return frozenset(key for key, api in APIS.items() if rule_of(api.name).changes & looks_at)
