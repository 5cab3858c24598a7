"""The protocol between nodes: a table of messages, and the frames that carry them.

    frame      | size u32 | time f64 | msgpack array of requests, or of replies |
    request    [number, name of the message, ring version or 0, arguments]
    reply      [number, name of an error or nil, result or the error's text]

A frame carries all that a node has gathered for another.  Replies come in any order.  The time is always
on the monotonic clock of the node that is asked; network/peer_link.py says what it is for.
"""

from dataclasses import dataclass
from struct import Struct
from typing import Any, NamedTuple

import msgpack

PROTOCOL = 2
HEADER = Struct(">Id")  # size, time
HEADER_AND_ARRAY = Struct(">IdBI")  # size, time, ARRAY_32, the number of items
HEADER_BYTES = HEADER.size
ARRAY_BYTES = HEADER_AND_ARRAY.size - HEADER.size
ARRAY_32 = 0xDD
"""In msgpack, this byte and a count of 32 bits begin an array.  Writing them by hand saves packing the items again."""
GREETING_BYTES_MAX = 8 * 1024 * 1024
FRAME_BYTES_MAX = 1024 * 1024 * 1024
ANY_RING = 0
"""The ring version in a request that does not depend on the ring, and so is never refused as stale."""
GOAWAY = 0
"""No request has this number.  A reply with it says that its sender shuts down."""

GOSSIP = "gossip"
REQUESTS = "requests"
BULK = "bulk"
"""The three lanes between two nodes.  Each has a connection of its own.

So a large transfer delays neither the requests of clients nor the pings, whose delay would make a node look dead.
"""


@dataclass(frozen=True, slots=True)
class Message:
    """One kind of request between nodes.  `doc` names its arguments and its result."""

    name: str
    lane: str
    doc: str


# fmt: off
HELLO     = Message("hello",     GOSSIP,   "greeting -> greeting.  It is the first request of every connection.")
LEARN     = Message("learn",     GOSSIP,   "cluster state -> nothing.  After a change, it precedes the next request.")
PING      = Message("ping",      GOSSIP,   "rumours, fingerprint -> rumours, and the cluster state if fingerprints differ")
PING_REQ  = Message("ping-req",  GOSSIP,   "member -> whether that member has answered the receiver's ping")
CHANGE    = Message("change",    GOSSIP,   "join, leave or remove; names; rumours -> cluster state.  The claimant gets it.")
PROGRESS  = Message("progress",  GOSSIP,   "-> whether the receiver has done its part of the ring's change")
NUDGE     = Message("nudge",     REQUESTS, "-> nothing.  The reply shows that the receiver is not frozen.")
GET       = Message("get",       REQUESTS, "key, digest of our copy -> the receiver's copy, or nil if it equals ours; "
                                           "whether the receiver is refilling after a loss of data")
PUT       = Message("put",       REQUESTS, "key, copy, digest of the copy that it replaces -> nil, or if a later timestamp "
                                          "hides the write, the context and the headers with which it would not")
FORWARD   = Message("forward",   REQUESTS, "key, change, quorum, whether the copy is wanted -> copy.  It is never repeated.")
PUT_IF    = Message("put-if",    REQUESTS, "ring version, key, change, condition, quorum, whether the copy is wanted -> "
                                          "copy")
HASHES    = Message("hashes",    BULK,     "sender, depth, parents -> the hashes of the branches below the parents")
DIGESTS   = Message("digests",   BULK,     "sender, depth, branches -> the digests of the keys in these branches")
REFILLING = Message("refilling", BULK,     "-> whether the receiver is refilling after a loss of data")
LARGE     = Message("large",     BULK,     "keys -> the sizes of those copies that do not fit into a batch")
PULL      = Message("pull",      BULK,     "keys -> the copies of the first keys, as many as fit into a batch")
PUSH      = Message("push",      BULK,     "copies by key -> nothing.  The reply waits until the copies are durable.")
OFFER     = Message("offer",     BULK,     "digests of hints by key -> the keys whose copies differ at the receiver.  "
                                           "The reply waits until the receiver's copies are durable.")
REMOVABLE = Message("settled",   BULK,     "digests of tombstones by key -> the keys whose tombstones may be removed, "
                                           "because the receiver holds no other version and no hint")
REAP      = Message("reap",      BULK,     "digests of tombstones by key -> nothing.  The receiver removes these tombstones.")
REPAIR    = Message("repair",    BULK,     "whether to begin -> whether the repair is done, and how many keys differed")
LIST      = Message("list",      BULK,     "prefix, partitions -> for each name below the prefix, whether it has a value")
# fmt: on


class Greeting(NamedTuple):
    """What two nodes tell each other first.

    process          a random number that tells two processes of one name apart
    since            the version that the ring had when the node first entered it with this folder
    cluster_state    what the node knows of the cluster, followed by the generation of its folder
    """

    protocol: int
    name: str
    process: int
    since: int
    cluster_state: Any


pack = msgpack.Packer().pack


def encode_frame(time: float, packed: list[bytes], size: int) -> bytes:
    """Return the frame of requests or replies that are packed already, and have `size` bytes together."""
    header = HEADER_AND_ARRAY.pack(ARRAY_BYTES + size, time, ARRAY_32, len(packed))
    return b"".join([header, *packed])


class FrameReader:
    """Cuts a stream of bytes into frames.  The owner increases the limit `size_max` after the greeting."""

    def __init__(self) -> None:
        self.size_max = GREETING_BYTES_MAX
        self._buffer = bytearray()

    def receive(self, data: bytes | bytearray) -> list[tuple[float, Any]]:
        """Return the time and the content of each frame that `data` completes.  Raises ValueError or TypeError."""
        if self._buffer:  # otherwise `data` is read in place, without a copy
            self._buffer += data
            data = self._buffer

        frames = []
        start = 0
        while start + HEADER_BYTES <= len(data):
            size, time = HEADER.unpack_from(data, start)
            if size > self.size_max:
                raise ValueError(f"a frame of {size} bytes is too large")
            content_start = start + HEADER_BYTES
            end = content_start + size
            if end > len(data):
                break
            content = msgpack.unpackb(data[content_start:end], use_list=False, strict_map_key=False)
            frames.append((time, content))
            start = end

        # Keep the beginning of the next frame.
        if data is self._buffer:
            del self._buffer[:start]
        elif start < len(data):
            self._buffer += data[start:]
        return frames
