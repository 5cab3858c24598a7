"""Sending a snapshot, in chunks, to a follower that needs entries which the leader no longer has.

    leader                                      follower
      │── InstallSnapshot offset 0, chunk ────────►│  begins a buffer for this snapshot of this leader
      │◄───────────────── SnapshotReply offset n ──│
      │── InstallSnapshot offset n, chunk ────────►│  if complete and the checksum is right, it replaces the log
      │◄──────── SnapshotReply installed ──────────│  sent when the snapshot is durable

One chunk is under way at a time.  A lost chunk is sent again when the next heartbeat is answered.  The follower reports
how much it has, so either side may restart in the middle.

The follower skips a snapshot whose last entry it has committed, because its state would move backwards.  It also skips
one whose last entry is in its log, because the later entries would be lost.

Source: [R] §7 and Figure 13; [T] chapter 5.  Figure 13 marks the last chunk with `done`; here `size` shows the end.
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast
from zlib import crc32

from raft import replication
from raft.messages import InstallSnapshot, Snapshot, SnapshotReply

if TYPE_CHECKING:
    from raft.basic_node import BasicNode

SLICE_BYTES = 32 << 20
"""The most bytes of a snapshot that one step reads or copies.  A longer step would delay heartbeats."""


# -- the leader sends -----------------------------------------------------------------------------------------------------


class Outgoing:
    """A snapshot on its way to one follower.  It is kept even if the leader takes a newer one."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.index = snapshot.index  # of the last entry that it covers
        self.offset = 0  # the bytes that have arrived
        self.checked = 0
        self.checksum = 0  # of the first `checked` bytes


def send_chunk(node: BasicNode, follower: int, outgoing: Outgoing) -> None:
    """Send the chunk at the follower's offset, once the checksum of the whole snapshot is known."""
    snapshot = outgoing.snapshot
    offset = outgoing.offset
    data = snapshot.data

    if outgoing.checked < len(data):
        piece = memoryview(data)[outgoing.checked : outgoing.checked + SLICE_BYTES]
        outgoing.checksum = crc32(piece, outgoing.checksum)
        outgoing.checked += SLICE_BYTES
        if outgoing.checked < len(data):
            return  # the reply to the next heartbeat continues here

    chunk = bytes(data[offset : offset + node.settings.snapshot_chunk_bytes])
    node.send(
        InstallSnapshot(
            node.id, follower, node.term, snapshot.index, snapshot.term, snapshot.membership,
            len(data), outgoing.checksum, offset, chunk,
        )
    )  # fmt: skip


def receive_reply(node: BasicNode, reply: SnapshotReply) -> None:
    """Handle a follower's reply to a chunk: send the next one, or go on with entries if the snapshot is installed."""
    progress = node.heard_from_follower(reply.sender)
    if progress is None:
        return
    if reply.installed:
        replication.record_match(node, reply.sender, progress, reply.last_index)
        return
    outgoing = progress.snapshot
    if outgoing is None or outgoing.index != reply.last_index:
        return
    is_repeated = reply.offset == outgoing.offset
    if not is_repeated and reply.offset <= len(outgoing.snapshot.data):
        outgoing.offset = reply.offset
        send_chunk(node, reply.sender, outgoing)


# -- a follower receives --------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Incoming:
    """The part of a snapshot that has arrived."""

    key: tuple[int, ...]
    data: bytearray = field(default_factory=bytearray)
    checksum: int = 0


def receive_chunk(node: BasicNode, message: InstallSnapshot) -> None:
    """Take one chunk ([R] Figure 13, InstallSnapshot RPC, receiver).  `step` has refused lower terms (step 1)."""
    node.heard_from_leader(message.sender)
    log = node.log

    # 6. If the log has the snapshot's last entry, it matches up to there.  Keep the whole log.
    if message.last_index <= log.committed or log.has(message.last_index, message.last_term):
        log.commit_to(message.last_index)
        node.incoming = None
        answer(node, message, message.size, installed=True)
        return
    if message.size > node.settings.snapshot_bytes_max:
        return

    # 2. to 4. Add the chunk if it continues the same snapshot of the same leader.  Report how much we have.
    key = (message.term, message.last_index, message.last_term, message.size, message.checksum)
    if node.incoming is None or node.incoming.key != key:
        node.incoming = Incoming(key)
    incoming = node.incoming
    data = node.incoming.data
    is_next_chunk = message.offset == len(data)
    if is_next_chunk and len(data) + len(message.chunk) <= message.size:
        data += message.chunk
        incoming.checksum = crc32(message.chunk, incoming.checksum)
    if len(data) < message.size:
        answer(node, message, len(data))
        return

    # 5., 7. and 8. The snapshot is complete.  It replaces the log, and then the state machine.
    node.incoming = None
    if incoming.checksum != message.checksum:
        answer(node, message, offset=0)  # the leader begins again
        return
    whole = bytes(data) if len(data) <= SLICE_BYTES else cast(bytes, data)  # a large one is not copied
    log.install(Snapshot(message.last_index, message.last_term, message.membership, whole))
    node.outbox.snapshot = log.snapshot
    answer(node, message, message.size, installed=True)


def answer(node: BasicNode, message: InstallSnapshot, offset: int, *, installed: bool = False) -> None:
    node.send(SnapshotReply(node.id, message.sender, node.term, message.last_index, offset, installed))
