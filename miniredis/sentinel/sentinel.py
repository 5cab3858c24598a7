"""One sentinel: a state machine without sockets.  `tick` and the replies on its links go in; requests and events come out.

    watching.py   PING finds silent instances, INFO finds replicas, and hellos find sentinels and newer masters
    election.py   a quorum agrees that the master is down, and a majority elects one sentinel for an epoch
    failover.py   that sentinel promotes a replica, and tells the other replicas to follow it

The sentinels agree only on who the master is.  They do not wait for any data to be copied, so a failover can lose writes.

Source: Redis documentation, "High availability with Redis Sentinel"; Redis 7.2 `sentinel.c`.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from ipaddress import ip_address
from random import Random
from typing import Protocol

from miniredis.sentinel import election, failover, saved_state, watching
from miniredis.sentinel.group import MASTER, Address, Group, Instance
from miniredis.sentinel.link import Link, Wire
from miniredis.sentinel.options import OWN_OPTIONS
from serving.clock import Clock
from serving.config import Settings

logger = logging.getLogger("sentinel")


class Outside(Protocol):
    """What a sentinel needs from the machine."""

    def dial(self, address: Address, link: Link) -> Wire:
        """Begin to connect."""

    def resolve(self, host: str) -> str | None:
        """Return the IP address of a host name, if it has one."""

    def store(self, lines: list[str]) -> None:
        """Make `lines` the `sentinel` lines of the file, durably.  Raises OSError."""

    def publish(self, channel: str, message: str) -> None:
        """Send a message to the clients that have subscribed."""


@dataclass
class Periods:
    """Milliseconds, with the values of the real sentinel.  SENTINEL DEBUG changes them."""

    info_period: int = 10_000
    ping_period: int = 1000
    ask_period: int = 1000
    publish_period: int = 2000
    tilt_trigger: int = 2000
    tilt_period: int = 30_000
    slave_reconf_timeout: int = 10_000
    min_link_reconnect_period: int = 15_000
    election_timeout: int = 10_000


class Sentinel:
    """The state of one sentinel, which begins as the `sentinel` lines in `settings` say.  Raises SettingError."""

    def __init__(self, settings: Settings, outside: Outside, clock: Clock, random: Random) -> None:
        self.settings, self.outside, self.clock, self.random = settings, outside, clock, random
        self.own_settings, self.periods = Settings(OWN_OPTIONS), Periods()
        self.id = random.randbytes(20).hex()
        self.current_epoch = 0  # the highest epoch that this sentinel has heard of
        self.groups: dict[str, Group] = {}
        self.ticked_at = self.now
        self.tilt_since: int | None = None
        saved_state.load(self, settings.sentinel)

    @property
    def now(self) -> int:
        return self.clock.monotonic_us() // 1000

    def tick(self) -> None:
        """Do what is due.  Call this at least ten times a second."""
        self._check_tilt()
        for group in self.groups.values():
            for instance in group.instances:
                watching.keep_in_touch(self, group, instance)
                if self.tilt_since is None:
                    watching.check_subjectively_down(self, group, instance)
            if self.tilt_since is None:
                election.check_objectively_down(self, group)
                failover.advance(self, group)
                election.ask_others(self, group)

    def _check_tilt(self) -> None:
        """Enter or leave TILT.  To a sentinel that has stood still everybody looks silent, so it only watches for a while."""
        now, before = self.now, self.ticked_at
        self.ticked_at = now
        if now - before > self.periods.tilt_trigger:
            self.tilt_since = now
            self.publish("+tilt", "#tilt mode entered")
            seconds = (now - before) / 1000, self.periods.tilt_period / 1000
            self.tell("tilt", "stood still for {:.1f} s, and takes no decision for {:g} s (TILT)".format(*seconds))
        elif self.tilt_since is not None and now - self.tilt_since >= self.periods.tilt_period:
            self.tilt_since = None
            self.publish("-tilt", "#tilt mode exited")
            self.tell("tilt-ended", "takes decisions again")

    def save(self) -> bool:
        """Make the state durable, and return whether that has worked."""
        try:
            self.outside.store(saved_state.lines_of(self))
        except OSError as error:
            logger.warning("Cannot save the state, so this sentinel does not vote: %s", error)
            return False
        return True

    def address(self, host: str, port: str) -> Address | None:
        """Return the address for two words from a file or from the network, or None if they are not an address."""
        if not (port.isdecimal() and len(port) <= 5 and 0 < int(port) < 65536 and host.isprintable()):
            return None
        try:
            ip: str | None = str(ip_address(host))
        except ValueError:
            ip = self.outside.resolve(host) if self.own_settings.resolve_hostnames else None
        return Address(ip, int(port), host if self.own_settings.announce_hostnames else ip) if ip else None

    # Events are told twice: in Redis's words for programs, and in a sentence for people.

    def publish(self, channel: str, message: str) -> None:
        logger.info("%s %s", channel, message)
        self.outside.publish(channel, message)

    def publish_about(self, channel: str, group: Group, instance: Instance, more: str = "") -> None:
        """Publish an event about an instance: `slave 10.0.0.2:6379 10.0.0.2 6379 @ shop 10.0.0.1 6379`."""
        message = f"{group.name} {group.master.address.host} {group.master.address.port}"
        if instance.kind != MASTER:
            message = f"{instance.name} {instance.address.host} {instance.address.port} @ {message}"
        self.publish(channel, f"{instance.kind} {message}{more}")

    def tell(self, event: str, predicate: str) -> None:
        """Log a sentence whose subject is this sentinel."""
        logger.info("Sentinel %d %s", self.settings.port, predicate, extra={"event": event}, stacklevel=2)
