"""The formats of a cluster's log, and how a rolling upgrade moves from one to the next.

All replicas must apply an entry in the same way, also when they replay an old log.  So new rules, and new kinds of entry,
need a new format.  Each join names the latest format that its member knows.  When all members know a format, the leader
writes an UPGRADE, and the rules of that format hold from this entry on.  The checks of a declaration are such rules too,
because the log also has the declarations that were refused (`check_declaration` in queues/arguments.py).

    format  release  what holds from its UPGRADE on
    2       0.4.0    (every log begins in this format, also a new one)
    5       0.9.0    the length limit of a quorum queue spares the messages that its consumers have room for
    6       0.10.0   that limit subtracts their real sizes instead of the average
    7       0.17.0   the rules of 6.  But a message may have the header BCC, which 0.16.0 would show to consumers
    8       0.18.0   a dead letter for a classic queue waits in the replicated state until its home has stored it

Stored joins may also name the formats 3 and 4, which have the rules of 2.

A release cannot follow a log in a later format.  So a member that has applied an UPGRADE is *guarded*: its folder and its
hellos have a number that the earlier releases refuse, and its snapshots cross only links with that number.

Source: RabbitMQ's feature flags and Kafka's `metadata.version` solve the same problem.
"""

from typing import NamedTuple

OLDEST_FORMAT = 2
SPARING_FORMAT = 5
SIZES_FORMAT = 6
BCC_FORMAT = 7
LETTERS_FORMAT = 8
LOG_FORMAT = LETTERS_FORMAT
"""The latest format that this version can apply."""


class Guard(NamedTuple):
    """The number that a guarded member has as its folder's format and its links' version, and who refuses it."""

    number: int
    last_refusing_release: str


GUARDS = {BCC_FORMAT: Guard(6, "0.16.0"), LETTERS_FORMAT: Guard(7, "0.17.0")}
"""For each format of the log that has one."""
