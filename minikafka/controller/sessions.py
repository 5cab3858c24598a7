"""Broker sessions, kept only in memory: each broker's last heartbeat, and how much of the metadata log it has applied.

Only heartbeats show whether a broker is alive.  A closed connection means nothing, because brokers reconnect.  A broker
that is silent for the session timeout is fenced, and its leaderships move.

Brokers send their heartbeats to every controller, so a new active controller can continue their sessions.  A broker
that died with the old controller is therefore fenced as quickly as any other.  (In Kafka only the active controller
gets heartbeats, and the next one gives every broker a fresh session, which costs one more timeout.)  A standby may have
missed heartbeats because it has just started or has a bad link, so every broker gets some time to be heard.

    broker 1   ♥    ♥    ♥ dies with the controller
                         |<───────── session ─────────>| fenced       also when another controller took over in between

Kafka: `BrokerHeartbeatManager`, `BrokerHeartbeatTracker`.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from minikafka.controller.image import Broker

LEFT_AT_LEAST = 0.4
"""The part of a session that every broker has left under a new controller: enough for two heartbeats."""


@dataclass(slots=True)
class Session:
    """One broker's session.

    heard_ms    the time of its last heartbeat or registration
    leaving_at  the offset at which its controlled shutdown was decided
    failed      the log directories that have failed while it ran; None before its first heartbeat
    """

    broker_epoch: int
    heard_ms: int
    metadata_offset: int = -1
    leaving_at: int | None = None
    failed: Sequence[bytes] | None = None


class LastHeartbeat(NamedTuple):
    """A heartbeat that came to a controller, active or not."""

    broker_epoch: int
    heard_ms: int


class Sessions:
    """The sessions of all brokers, by broker id."""

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms
        self.by_broker: dict[int, Session] = {}

    def start(
        self, brokers: Iterable[Broker], offset: int, now_ms: int, last_heartbeats: Mapping[int, LastHeartbeat]
    ) -> None:
        """Give every unfenced broker a session when this controller becomes active.

        A session continues from the broker's last heartbeat to this controller, or starts now if there was none.
        LEFT_AT_LEAST sets the minimum time that remains.
        """
        self.by_broker = {}
        oldest_heard_ms = now_ms - self.timeout_ms + int(self.timeout_ms * LEFT_AT_LEAST)
        for broker in brokers:
            if broker.fenced:
                continue
            heartbeat = last_heartbeats.get(broker.id)
            if heartbeat is not None and heartbeat.broker_epoch == broker.epoch:
                heard_ms = max(heartbeat.heard_ms, oldest_heard_ms)
            else:
                heard_ms = now_ms
            leaving_at = offset if broker.in_controlled_shutdown else None
            self.by_broker[broker.id] = Session(broker.epoch, heard_ms, leaving_at=leaving_at)

    def extend_all(self, paused_ms: int, now_ms: int) -> None:
        """Extend all sessions by the time for which this controller was paused and could not hear heartbeats."""
        for session in self.by_broker.values():
            session.heard_ms = min(session.heard_ms + paused_ms, now_ms)

    def heard(self, broker_id: int, broker_epoch: int, now_ms: int, metadata_offset: int = -1) -> Session:
        """Extend a broker's session, and return it.  A new broker epoch begins a new session."""
        session = self.by_broker.get(broker_id)
        if session is None or session.broker_epoch != broker_epoch:
            session = Session(broker_epoch, now_ms)
            self.by_broker[broker_id] = session
        session.heard_ms = max(session.heard_ms, now_ms)
        session.metadata_offset = max(session.metadata_offset, metadata_offset)
        return session

    def leaving(self, broker: Broker, offset: int) -> None:
        """Note that the broker's controlled shutdown was recorded at `offset` of the metadata log."""
        session = self.by_broker.get(broker.id)
        if session is not None and session.leaving_at is None:
            session.leaving_at = offset

    def forget(self, broker_id: int) -> None:
        self.by_broker.pop(broker_id, None)

    def alive(self, broker: Broker, now_ms: int) -> bool:
        """Return whether this registration of the broker was heard within the session timeout."""
        session = self.by_broker.get(broker.id)
        if session is None or session.broker_epoch != broker.epoch:
            return False
        return now_ms - session.heard_ms < self.timeout_ms

    def silent(self, brokers: Iterable[Broker], now_ms: int) -> Iterator[Broker]:
        """Yield the unfenced brokers whose sessions have expired."""
        return (broker for broker in brokers if not broker.fenced and not self.alive(broker, now_ms))

    def next_deadline_ms(self, brokers: Iterable[Broker]) -> int | None:
        """Return the time when the next session expires, or None if there is no session."""
        heard = [
            self.by_broker[broker.id].heard_ms
            for broker in brokers
            if not broker.fenced and broker.id in self.by_broker
        ]
        return min(heard) + self.timeout_ms if heard else None

    def applied_by_all(self, brokers: Iterable[Broker]) -> int | None:
        """Return the offset up to which every active broker has applied the log, or None if no broker is active."""
        offsets = []
        for broker in brokers:
            if broker.active:
                session = self.by_broker.get(broker.id)
                offsets.append(session.metadata_offset if session else -1)
        return min(offsets, default=None)
