"""One sentinel: a state machine without sockets.  `tick` and the replies on its links go in; requests and events come out.

    watching.py        PING finds silent instances, INFO finds replicas, and hellos find sentinels and newer masters
    election.py        a quorum agrees that the master is down, and a majority elects one sentinel for an epoch
    failover.py        that sentinel promotes a replica (selection.py), and tells the others to follow it (replicaof.py)
    after_failover.py  every sentinel records the new master, and corrects the servers that have a wrong role
    data_safety.py     an empty server must not replace one with data, and a server of another deployment is left alone

The sentinels agree only on who the master is.  They do not wait for any data to be copied, so a failover can lose writes.

A *group* is one master with its replicas and the other sentinels, and each of these is an *instance* (group.py).  *TILT* is
the mode of a sentinel whose own process has stood still: for a while it keeps watching, but decides nothing.

Source: Redis documentation, "High availability with Redis Sentinel"; Redis 7.2 `sentinel.c`.
"""

import logging
import re
from functools import lru_cache
from ipaddress import ip_address
from random import Random
from typing import Protocol

from miniredis.sentinel import election, failover, saved_state, watching
from miniredis.sentinel.group import MASTER, Address, Group, Instance
from miniredis.sentinel.link import Link, Wire
from miniredis.sentinel.options import OWN_OPTIONS
from miniredis.sentinel.periods import Periods
from miniredis.sentinel.typed_settings import OwnSettings, SentinelSettings
from serving.background import isolated
from serving.clock import Clock

logger = logging.getLogger("sentinel")

HOST_NAME = re.compile(r"[\w.-]{1,254}")
TICK_MS_MAX = 250
"""If two ticks are further apart than this, the sentinel has stood still."""


@lru_cache(maxsize=1024)
def _as_ip(host: str) -> str:
    """Return `host` in the usual spelling if it is an IP address, and otherwise ""."""
    try:
        return str(ip_address(host))
    except ValueError:
        return ""


class Outside(Protocol):
    """What a sentinel needs from the machine."""

    def dial(self, address: Address, link: Link) -> Wire:
        """Begin to connect."""

    def resolve(self, host: str) -> str | None:
        """Return the IP address of a host name, None if it has none, or "" if that is not known yet.  Never blocks."""

    def store(self, lines: list[str]) -> None:
        """Make `lines` the `sentinel` lines of the file, durably.  Raises OSError."""

    def publish(self, channel: str, message: str) -> None:
        """Send a message to the clients that have subscribed."""


class Sentinel:
    """The state of one sentinel, which begins as the `sentinel` lines in `settings` say.  Raises SettingError."""

    def __init__(self, settings: SentinelSettings, outside: Outside, clock: Clock, random: Random) -> None:
        self.settings = settings
        self.outside = outside
        self.clock = clock
        self.random = random
        self.own_settings = OwnSettings(OWN_OPTIONS)
        self.periods = Periods()
        self.id = random.randbytes(20).hex()
        self.current_epoch = 0  # the highest epoch that this sentinel has heard of
        self.groups: dict[str, Group] = {}
        self.ticked_at = self.now
        self.tilt_since: int | None = None
        saved_state.load(self, settings.sentinel)
        self.own_settings.loglevel = settings.loglevel
        self.own_settings.on_change(self._refuse_names_without_ip, "resolve-hostnames")

    @property
    def now(self) -> int:
        return self.clock.monotonic_us() // 1000

    def begin(self) -> None:
        """Count all silence from now on.  Nobody was asked anything while the program was starting."""
        self.ticked_at = self.now
        for group in self.groups.values():
            for instance in group.instances:
                instance.unanswered_since = self.ticked_at

    def tick(self) -> None:
        """Ping the servers, decide which are down, and advance a failover.  Call this at least ten times a second."""
        self._discount_own_pause()
        self._check_tilt()
        self.follow_names()
        for group in self.groups.values():
            with isolated("watching a master"):
                for instance in group.instances:
                    watching.keep_in_touch(self, group, instance)
                    if self.tilt_since is None:
                        watching.check_subjectively_down(self, group, instance)
                if self.tilt_since is None:
                    election.check_objectively_down(self, group)
                    failover.advance(self, group)
                    election.ask_others(self, group)

    def _discount_own_pause(self) -> None:
        """Do not count a pause that is too short for TILT as the silence of others.  Their replies may be waiting."""
        now = self.now
        gap = self.now - self.ticked_at
        pause = gap - TICK_MS_MAX // 2  # a part of the gap is the usual time between two ticks
        for group in self.groups.values():
            harmless_gap = max(TICK_MS_MAX, group.settings.down_after_milliseconds / 4)
            if harmless_gap < gap <= self.periods.tilt_trigger:
                for instance in group.instances:
                    if instance.unanswered_since is not None and not instance.is_down:
                        instance.unanswered_since = min(now, instance.unanswered_since + pause)

    def _check_tilt(self) -> None:
        """Enter or leave TILT.  To a sentinel that has stood still everybody looks silent, so it only watches for a while."""
        now = self.now
        before = self.ticked_at
        self.ticked_at = now
        if now - before > self.periods.tilt_trigger:
            self.tilt_since = now
            self.publish("+tilt", "#tilt mode entered")
            pause_s = (now - before) / 1000
            tilt_s = self.periods.tilt_period / 1000
            self.log_event("tilt", f"stood still for {pause_s:.1f} s, and takes no decision for {tilt_s:g} s (TILT)")
        elif self.tilt_since is not None and now - self.tilt_since >= self.periods.tilt_period:
            self.tilt_since = None
            self.publish("-tilt", "#tilt mode exited")
            self.log_event("tilt-ended", "takes decisions again")

    def save(self) -> bool:
        """Make the state durable, and return whether that has worked."""
        try:
            self.outside.store(saved_state.lines_of(self))
        except OSError as error:
            logger.warning("Cannot save the state, so this sentinel does not vote: %s", error)
            return False
        return True

    # Addresses.  A host name may have no IP address for a while, and may then get another one.

    def address(self, host: str, port: str) -> Address | None:
        """Return the address for two words from a file or from the network, or None if they are not an address."""
        port_number = int(port) if port.isdecimal() and len(port) <= 5 else 0
        if not 0 < port_number < 65536:
            return None

        if len(host) < 100 and host.isprintable():
            ip = _as_ip(host)
            if ip:
                return Address(ip, port_number, host=ip)

        if self.own_settings.resolve_hostnames and HOST_NAME.fullmatch(host):
            ip = self.outside.resolve(host) or ""
            announced = host if self._announces_names or not ip else ip
            return Address(ip, port_number, host=announced, name=host)
        return None

    @property
    def _announces_names(self) -> bool:
        return bool(self.own_settings.announce_hostnames and self.own_settings.resolve_hostnames)

    def _refuse_names_without_ip(self, own: OwnSettings) -> None:
        """Raise ValueError if the file would get a host name that the next start does not accept."""
        instances = (instance for group in self.groups.values() for instance in group.instances)
        if not own.resolve_hostnames and not all(instance.address.ip for instance in instances):
            raise ValueError("an instance is known only by its name")

    def ip_of(self, host: str) -> str | None:
        """Return what `Outside.resolve` does, for a host name or an IP address."""
        ip = _as_ip(host)
        if ip:
            return ip
        return self.outside.resolve(host) if self.own_settings.resolve_hostnames else None

    def follow_names(self) -> None:
        """Give each instance the IP address that its host name has now, and reconnect if that has changed.

        If clients are told IP addresses and not names, an instance keeps its address as long as its link is open.
        """
        by_name = self._announces_names
        must_save = False
        for group in self.groups.values():
            for instance in group.instances:
                old = instance.address
                ip = old.ip
                if by_name or not instance.commands.is_open:
                    ip = self.ip_of(old.name) or old.ip
                host = old.name if by_name or not ip else ip

                if ip != old.ip:
                    instance.disconnect()
                if (ip, host) != (old.ip, old.host):
                    instance.address = Address(ip, old.port, host, old.name)
                if host != old.host:  # the file has only the host
                    must_save = True
        if must_save:
            self.save()

    # Events are told twice: in Redis's words for programs, and in a sentence for people.

    def publish(self, channel: str, message: str) -> None:
        """Log an event such as `+sdown`, and send it to the clients that have subscribed to it."""
        logger.info("%s %s", channel, message)
        self.outside.publish(channel, message)

    def publish_event(self, channel: str, group: Group, instance: Instance | None = None, more: str = "") -> None:
        """Publish an event about an instance: `slave 10.0.0.2:6379 10.0.0.2 6379 @ shop 10.0.0.1 6379`.

        An event without an instance is about the whole group, and names its master.
        """
        if instance is None:
            instance = group.master
        message = f"{group.name} {group.master.address.host} {group.master.address.port}"
        if instance.kind != MASTER:
            message = f"{instance.name} {instance.address.host} {instance.address.port} @ {message}"
        self.publish(channel, f"{instance.kind} {message}{more}")

    def log_event(self, event: str, predicate: str) -> None:
        """Log a sentence whose subject is this sentinel."""
        logger.info("Sentinel %d %s", self.settings.port, predicate, extra={"event": event}, stacklevel=2)
