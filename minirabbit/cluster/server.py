"""A member's server: that of a single node, with the links, the Raft log and their timers around it.

1  bytes arrive from clients and links, and the log is applied      commands gather in the outboxes
2  this node's classic queues carry out its own commands            the message log is written
3  events reach the sessions; commands and events leave             then each client gets its output
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Any

from durable.journal import CorruptJournal
from minirabbit.client_socket import Client
from minirabbit.cluster.broker import ClusterBroker
from minirabbit.cluster.consensus import PROPOSAL, RAFT, Consensus
from minirabbit.cluster.folder import MemberFile
from minirabbit.cluster.links import Links
from minirabbit.cluster.member import Member
from minirabbit.definitions.document import BadDefinitions
from minirabbit.definitions.loading import read_definitions
from minirabbit.management.reports import Reporter
from minirabbit.server import Server
from minirabbit.starting import CannotStart, open_folder, start_warnings, unusable
from minirabbit.store.damage import DamagedLog
from minirabbit.store.data_folder import DataFolder
from raft.storage import Unreadable

logger = logging.getLogger("minirabbit")

TIMER_MS_MIN = 10
"""The leader proposes at most one entry in this time for the timers of quorum queues."""
STOP_CHECKS, STOP_CHECK_SECONDS = 100, 0.01
"""A clean stop waits this long for a new leader, and as long again for its own departure to be committed."""


class MemberClient(Client):
    """A client's socket, which is closed at once unless the node serves."""

    def made(self) -> None:
        super().made()
        member = self.server.broker.cluster
        if member is None or not member.serving:
            self.abort("the node does not serve")


class ClusterServer(Server):
    """One node of a cluster.  The arguments are those of `Server`."""

    broker_class, client_class = ClusterBroker, MemberClient
    broker: ClusterBroker
    _member: Member | None = None  # None until the folder is read
    _quorum_timer: asyncio.TimerHandle | None = None
    _quorum_timer_ms = 0
    _has_warned = False

    # -- life -------------------------------------------------------------------------------------------------------

    def _open_folder(self) -> DataFolder | None:
        self._file = MemberFile(self.disk, self.settings)
        try:
            path = f"{self.settings.dir}/classic"
            return open_folder(self.settings, self.disk, self.loop.call_later, self._fail, path)
        except CannotStart:
            self._file.lock.close()
            raise

    async def _restore(self) -> None:
        """Read the classic queues and the Raft log, listen for the other members, and ask to join."""
        assert self._folder is not None
        settings = self.settings
        try:
            member = Member(self.broker, self._folder.definitions)
            clusters = member.home.recover()
            self._folder.pair(self.broker.random)
            member.network = self._links = Links(settings, self.broker.random, self, lambda: self._file.cluster_id)
            member.log = self._consensus = Consensus(member, self._file, self.disk, self.begin_turn, self._fail)
            if len({*clusters, self._consensus.saved_cluster_id(), int(self._file.cluster_id or "0", 16)} - {0}) > 1:
                raise Unreadable("its parts belong to different clusters")
            member.on_question = Reporter(self, member).answer
            self._member = member
            member.document = read_definitions(self.disk, settings)
            member.join()
        except BadDefinitions as error:
            raise CannotStart(f"{settings.load_definitions}: {error}") from None
        except (CorruptJournal, Unreadable) as error:
            advice = "Empty this folder while the other members run, and they refill it"
            raise CannotStart(f"{unusable(settings.dir, error)}.  {advice}") from error
        except (OSError, DamagedLog) as error:
            raise unusable(settings.dir, error) from error
        await self._links.start()
        self._consensus.start_if_safe()
        if self._consensus.driver is None:
            logger.info("%s has no log yet, and waits until it hears from all other members", member.name)

    async def stop(self) -> None:
        """Close the clients, hand over the leadership, and leave.  Then nobody has to wait for a timeout."""
        member = self._member
        if member is not None:
            if member.serving and not self.over:
                member.begin_to_stop()
                self._close_sessions()
                self._consensus.hand_over()
                await self._wait_until(lambda: member.leader not in (member.id, None))
                self.begin_turn()
                member.leave()
                await self._wait_until(lambda: not member.has_joined)
            self.begin_turn()
            member.begin_to_stop()
            member.pause("it stops")
            self._links.close()
            self._consensus.close()
        await super().stop()
        self._file.lock.close()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait a moment for something that needs a majority, unless too few members are linked for one."""
        peers = self.broker.cluster.peers.values()
        for _ in range(STOP_CHECKS):
            if condition() or 2 * sum(peer.is_linked for peer in peers) < len(peers):
                return
            await asyncio.sleep(STOP_CHECK_SECONDS)

    def _fail(self, error: Any) -> None:
        """Stop at once.  A node that cannot write must not vote or acknowledge entries."""
        if self._member is not None:
            self._links.close()
        if not self.over:
            super()._fail(error)

    # -- the links (links.Events) -----------------------------------------------------------------------------------

    def linked(self, member: int) -> None:
        """Take note of a new link."""
        self.begin_turn()
        self._consensus.on_linked(member)
        self.broker.cluster.on_linked(member)

    def unlinked(self, member: int) -> None:
        """Take note of a lost link."""
        self.begin_turn()
        self.broker.cluster.on_unlinked(member)

    def heard(self, member: int) -> None:
        """Take note that a member is alive."""
        self.broker.cluster.peers[member].heard_ms = self.broker.cluster.now_ms

    def received(self, member: int, payload: bytes) -> None:
        """Handle a payload from another member."""
        if payload.startswith((RAFT, PROPOSAL)):
            self._consensus.receive(payload)
            return
        self.begin_turn()
        self.octets += len(payload)
        self.broker.cluster.receive(member, payload)
        self._consensus.start_if_safe()

    # -- turns ------------------------------------------------------------------------------------------------------

    def begin_turn(self) -> None:
        if not self.in_turn:
            super().begin_turn()
            if self._member is not None:
                self._member.check_lease()

    def _end_broker_turn(self) -> None:
        member = self._member
        if member is None:
            return
        member.check_lease()  # the process may have been frozen in the middle of this turn
        member.run_own_commands()
        self.broker.end_turn()
        if member.exchange():
            self.begin_turn()
        if member.update_alarms():
            self.begin_turn()
            self._check_resources()
        self._set_quorum_timer(member)

    def _set_quorum_timer(self, member: Member) -> None:
        """On the leader, arrange for an entry when the next timer of a quorum queue is due."""
        services = member.replica.services
        next_at = services.timers.next_at if member.leader == member.id else None
        if next_at is None or (self._quorum_timer is not None and next_at >= self._quorum_timer_ms):
            return
        if self._quorum_timer is not None:
            self._quorum_timer.cancel()
        delay_ms = max(TIMER_MS_MIN, next_at - max(self.broker.now_ms, services.now_ms))
        self._quorum_timer, self._quorum_timer_ms = self.loop.call_later(delay_ms / 1000, self._time_passes), next_at

    def _time_passes(self) -> None:
        self._quorum_timer = None
        if not self.over:
            self.broker.cluster.let_time_pass()

    def _check_regularly(self) -> None:
        super()._check_regularly()
        self.broker.cluster.tick()
        if self.broker.cluster.serving and not self._has_warned:  # only now does this node know the cluster's users
            self._has_warned = True
            for line in start_warnings(self.broker):
                logger.warning("%s", line)

    def _free_bytes(self) -> int | None:
        """Return the free space of the disk, less the room that the next snapshot needs."""
        free = super()._free_bytes()
        return free if free is None or self._member is None else max(0, free - self._member.replica.backlog.size_bytes)
