"""The dead letters of quorum queues that wait for the homes of classic queues.  They are a part of the replicated state.

A classic queue's *home* is the one node that has its messages.  While the home is away, a snapshot may replace the entry
that has caused a letter.  So every replica keeps the letter, also in its snapshots, until the home has it durably.

    entry of the log                       the letters that wait afterwards
    node 2 rejects "a" and "b"             1: "a", 2: "b"
    node 2 rejects "c"                     1: "a", 2: "b", 3: "c"
    the home has stored all up to 2        3: "c"
    their target is deleted                none

The letters count towards the backlog's limit (backlog.py).  Next: letter_intake.py is the side of the home.
"""

from collections import Counter, deque
from typing import TYPE_CHECKING

from minirabbit.queues.entry import ENTRY_BYTES, Entry

if TYPE_CHECKING:
    from minirabbit.cluster.proxies import QueueProxy
    from minirabbit.message import Message


class WaitingLetters:
    """The letters that no home has reported as stored.

    last_position  of the latest letter.  One sequence counts the letters of all targets, and never begins again
    by_target      the letters of each classic queue that has any, oldest first
    size_bytes     their memory.  A letter counts once for each of its targets
    """

    def __init__(self, last_position: int = 0) -> None:
        self.last_position = last_position
        self.by_target: dict[QueueProxy, deque[Entry]] = {}
        self.size_bytes = 0

    def add(self, target: QueueProxy, letter: Message) -> Entry:
        """Give a new letter the next position, and let it wait.  Return its entry."""
        self.last_position += 1
        return self.put(target, letter, self.last_position)

    def put(self, target: QueueProxy, letter: Message, position: int) -> Entry:
        """Let a letter wait behind the others of its target.  Return its entry."""
        entry = Entry(letter, target)
        entry.position = position
        if target not in self.by_target:
            self.by_target[target] = deque()
        self.by_target[target].append(entry)
        self.size_bytes += _size_of(entry)
        return entry

    def release(self, home: int, position: int) -> None:
        """Forget the letters for the queues of this home, up to and including this position."""
        for target in [target for target in self.by_target if target.home == home]:
            entries = self.by_target[target]
            while entries and entries[0].position <= position:
                self.size_bytes -= _size_of(entries.popleft())
            if not entries:
                del self.by_target[target]

    def drop(self, target: QueueProxy) -> deque[Entry]:
        """Forget the letters of a queue that is deleted, and return them."""
        entries = self.by_target.pop(target, deque())
        self.size_bytes -= sum(map(_size_of, entries))
        return entries

    def for_home(self, home: int) -> list[Entry]:
        """Return the letters for all queues of this home, oldest first."""
        return sorted(entry for target, entries in self.by_target.items() if target.home == home for entry in entries)

    def counts_by_home(self) -> Counter[int]:
        """Return how many letters wait for each home."""
        counts = Counter[int]()
        for target, entries in self.by_target.items():
            counts[target.home] += len(entries)
        return counts


def _size_of(entry: Entry) -> int:
    """Return the memory of a letter.  Its header counts too, because the history of its deaths makes that large."""
    message = entry.message
    return len(message.header) + len(message.body) + ENTRY_BYTES
