"""Redis Cluster: which node holds which keys, learnt from the cluster's redirections.

    EVALSHA ... {ip=203.0.113.9}:login  ──> any node
    MOVED 7638 10.0.0.7:6379            <── nothing was done: that node holds the slot from now on
    ASK   7638 10.0.0.7:6379            <── the slot is moving: send only this command there, after ASKING

A redirected script has not begun, so it may be sent again.  A slot's node is remembered until that node is lost.  Then
a replica takes over its slots, and any other node can name that replica.

Source: Redis Cluster specification, "Keys distribution model", "MOVED Redirection", "ASK redirection".
"""

from __future__ import annotations

from binascii import crc_hqx  # CRC-16/XMODEM, which the specification asks for
from dataclasses import replace

from .redis_link import RedisLink, StoreUnavailable

SLOTS = 16_384
REDIRECTIONS_MOST = 5


class SlotsDiffer(StoreUnavailable):
    """CROSSSLOT: a cluster refuses a script whose keys lie in several slots.  It has not begun."""


def slot_of(tag: str) -> int:
    """Return the slot of a hash tag, which is the part of a key that Redis hashes."""
    return crc_hqx(tag.encode(), 0) % SLOTS


class Nodes:
    """The links to all known nodes of a cluster.  `first` is the one that the user gave."""

    def __init__(self, first: RedisLink) -> None:
        self.first = first
        self._nodes: dict[str, RedisLink] = {}
        self._slots: dict[int, RedisLink] = {}

    def link_of(self, tag: str) -> RedisLink:
        """Return the link to ask first about a key: to the node that holds it, or to any node that can name that one."""
        if not self._nodes:
            return self.first
        link = self._slots.get(slot_of(tag))
        if link is None:
            links = (self.first, *self._nodes.values())
            link = next((one for one in links if one.here().connected), self.first)
        return link

    def redirected(self, refusal: str) -> RedisLink:
        """Return the link to the node that a MOVED or ASK names.  After MOVED, remember it for the slot."""
        kind, slot, endpoint = refusal.split()[:3]
        link = self._nodes.get(endpoint)
        if link is None:
            host, _, port = endpoint.rpartition(":")  # without a host, the first node's host is used
            address = replace(self.first.address, host=host or self.first.address.host, port=int(port), path=None)
            link = self._nodes[endpoint] = self.first.like(address)
        if kind == "MOVED":
            self._slots[int(slot)] = link
        return link

    def forget(self, link: object) -> None:
        """Forget the slots of a node that does not answer, so that the other nodes are asked about them."""
        if self._slots:
            self._slots = {slot: one for slot, one in self._slots.items() if one is not link}

    async def close(self) -> None:
        """Close the links to all nodes."""
        for link in (self.first, *self._nodes.values()):
            await link.close()
