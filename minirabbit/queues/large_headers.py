"""The memory of large content headers, as one running sum for many queues.

A queue counts only bodies, and a fixed size for each entry.  But a header with a trace or a token can be far larger than
its body.  So the memory alarm adds this sum.

Many entries may share one header object: those of a message that went to several queues, and those of repeated messages
(wire/fast.py).  The header takes its memory only once, so it counts from its first entry until its last one has left.

    an entry is added     when it is published, held as a dead letter, or read back from the log or a snapshot
    an entry is removed   when it is settled, dropped, purged or paged out
"""

from typing import Protocol

from minirabbit.message import Message

SMALL_HEADER_BYTES = 128
"""ENTRY_BYTES has room for a content header of this size."""


class Holder(Protocol):
    """What this file needs of a queue's entry."""

    message: Message
    large_header: bytes | None  # the header that is counted for it


class LargeHeaders:
    """The large headers of the entries that are in memory, whether they wait or are unacknowledged.

    size_bytes   by how much they exceed small headers, together
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        # The number of entries of each header.  The key is its id, because equal copies each take their own memory.
        self._entries: dict[int, int] = {}

    def add(self, entry: Holder) -> None:
        """Count the header of an entry if it is large, in place of any header that the entry had before."""
        self.remove(entry)
        header = entry.message.header
        if len(header) <= SMALL_HEADER_BYTES:
            return
        entry.large_header = header
        key = id(header)
        others = self._entries.get(key, 0)
        self._entries[key] = others + 1
        if not others:
            self.size_bytes += len(header) - SMALL_HEADER_BYTES

    def remove(self, entry: Holder) -> None:
        """Stop counting the header of an entry.  Do nothing if it is not counted."""
        header = entry.large_header
        if header is None:
            return
        entry.large_header = None
        key = id(header)
        others = self._entries.pop(key) - 1
        if others:
            self._entries[key] = others
        else:
            self.size_bytes -= len(header) - SMALL_HEADER_BYTES
