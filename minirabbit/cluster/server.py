"""A member's server: that of a single node, with the links, the Raft log and their timers around it.

One turn of the event loop has three steps:

1  bytes arrive from clients and links, and the log is applied      commands gather in the outboxes
2  this node's classic queues carry out its own commands            the message log is written
3  events reach the sessions; commands and events leave             then each client gets its output

A member whose log is upgraded is *guarded*: its links and its folder have a version that earlier releases refuse
(log_format.py).  The *reserve* is space kept for a full disk (disk_space.py).
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any

from durable.journal import CorruptJournal
from minirabbit.client_socket import Client
from minirabbit.cluster.broker import ClusterBroker
from minirabbit.cluster.consensus import PROPOSAL, RAFT, Consensus
from minirabbit.cluster.disk_space import RESERVE_BYTES, DiskSpace
from minirabbit.cluster.folder import MemberFile
from minirabbit.cluster.home import Home
from minirabbit.cluster.links import Links
from minirabbit.cluster.log_format import GUARDS
from minirabbit.cluster.member import Member
from minirabbit.cluster.outbox import Outbox
from minirabbit.cluster.passwords import refuse_unprotected_passwords
from minirabbit.cluster.port import Port
from minirabbit.cluster.waiting import waits_for
from minirabbit.connections.session import Session
from minirabbit.definitions.document import BadDefinitions
from minirabbit.definitions.loading import read_definitions
from minirabbit.management.reports import Reporter
from minirabbit.server import Server
from minirabbit.starting import CannotStart, open_folder, start_warnings, unusable
from minirabbit.store.data_folder import DataFolder
from minirabbit.store.errors import CorruptLog
from raft.frames import UnknownEntry
from raft.storage import Unreadable
from serving.listener import Endpoint, ListenError
from serving.program import StartError

logger = logging.getLogger("minirabbit")

TIMER_MS_MIN = 10
"""The leader proposes at most one entry in this time for the timers of quorum queues."""
STOP_CHECKS = 100
STOP_CHECK_SECONDS = 0.01
"""A clean stop waits this long for a new leader and for open answers, and as long again for its departure to be committed."""
WAITING_CHECKS = 6
"""A node that does not serve says why at every sixth regular check, unless the reason is the same as before."""
STALL = "stall"
"""Why all clients are held while the disks of a majority stall (member.py)."""


class MemberClient(Client):
    """A client's socket, which is closed at once if it came just before the node paused.  A stall may hold it."""

    def made(self) -> None:
        super().made()
        member = self.server.broker.cluster
        if member is None or not member.serving:
            self.abort("the node does not serve")

    def flush_session(self) -> None:
        member = self.server.broker.cluster
        if member is None or not member.is_holding:
            super().flush_session()


class ClusterServer(Server):
    """One node of a cluster.  The arguments are those of `Server`."""

    broker_class = ClusterBroker
    client_class = MemberClient
    broker: ClusterBroker
    reserve_bytes = RESERVE_BYTES
    _reserve_was_short = False  # at the last check
    _member: Member | None = None  # None until the folder is read
    _quorum_timer: asyncio.TimerHandle | None = None
    _quorum_timer_ms = 0
    _port: Port | None = None
    _port_task: asyncio.Task[None] | None = None
    _waiting_checks = 0
    _waits_for = ""

    # -- life -------------------------------------------------------------------------------------------------------

    def _open_folder(self) -> DataFolder | None:
        refuse_unprotected_passwords(self.disk, self.settings)  # before the folder is touched
        self._space = DiskSpace(self.disk, self.settings.dir, self.reserve_bytes, self.disk_free)
        self._file = MemberFile(self._space.disk, self.settings)
        try:
            path = f"{self.settings.dir}/classic"
            return open_folder(self.settings, self.disk, self.loop.call_later, self._fail, path)
        except CannotStart:
            self._file.lock.close()
            raise

    async def _listen(self, endpoints: Sequence[Endpoint]) -> None:
        self._serving_changed = asyncio.Event()
        self._start_ended = asyncio.Event()  # the port has been opened, or the definitions are refused
        self._port = Port(self.listener, endpoints)
        self._links = Links(self.settings, self.broker.random, self, lambda: self._file.cluster_id)
        self._links.version = self._file.format  # a guard gives both the same number
        await self._port.reserve()
        await self._links.listen()  # before the logs are read, so that others can tell a slow start from an absent node

    async def _restore(self) -> None:
        """Read the classic queues and the Raft log, link with the other members, and ask to join."""
        assert self._folder is not None and self._port is not None
        settings = self.settings
        try:
            member = Member(self.broker, self._folder.definitions)
            cluster_ids = member.home.recover()
            self._folder.pair(self.broker.random)
            member.network = self._links
            self._consensus = Consensus(member, self._file, self._space.disk, self.begin_turn, self._fail, self._space)
            member.log = self._consensus

            # Each part of the folder names its cluster, or has 0 if it does not know it.
            cluster_ids.update(self._consensus.journal_cluster_ids())
            cluster_ids.add(self._consensus.saved_cluster_id())
            cluster_ids.add(int(self._file.cluster_id or "0", 16))
            cluster_ids.discard(0)
            if len(cluster_ids) > 1:
                raise Unreadable("its parts belong to different clusters")

            member.on_question = Reporter(self, member).answer
            member.on_upgraded = self._on_upgraded
            member.on_holding = self._on_holding
            self._member = member
            member.document = read_definitions(self.disk, settings)
            member.join()
        except BadDefinitions as error:
            raise CannotStart(f"{settings.load_definitions}: {error}") from None
        except (CorruptJournal, Unreadable) as error:
            advice = "Empty this folder while the other members run, and they refill it"
            raise CannotStart(f"{unusable(settings.dir, error)}.  {advice}") from error
        except (OSError, CorruptLog) as error:
            raise unusable(settings.dir, error) from error

        await self._links.start()
        self._port_task = self.loop.create_task(self._manage_port(self._port, member))
        self._consensus.start_if_safe()
        if self._consensus.driver is None:
            logger.info("%s has no log yet, and waits until it hears from all other members", member.name)

    async def until_serving(self) -> None:
        """Return when the clients' port is open.  Raises StartError if the cluster refuses `load_definitions`."""
        await self._start_ended.wait()
        if refusal := self.broker.cluster.refusal:
            # Stay for a moment.  Nodes that start with the same file need a majority to learn that they are refused too.
            await self._wait_until(lambda: False)
            await self.stop()
            raise StartError(f"{self.settings.load_definitions}: {refusal}")

    def addresses(self) -> Sequence[tuple[str, int] | str]:
        """Return where clients connect, or where they will connect once this node serves."""
        return self.listener.addresses or (self._port.reserved_addresses if self._port else [])

    async def _manage_port(self, port: Port, member: Member) -> None:
        """Open the clients' port whenever the node begins to serve, and close it when the node pauses."""
        try:
            while True:
                while port.is_open == member.serving:
                    self._serving_changed.clear()
                    await self._serving_changed.wait()
                if member.serving:
                    await port.open()
                else:
                    await port.reserve()
                if not self._start_ended.is_set():
                    self._start_ended.set()
                    for line in start_warnings(self.broker):  # only now does this node know the cluster's users
                        logger.warning("%s", line)
        except ListenError as error:
            logger.critical("%s: exiting", error)
            self.request_stop(1)

    async def stop(self) -> None:
        """Close the clients, hand over the leadership, and leave.  Then nobody has to wait for a timeout."""
        if self._port_task is not None:
            self._port_task.cancel()
        if self._port is not None:
            self._port.release()
        member = self._member
        if member is not None:
            if member.has_joined and not self.over:
                await self._leave(member)
            self.begin_turn()
            member.begin_to_stop()
            member.pause("it stops")
            self._links.close()
            self._consensus.close()
        elif self._port is not None:  # the start has failed after `_listen`
            self._links.close()
        await super().stop()
        self._file.lock.close()

    async def _leave(self, member: Member) -> None:
        """Let the other members get all that this node's clients have sent, and then tell them that it stops."""
        outboxes = member.forwarder.outboxes
        member.begin_to_stop()
        self._close_sessions()
        self._consensus.hand_over()
        for outbox in outboxes.values():
            outbox.ask("close", ())  # its answer says that all earlier commands are carried out
        parts: list[Home | Outbox] = [member.home, *outboxes.values()]

        def has_handed_over() -> bool:
            has_other_leader = member.leader not in (member.id, None)
            return has_other_leader and all(each.is_idle for each in parts)

        await self._wait_until(has_handed_over)
        silent = [member.names[node] for node in member.peers if not outboxes[node].is_idle]

        self.begin_turn()
        member.leave()
        await self._wait_until(lambda: not member.has_joined)
        if silent:
            text = "%s stops without the last answers of %s.  Some messages may be delivered twice"
            logger.warning(text, member.name, " and ".join(silent))

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait a moment for something that needs a majority, unless too few members are linked for one."""
        peers = self.broker.cluster.peers.values()
        for _ in range(STOP_CHECKS):
            linked = [peer for peer in peers if peer.is_linked]
            can_have_majority = 2 * len(linked) >= len(peers)  # together with this node
            if condition() or not can_have_majority:
                return
            await asyncio.sleep(STOP_CHECK_SECONDS)

    def _fail(self, error: Any) -> None:
        """Stop at once.  A node that cannot write must not vote or acknowledge entries."""
        if self._member is not None:
            self._links.close()
        if isinstance(error, UnknownEntry):
            logger.critical("%s stops, because %s", self.settings.node_name, error)
            self._exit_at_once()
        elif not self.over:
            super()._fail(error)

    def _on_upgraded(self) -> None:
        """Keep earlier releases away, before a snapshot can take the place of the UPGRADE at which they would stop."""
        guard = GUARDS.get(self.broker.cluster.replica.log_format)
        if guard is not None and self._file.format < guard.number:
            text = "All members have been upgraded.  From now on, none can go back to %s or earlier"
            logger.info(text, guard.last_refusing_release)
            self._guard(guard.number)

    def _guard(self, number: int) -> bool:
        """Give the later links and the folder at least this number.  If that fails, stop and return False."""
        self._links.version = max(self._links.version, number)
        try:
            self._file.guard(number)
        except OSError as error:
            self._fail(error)
            return False
        return True

    # -- the links (links.Events) -----------------------------------------------------------------------------------

    def linked(self, member: int) -> None:
        """Take note of a new link.  If it is guarded, so is this member from now on, before any entry crosses it."""
        self.begin_turn()
        if not self._guard(self._links.linked[member].version):
            return
        self._consensus.on_linked(member)
        self.broker.cluster.on_linked(member)

    def unlinked(self, member: int) -> None:
        """Take note of a lost link."""
        self.begin_turn()
        self.broker.cluster.on_unlinked(member)

    def heard(self, member: int) -> None:
        """Take note that a member is alive."""
        self.broker.cluster.peers[member].heard_ms = self.broker.cluster.running_ms

    def received(self, member: int, payload: bytes) -> None:
        """Handle a payload from another member."""
        if payload.startswith((RAFT, PROPOSAL)):
            self._consensus.receive(payload)
            return
        self.begin_turn()
        self.received_bytes += len(payload)
        self.broker.cluster.receive(member, payload)
        self._consensus.start_if_safe()

    # -- turns ------------------------------------------------------------------------------------------------------

    def begin_turn(self) -> None:
        """Begin a turn of the event loop, unless one has begun.  A node whose lease has ended pauses first."""
        if not self.in_turn:
            super().begin_turn()
            if self._member is not None:
                self._member.check_lease()

    def _end_broker_turn(self) -> None:
        """End a turn of the event loop: write the log, send what has gathered for other nodes, and update the alarms."""
        member = self._member
        if member is None:
            return
        member.check_lease()  # the process may have been frozen in the middle of this turn
        member.run_own_commands()
        self.broker.end_turn()
        needs_another_turn = member.exchange()
        if needs_another_turn:
            self.begin_turn()

        if member.update_alarms() or self._space.disk.is_short != self._reserve_was_short:
            self.begin_turn()
            self._check_resources()
        self._set_quorum_timer(member)
        if self._port is not None and self._port.is_open != member.serving:
            self._serving_changed.set()
        if member.refusal:
            self._start_ended.set()

    def _set_quorum_timer(self, member: Member) -> None:
        """On the leader, arrange for an entry when the next timer of a quorum queue is due."""
        if member.leader != member.id:
            return
        next_at = member.replica.services.timers.next_at
        if next_at is None:
            return
        if self._quorum_timer is not None:
            if self._quorum_timer_ms <= next_at:
                return
            self._quorum_timer.cancel()
        delay_ms = max(TIMER_MS_MIN, next_at - member.log_time.now_ms())
        self._quorum_timer = self.loop.call_later(delay_ms / 1000, self._on_quorum_timer)
        self._quorum_timer_ms = next_at

    def _on_quorum_timer(self) -> None:
        self._quorum_timer = None
        if not self.over:
            self.broker.cluster.let_time_pass()

    def _check_regularly(self) -> None:
        """Do the checks of a single server and of the cluster.  If this node cannot serve, log what it waits for."""
        super()._check_regularly()
        member = self.broker.cluster
        member.tick()
        if member.serving or member.is_stopping:
            self._waiting_checks = 0
            self._waits_for = ""
            return
        self._waiting_checks += 1
        if self._waiting_checks % WAITING_CHECKS != 0:
            return
        reason = waits_for(member)
        if reason != self._waits_for:
            self._waits_for = reason
            logger.warning("%s", reason)

    def _on_holding(self) -> None:
        """Stop reading all clients, or let them go on."""
        for session, client in self.clients.items():
            if self.broker.cluster.is_holding:
                client.hold(STALL, deaf=True)
            else:
                self.broker.to_flush[session] = None
                self.loop.call_soon(client.resume, STALL)  # a member that gives up closes the sessions first

    def _check_connection(self, session: Session, client: Client, now: float, with_deadlines: bool) -> None:
        if self.broker.cluster.is_holding:
            client.heard = True  # we do not listen to it, so its silence says nothing
        super()._check_connection(session, client, now, with_deadlines)

    def _on_wall_step(self, step_ms: int) -> None:
        super()._on_wall_step(step_ms)
        self.broker.cluster.record_clock()

    def _after_pause(self, pause_ms: int) -> None:
        super()._after_pause(pause_ms)
        if self._quorum_timer is not None:  # the end of this turn sets it again
            self._quorum_timer.cancel()
            self._quorum_timer = None

    def _check_resources(self) -> None:
        """Resize the reserve first.  Tell the others of an alarm at once, or their publishers would use up the reserve."""
        if self._member is None or self.over:
            return
        self._consensus.adapt_to_disk()
        self._reserve_was_short = self._space.disk.is_short
        alarms_before = self.broker.alarms.local
        super()._check_resources()
        if self.broker.alarms.local != alarms_before:
            self._member.send_status()

    def _free_bytes(self) -> int | None:
        """Return the free space of the disk, less the room that the next snapshot needs beyond the reserve."""
        if self._space.disk.is_short:
            return -1  # this is below any limit
        free = super()._free_bytes()
        if free is None or self._member is None:
            return free
        beyond_reserve = self._member.replica.backlog.size_bytes // 2  # the reserve has room for the other half
        return max(0, free - beyond_reserve)
