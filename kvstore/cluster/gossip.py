"""Gossip and failure detection: in each round a node pings one member, and the two exchange what they know.

    a ── ping ──▶ b                      no reply
    a ── ping-req ──▶ c ── ping ──▶ b    if b answers c, only the link from a to b is broken, and b stays alive

If nobody gets a reply, b becomes a *suspect*, and some rounds later it counts as dead.  A suspect that is alive refutes
this by raising its *incarnation*, a counter that only it may raise (membership.py).

A ping and its reply both carry *rumours*: the sender's table of who is alive, suspect or dead.  The ping also has a
*fingerprint*, a hash of the sender's ring and of its buckets' settings.  Only if that differs does the reply bring those
too.  A reply is overdue after SLOW_AFTER_S seconds.

Sources: SWIM §3.1 and §4.1; Dynamo §4.8.  SWIM sends only recent rumours.  The table is small here, so all of it is sent.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from ..errors import KvError
from ..network.peers import SLOW_AFTER_S, Peers
from ..summaries import listed
from ..wire.peer import ANY_RING, PING, PING_REQ
from .slow_members import SlowMembers
from .view import ClusterState

logger = logging.getLogger("kvstore")


class Gossip:
    """Sends this node's pings, and answers those of others."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._view = peers.view  # what this node knows of the cluster
        self._membership = peers.view.membership  # its `table` has the rumours, and its `hear` merges those of others
        self._slow_members = SlowMembers(peers)
        peers.serve(PING, self._on_ping)
        peers.serve_in_task(PING_REQ, self.ping)  # the reply to a ping-req is the result of our own ping

    def round(self) -> None:
        """Begin one period of the gossip protocol: probe the member whose turn it is."""
        target = self._membership.next_round()
        if target:
            # If the target raises its incarnation during the probe, it is alive, and the probe must not suspect it.
            incarnation = self._membership.table[target].incarnation
            self._peers.background.start(self._probe(target, incarnation), "probe")

    async def _probe(self, target: str, incarnation: int) -> None:
        """Ping a member, then through others, and suspect it if nobody gets a reply."""
        if await self.ping(target):
            return
        if not self._membership.is_up(target):  # it is known to be dead, and was pinged in case it has come back
            return

        helpers = self._membership.helpers_for(target)  # a few other members
        if await self.ping_through_others(target, helpers):
            logger.debug("%s gets no reply from %s, but another member does", self._view.name, target)
        elif self._membership.suspect(target, incarnation):
            self._log_suspicion(target, helpers)

    async def ping(self, name: str, seconds: float = SLOW_AFTER_S) -> bool:
        """Exchange rumours with a member, and return whether it has answered in time."""
        timeout = self._slow_members.timeout_for(name, seconds)  # more than `seconds` if its link is known to be slow
        sent_at = self._peers.now()
        answered = asyncio.get_running_loop().create_future()

        def on_reply(_: str, result: Any) -> None:
            """Merge the member's reply, even if it is late, and end the wait for it."""
            has_failed = isinstance(result, KvError)
            self._slow_members.record(name, self._peers.now() - sent_at, has_failed)
            if not has_failed:
                self._merge_reply(*result)
            answered.set_result(not has_failed)

        # With ANY_RING, the member answers even if its version of the ring differs from ours.
        self._peers.call(name, PING, ANY_RING, (self._membership.table, self._view.fingerprint), on_reply)
        await asyncio.wait([answered], timeout=timeout)
        has_answered = answered.done() and bool(answered.result())
        logger.debug("%s pings %s, and gets %s reply", self._view.name, name, "a" if has_answered else "no")
        return has_answered

    def _on_ping(self, rumours: dict[str, Any], fingerprint: int) -> tuple[dict[str, Any], ClusterState | None]:
        """Merge the sender's rumours, and return ours.  Add our ring and buckets if its fingerprint of them differs."""
        self._membership.hear(rumours, self._view.ring.members)
        cluster_state = self._view.cluster_state() if fingerprint != self._view.fingerprint else None
        return self._membership.table, cluster_state

    def _merge_reply(self, rumours: dict[str, Any], cluster_state: ClusterState | None) -> None:
        """Merge what the `_on_ping` of another member has returned."""
        if cluster_state:
            self._view.learn(cluster_state)
        self._membership.hear(rumours, self._view.ring.members)

    async def ping_through_others(self, target: str, helpers: Sequence[str] | None = None) -> bool:
        """Ask `helpers`, or else some members, to ping `target`.  Return whether it has answered any of them."""
        if helpers is None:
            helpers = self._membership.helpers_for(target)
        replies = asyncio.Queue[Any]()
        for helper in helpers:
            self._peers.call(helper, PING_REQ, ANY_RING, (target,), lambda _, result: replies.put_nowait(result))

        with suppress(TimeoutError):
            async with asyncio.timeout(2 * SLOW_AFTER_S):  # for two round trips: to the helper, and on to the target
                for _ in helpers:
                    reply = await replies.get()  # True, False, or a KvError if the helper itself has failed
                    if reply is True:
                        return True
        return False

    async def spread(self, names: Sequence[str] | None = None, seconds: float = 4 * SLOW_AFTER_S) -> list[str]:
        """Spread news without waiting for a round: ping `names`, or else all that are up.  Return those that reply."""
        if names is None:
            names = [name for name in self._view.others if self._membership.is_up(name)]
        replies = await asyncio.gather(*(self.ping(name, seconds) for name in names))
        return [name for name, has_answered in zip(names, replies, strict=True) if has_answered]

    def _log_suspicion(self, target: str, helpers: Sequence[str]) -> None:
        """Log that `target` has answered neither this node nor the `helpers`."""
        # A node that has left the ring gets no replies at all, so its suspicions are not worth a line.
        me = self._view.name
        if me in self._view.ring.after:  # the members that stay after the current change
            through = f", even via {listed(helpers)}" if helpers else ""
            logger.info("%s suspects %s: no reply%s", me, target, through, extra={"event": "suspected"})
