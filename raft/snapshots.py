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

from typing import TYPE_CHECKING, cast
from zlib import crc32

from raft import replication
from raft.messages import InstallSnapshot, Snapshot, SnapshotReply
from raft.progress import Flow, Progress
from raft.state import Incoming

if TYPE_CHECKING:
    from raft.node import Node

SLICE_BYTES = 32 << 20
"""The most bytes of a snapshot that one step reads or copies.  A longer step would delay heartbeats."""


# -- the leader sends -----------------------------------------------------------------------------------------------------


def begin(node: Node, member: int, progress: Progress) -> None:
    progress.send_snapshot(node.log.snapshot)
    send_chunk(node, member, progress)


def send_chunk(node: Node, member: int, progress: Progress) -> None:
    """Send the chunk at the follower's offset, once the checksum of the whole snapshot is known."""
    snapshot = progress.snapshot
    offset = progress.offset
    assert snapshot is not None
    data = snapshot.data

    if progress.checked < len(data):
        piece = memoryview(data)[progress.checked : progress.checked + SLICE_BYTES]
        progress.checksum = crc32(piece, progress.checksum)
        progress.checked += SLICE_BYTES
        if progress.checked < len(data):
            return  # the reply to the next heartbeat continues here

    chunk = bytes(data[offset : offset + node.settings.snapshot_chunk_bytes])
    node.send(
        InstallSnapshot(
            node.id, member, node.term, snapshot.index, snapshot.term, snapshot.membership,
            len(data), progress.checksum, offset, chunk,
        )
    )  # fmt: skip


def count_chunk(node: Node, reply: SnapshotReply) -> None:
    """Handle a follower's reply to a chunk: send the next one, or go on with entries if the snapshot is installed."""
    progress = node.heard_from(reply.sender)
    if progress is None:
        return
    if reply.installed:
        replication.record_match(node, reply.sender, progress, reply.last_index)
        return
    snapshot = progress.snapshot
    if progress.flow is not Flow.SNAPSHOT or snapshot is None or snapshot.index != reply.last_index:
        return
    if reply.offset != progress.offset and reply.offset <= len(snapshot.data):  # an equal offset is a repeated reply
        progress.offset = reply.offset
        send_chunk(node, reply.sender, progress)


# -- a follower receives --------------------------------------------------------------------------------------------------


def receive_chunk(node: Node, message: InstallSnapshot) -> None:
    """Take one chunk ([R] Figure 13, InstallSnapshot RPC, receiver).  `Node.step` has refused lower terms (step 1)."""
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
    node.snapshot_to_save = log.snapshot
    answer(node, message, message.size, installed=True)


def answer(node: Node, message: InstallSnapshot, offset: int, *, installed: bool = False) -> None:
    node.send(SnapshotReply(node.id, message.sender, node.term, message.last_index, offset, installed))
