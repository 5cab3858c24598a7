"""Heartbeats: how both ends of a connection notice that the other one has vanished.

TCP does not notice when a machine loses its power or a cable is cut.  So client and server agree on an interval in Tune and
TuneOk, and an idle side sends an empty frame before the interval has passed:

    interval 60 s     ours: a heartbeat after 30 s without any output
                      theirs: dead after 120 s without a single byte, whatever it belongs to

RabbitMQ has two processes for each connection that sleep in turn.  Here one check of all connections runs twice a second.
A connection only sets the flags `heard` and `spoke`, and the check turns them into times.  So the times are exact to half a
second.

Source: AMQP 0-9-1, section 4.2.7, "Heartbeat Frames"; RabbitMQ, `rabbit_heartbeat.erl`.
"""

from enum import Enum, auto
from typing import Protocol

LOOK_SECONDS = 0.5
"""The time between two checks of all connections."""


class Due(Enum):
    """The action that `look` finds to be due for a connection."""

    NOTHING = auto()
    BEAT = auto()
    DEAD = auto()


class Beating(Protocol):
    """What a connection keeps: whether bytes came and went since the last check, and when they last did, in seconds."""

    heard: bool
    spoke: bool
    heard_at: float
    spoke_at: float


def look(connection: Beating, interval: int, now: float) -> Due:
    """Record the traffic since the last call, and return the action that is due.  An `interval` of 0 means no heartbeats."""
    if connection.heard:
        connection.heard = False
        connection.heard_at = now
    if connection.spoke:
        connection.spoke = False
        connection.spoke_at = now
    if not interval:
        return Due.NOTHING
    if now - connection.heard_at >= 2 * interval:
        return Due.DEAD
    return Due.BEAT if now - connection.spoke_at >= interval / 2 else Due.NOTHING
