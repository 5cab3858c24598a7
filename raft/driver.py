"""The driver of one node: it passes in messages, proposals and ticks, then saves, sends and applies the results.

    step, propose, read, tick ──▶ Node ──▶ Ready ──▶ 1 save ──▶ 2 send ──▶ 3 apply ──▶ advance ──▶ next Ready
                                                     one fsync    what needs     replies to
                                                     in flight    the fsync      waiting callers

The node takes each input at once.  All inputs of one turn of the loop, or of one running fsync, go into the next Ready
and share one fsync (group commit).  Nothing awaits while the node's state is half changed, so no task and no lock are
needed.  A proposal costs a future and an entry in a dict.

A proposal is answered when its entry is applied.  Both index and term must equal what `propose` got, because another
leader's entry may have taken its index.  In that case the proposal is certainly lost (ProposalLost).  If leadership is
lost first, the next leader may or may not commit the entry (OutcomeUnknown).

A failed write or fsync stops the node.  Otherwise it might acknowledge entries that are missing on its disk.  Only a full
disk does not.  The node's own snapshot is then postponed, because the log is whole without it.  If a Ready finds no room,
the node steps down and ignores its peers until that Ready is saved.

Source: etcd's server/etcdserver/raft.go for the loop; Ongaro (2014 thesis) §10.2.1, the leader may send entries to others
while it writes them itself.  Next: host.py, many drivers in one process.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, Protocol, cast

from durable.reserve import is_disk_full
from raft.frames import UnknownEntry
from raft.membership import Membership
from raft.messages import Entry, EntryKind, Message, Snapshot
from raft.node import Node
from raft.ready import Leadership, NotLeader, Ready, Refused, Role
from raft.storage import GroupStorage
from serving.background import aligned

logger = logging.getLogger("raft")

RETRY_TICKS = 5
"""The least pause after a write has found no room."""
RETRY_BYTES_PER_TICK = 1 << 20
"""The pause is longer for a large snapshot, since each attempt fills the disk."""
NEW_READS_MAX = 100_000
"""Reads begin only between two saves.  So they pile up while the disk stalls, and further ones are refused."""
BROKEN = (
    "Node %d stops, because an invariant of the replicated log is broken: %s.  If another node was restored from a backup, "
    "this folder may have data that the cluster has lost.  Move it aside, and start with an empty one to join again"
)


class ProposalLost(Exception):
    """Another entry was committed at the proposal's index.  The proposal was not applied, and never will be."""


class OutcomeUnknown(Exception):
    """Leadership was lost, or the node stopped, before it was known whether the proposal is committed."""


class StateMachine(Protocol):
    """The application that the log replicates."""

    def apply(self, index: int, data: bytes) -> Any:
        """Apply one committed entry and return the result for `propose`.  Must not raise: every node would stop."""

    def snapshot(self) -> bytes | Awaitable[bytes | bytearray]:
        """Return the state at the moment of the call.

        A large state may be returned as an awaitable.  Entries are applied while it runs, but `restore` is not called.
        If it yields a bytearray, that is not copied, and must never change again.
        """

    def restore(self, snapshot: bytes) -> None:
        """Replace the whole state by the snapshot.  A large one may be a bytearray, which must not be changed."""

    def leadership(self, term: int, leader: int | None) -> None:
        """Take note of a new term or a new leader.  `leader` is None while no leader is known.

        If this node is the leader, everything committed before its election has been applied by now.
        """


class Driver:
    """One running node of one group.  It is created and used on one event loop."""

    def __init__(
        self,
        node: Node,
        storage: GroupStorage,
        machine: StateMachine,
        send: Callable[[Message], None],
        *,
        tick_s: float = 0.1,
        read_ticks: int = 20,
        snapshot_entries: int = 10_000,
        snapshot_due: Callable[[], bool] | None = None,
        slow_disk_ticks: int = 0,
        on_failed: Callable[[BaseException], None] = lambda error: None,
    ) -> None:
        """Start to drive `node`.

        node              created from the contents of `storage`; only the driver may use it from now on
        machine           in its state at the node's `applied_index`
        send              hands one message to the network, which may lose it
        read_ticks        the ticks after which an unconfirmed read fails
        snapshot_entries  how many entries are applied between two snapshots
        snapshot_due      if given, it is asked whether to take a snapshot, and entries are not counted
        slow_disk_ticks   for this long, heartbeats and their replies do not wait for a save.  So a slow fsync causes no
                          election, but a disk that hangs does
        on_failed         called after a disk failure or a bug; the node has stopped, and the process should end
        """
        # The parts and their settings.
        self.node = node
        self.storage = storage
        self.machine = machine
        self.failure: BaseException | None = None
        self.stopped = False
        self.waits_for_room = False  # a Ready has found the disk full
        self.snapshot_is_postponed = False  # the last snapshot has found the disk full
        self.coalesces_ticks = False  # an owner may set this, to wake its process less often: see `_until_tick`
        self.slow_disk_ticks = slow_disk_ticks  # an owner may change this too
        self._send = send
        self._on_failed = on_failed
        self._tick_s = tick_s
        self._read_ticks = read_ticks
        self.snapshot_due = snapshot_due or (lambda: node.applied_index - self._snapshot_at >= snapshot_entries)
        self._loop = asyncio.get_running_loop()

        # The saving and the snapshots that are in progress.
        self._scheduled = self._saving = False
        self._saving_since = 0  # in ticks
        self._snapshot_at: int = node.applied_index
        self._snapshot_retry_at = 0  # in ticks
        self._snapshotting: asyncio.Task[None] | None = None
        self._taken: tuple[int, bytes] | None = None  # a snapshot that came while something was being saved
        self._installing: asyncio.Task[None] | None = None

        # The callers that wait: proposals by their index, and reads in three stages.
        self._proposals: dict[int, tuple[int, asyncio.Future[Any]]] = {}  # each has its term
        self._new_reads: list[asyncio.Future[None]] = []
        """Stage 1: the reads that begin in this turn, and will share one round of heartbeats."""
        self._reads: dict[bytes, tuple[int, list[asyncio.Future[None]]]] = {}
        """Stage 2: for the context of each unconfirmed round, the tick at which it began, and its reads."""
        self._due: list[tuple[int, list[asyncio.Future[None]]]] = []
        """Stage 3: the confirmed reads, with the index that must be applied first."""
        self._ticks = 0
        self._rounds = 0
        self._elected: Leadership | None = None  # we lead, and have not applied our first entry yet

        # Start the clock and the first turn.
        self._is_aligned = False  # whether the coming tick coincides with the other timers
        self._timer = self._loop.call_later(tick_s, self._tick)
        self._schedule_turn()

    # -- what comes in ------------------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Pass a message from a peer to the node."""
        if not self.stopped and not self.waits_for_room:
            try:
                self.node.step(message)
            except AssertionError as error:
                self._fail(error)
            self._schedule_turn()

    def propose(self, data: bytes) -> asyncio.Future[Any]:
        """Propose a command.  Return a future of the machine's result, set when the command is applied here.

        Raises NotLeader or another `Refused` at once.  The future may raise ProposalLost or OutcomeUnknown.  Cancelling
        the future does not withdraw the command.
        """
        self._check_running()
        return self._track_proposal(*self.node.propose(data))

    def append(self, data: bytes) -> int:
        """Propose a command without a future, and return the index that it will have if it is committed.

        The caller learns the outcome from the machine.  If the leader or the term changes, the command may never be
        committed.
        """
        self._check_running()
        _, index = self.node.propose(data)
        self._schedule_turn()
        return index

    def propose_membership(self, target: Membership) -> asyncio.Future[Any]:
        """Propose a new membership.  The future is done when its first entry is applied here.  Raises like `propose`."""
        self._check_running()
        return self._track_proposal(*self.node.propose_membership(target))

    def _track_proposal(self, term: int, index: int) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = self._loop.create_future()
        self._proposals[index] = term, future
        self._schedule_turn()
        return future

    def read(self) -> asyncio.Future[None]:
        """Return a future that is done when the machine has applied all that was committed before this call ([T] §6.4).

        The caller may then read from the machine.  This also works on a follower that knows a leader.  All reads of one
        turn share one round of heartbeats.  Raises NotLeader or another `Refused` at once.  The future may raise
        OutcomeUnknown.
        """
        self._check_running()
        if self.node.leader is None:
            raise NotLeader(None)
        if len(self._new_reads) >= NEW_READS_MAX:
            raise Refused(f"{NEW_READS_MAX} reads wait for the disk")
        future: asyncio.Future[None] = self._loop.create_future()
        self._new_reads.append(future)
        self._schedule_turn()
        return future

    def transfer_leadership(self, to: int) -> None:
        """Begin to hand over leadership.  The machine's `leadership` gets the result.  Raises Refused, ValueError."""
        self._check_running()
        self.node.transfer_leadership(to)
        self._schedule_turn()

    def forget_progress(self, member: int) -> None:
        """Make a leader find out again which entries `member` has.  See `Node.forget_progress`."""
        if not self.stopped:
            self.node.forget_progress(member)
            self._schedule_turn()

    @property
    def saving_ticks(self) -> int:
        """For how many ticks this node has been waiting for its disk.  0 if it is not waiting."""
        return self._ticks - self._saving_since if self._saving else 0

    def _check_running(self) -> None:
        if self.stopped:
            raise OutcomeUnknown("this node has stopped") from self.failure

    def _until_tick(self) -> float:
        """Return the seconds until the next tick.

        Only a leader's ticks coincide with the other timers.  If followers ticked in step, they would split their votes.
        So a former leader gets out of step by a random delay.
        """
        was_aligned = self._is_aligned
        self._is_aligned = self.coalesces_ticks and self.node.role is Role.LEADER
        if self._is_aligned:
            return aligned(self._tick_s, self._loop.time())
        if was_aligned:
            return self.node.random.uniform(0, self._tick_s)
        return self._tick_s

    def _tick(self) -> None:
        """Advance the node's timers by one tick, and fail the reads that have waited too long."""
        self._timer = self._loop.call_later(self._until_tick(), self._tick)
        self._ticks += 1
        if not self.waits_for_room:
            self.node.tick()
        while self._reads:
            context, (begun, waiting) = next(iter(self._reads.items()))
            if begun + self._read_ticks > self._ticks:
                break
            del self._reads[context]
            fail(waiting, OutcomeUnknown("no majority confirmed the leader in time"))
        self._schedule_turn()

    def _schedule_turn(self) -> None:
        """Let `_turn` run soon, so that all input until then shares one write.  During an fsync, heartbeats still leave."""
        if self._saving:
            if self._ticks - self._saving_since < self.slow_disk_ticks:
                for message in self.node.take_messages_at_once():
                    self._send(message)
        elif not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._turn)

    # -- what goes out: save, send, apply -----------------------------------------------------------------------

    def _turn(self) -> None:
        """Do the work that the node has ready: save it, send its messages, and apply what is committed.

        The node itself does no I/O.  If an fsync is needed, this stops, and `_saved` calls it again.
        """
        self._scheduled = False
        try:
            self._begin_reads()
            while not self._saving and not self.stopped and self.node.has_ready():
                self._save(self.node.ready())
        except Exception as error:
            self._fail(error)

    def _begin_reads(self) -> None:
        """Ask the node for one read index, which serves all reads that have been requested since the last turn."""
        if not self._new_reads or self.stopped:
            return
        waiting = self._new_reads
        self._new_reads = []

        # The first number is random, so that a late reply to a read from before a restart matches no read of this run.
        if not self._rounds:
            self._rounds = self.node.random.getrandbits(62)
        self._rounds += 1
        context = self._rounds.to_bytes(8, "big")
        self._reads[context] = self._ticks, waiting
        try:
            self.node.read_index(context)
        except Refused as refused:
            del self._reads[context]
            fail(waiting, refused)

    def _save(self, ready: Ready) -> None:
        """Send the messages that need no fsync, and write the entries and the vote (steps 0 and 1 of `Ready`).

        The other steps follow at once, or after the fsync if one is needed.
        """
        self._saving_since = self._ticks
        for message in ready.messages_at_once:
            self._send(message)
        if ready.snapshot is not None or not self._try_to_write(ready):
            self._saving = True
            self._installing = self._loop.create_task(self._save_in_background(ready))
            return
        if ready.must_sync:
            self._saving = True
            self.storage.store.when_durable(lambda: self._saved(ready))
        else:
            self._finish(ready)

    def _try_to_write(self, ready: Ready) -> bool:
        """Write the entries and the hard state, and return whether there was room.  Raises any other OSError."""
        try:
            self.storage.save(ready.hard_state, ready.entries)
        except OSError as error:
            if not is_disk_full(error):
                raise
            return False
        return True

    async def _try_to_save(self, snapshot: Snapshot, *, collect: bool = False) -> bool:
        """Save a snapshot, and return whether there was room.  Raises any other OSError."""
        try:
            await self.storage.save_snapshot(snapshot)
            if collect:
                self.storage.store.collect()
        except OSError as error:
            if not is_disk_full(error):
                raise
            return False
        return True

    async def _save_in_background(self, ready: Ready) -> None:
        """Save a Ready that has the leader's snapshot, or that has found the disk full."""
        try:
            if self._snapshotting is not None:
                await asyncio.wait([self._snapshotting])
            while ready.snapshot is not None and not await self._try_to_save(ready.snapshot):
                await self._wait_for_room(len(ready.snapshot.data))
            while not self._try_to_write(ready):
                await self._wait_for_room(0)
            self.waits_for_room = False
            self.storage.store.when_durable(lambda: self._saved(ready))
        except Exception as error:
            self._fail(error)

    async def _wait_for_room(self, size_bytes: int) -> None:
        """Pause before the next attempt to write.  Step down first, so that no proposals and reads pile up."""
        if not self.waits_for_room:
            logger.error("node %d of group %d waits for room: its disk is full", self.node.id, self.storage.group_id)
            self.waits_for_room = True
            was_leader = self.node.role is Role.LEADER
            self.node.become_follower(None)
            if was_leader:
                self._report_leadership(Leadership(self.node.term, None, Role.FOLLOWER))
        await asyncio.sleep(self._retry_ticks(size_bytes) * self._tick_s)

    def _retry_ticks(self, size_bytes: int) -> int:
        """Return a random pause, so that nodes which share a disk do not compete for the same room again."""
        least = RETRY_TICKS + size_bytes // RETRY_BYTES_PER_TICK
        return self.node.random.randint(least, 2 * least)

    def _saved(self, ready: Ready) -> None:
        """Finish `ready`, now that it is durable.  Then take the work that has gathered during the fsync."""
        if self.stopped:
            return
        self._saving = False
        try:
            self._finish(ready)
        except Exception as error:
            self._fail(error)
        else:
            self._turn()

    def _finish(self, ready: Ready) -> None:
        """Send the messages that waited for the disk, apply the commits, and tell the node (steps 2 to 4 of `Ready`)."""
        for message in ready.messages:
            self._send(message)
        if ready.leadership is not None:
            self._report_leadership(ready.leadership)
        if ready.snapshot is not None:
            self._restore(ready.snapshot)
        for entry in ready.committed:
            self._apply(entry)
        self.node.advance(ready)
        applied = self.node.applied_index

        # A confirmed read may go on once its index is applied.
        for read in ready.reads:
            _, waiting = self._reads.pop(read.context, (0, []))
            self._due.append((read.index, waiting))
        if self._due:
            for index, waiting in self._due:
                if index <= applied:
                    succeed(waiting)
            self._due = [(index, waiting) for index, waiting in self._due if index > applied]

        self._compact_late()
        may_snapshot = self._snapshotting is None and self._ticks >= self._snapshot_retry_at
        if applied > self._snapshot_at and may_snapshot and self.snapshot_due():
            self._take_snapshot(applied)

    def _apply(self, entry: Entry) -> None:
        """Give a committed entry to the state machine, and its result to the proposer if that waits on this node."""
        result = self.machine.apply(entry.index, entry.data) if entry.kind is EntryKind.COMMAND else None
        if self._proposals:
            term, future = self._proposals.pop(entry.index, (0, None))
            if future is not None and not future.done():
                if term == entry.term:
                    future.set_result(result)
                else:
                    future.set_exception(ProposalLost(f"entry {entry.index} is of term {entry.term}, not {term}"))
        if self._elected is not None and entry.term == self._elected.term:
            elected = self._elected
            self._elected = None
            self.machine.leadership(elected.term, elected.leader)

    def _restore(self, snapshot: Snapshot) -> None:
        """Replace the machine's state by the leader's snapshot, and fail the proposals that it covers."""
        self.machine.restore(snapshot.data)
        self._snapshot_at = snapshot.index
        for index in [index for index in self._proposals if index <= snapshot.index]:
            _, future = self._proposals.pop(index)
            fail([future], OutcomeUnknown("its entry is within a snapshot from another leader"))

    def _report_leadership(self, now: Leadership) -> None:
        """Report a change of leader to the machine.  Our own election is reported once our first entry is applied."""
        if now.role is Role.LEADER:
            self._elected = now
            return
        self._elected = None
        proposals = self._proposals
        self._proposals = {}
        fail([future for _, future in proposals.values()], OutcomeUnknown("leadership was lost"))
        self.machine.leadership(now.term, now.leader)

    # -- snapshots and the end ----------------------------------------------------------------------------------

    def _take_snapshot(self, applied: int) -> None:
        taken = self.machine.snapshot()
        if isinstance(taken, bytes):
            self._compact(applied, taken)
        else:
            self._snapshotting = self._loop.create_task(self._await_snapshot(applied, taken))
            if isinstance(taken, Coroutine):  # `stop` may cancel the task before it has begun to await this
                self._snapshotting.add_done_callback(lambda _: taken.close())

    async def _await_snapshot(self, applied: int, taken: Awaitable[bytes | bytearray]) -> None:
        """Wait for the machine's snapshot, then compact the log.  If a Ready is being saved, compaction comes later."""
        try:
            self._taken = applied, cast(bytes, await taken)
        except Exception as error:
            self._fail(error)
        finally:
            self._snapshotting = None
        if not self._saving and not self.stopped:
            self._compact_late()

    def _compact_late(self) -> None:
        """Compact the log with a snapshot that the machine has finished in the background, if there is one."""
        if self._taken is not None and self._snapshotting is None:
            taken = self._taken
            self._taken = None
            self._compact(*taken)

    def _compact(self, applied: int, data: bytes) -> None:
        snapshot = self.node.compact(applied, data)
        if snapshot is None and self.snapshot_is_postponed and applied == self.node.log.snapshot.index:
            snapshot = self.node.log.snapshot  # nothing was applied since the last attempt
        if snapshot is not None:
            self._snapshotting = self._loop.create_task(self._save_snapshot(snapshot))

    async def _save_snapshot(self, snapshot: Snapshot) -> None:
        try:
            is_saved = await self._try_to_save(snapshot, collect=True)
            if is_saved:
                self._snapshot_at = snapshot.index
            else:
                self._snapshot_retry_at = self._ticks + self._retry_ticks(len(snapshot.data))
                if not self.snapshot_is_postponed:
                    logger.warning("node %d postpones its snapshot: the disk has no room for it", self.node.id)
            self.snapshot_is_postponed = not is_saved
        except Exception as error:
            self._fail(error)
        finally:
            self._snapshotting = None

    def _fail(self, error: BaseException) -> None:
        if not self.stopped:
            if isinstance(error, AssertionError):
                logger.critical(BROKEN, self.node.id, str(error) or repr(error), extra={"event": "broken invariant"})
            elif not isinstance(error, UnknownEntry):  # that is a whole message, which the owner logs
                logger.error("node %d of group %d stops: %r", self.node.id, self.storage.group_id, error)
            self.failure = error
            self.stop()
            self._on_failed(error)

    def stop(self) -> None:
        """Stop the node.  Every waiting proposal and read gets OutcomeUnknown."""
        self.stopped = True
        self._timer.cancel()
        for task in (self._snapshotting, self._installing):
            if task is not None and task is not asyncio.current_task():
                task.cancel()
        unknown = OutcomeUnknown("this node has stopped")
        fail([future for _, future in self._proposals.values()], unknown)
        fail(self._new_reads, unknown)
        for _, waiting in self._reads.values():
            fail(waiting, unknown)
        for _, waiting in self._due:
            fail(waiting, unknown)
        self._proposals = {}
        self._new_reads = []
        self._reads = {}
        self._due = []


def succeed(waiting: Iterable[asyncio.Future[None]]) -> None:
    """Complete the futures that are not done yet."""
    for future in waiting:
        if not future.done():
            future.set_result(None)


def fail(waiting: Iterable[asyncio.Future[Any]], error: Exception) -> None:
    """Set `error` on the futures that are not done yet."""
    for future in waiting:
        if not future.done():
            future.set_exception(error)
