"""What the store has last said about the most recent keys: how much each had left, and when.

If the store stops answering, a process counts by itself (failing.py).  It must not begin at zero, or a stall of the store's
disk would give every caller its whole limit again.  So it begins where the store's last decision has left off.

Every hit makes a note, so that has to be cheap, and its memory bounded.  The notes are kept in two *generations*.  New ones
go into the young one.  When that is full, it replaces the old one.  So a caller who keeps asking is never forgotten.

Threads make their notes without a lock.  If two of them race, a note may be lost, or replaced by a slightly older one.
"""

import threading
from collections.abc import Sequence

from ..decision import Ask, Decision
from ..limit import Limit

GENERATION_KEYS = 10_000
"""A key is remembered until at least so many others have been hit."""

type Name = tuple[Limit, int]
"""A limit, and the hash of a key.  A key may be a client's text of any length, and its hash is always small."""
type Note = tuple[int, int]
"""How much a key had left, and the time of that decision in milliseconds."""


class LastSeen:
    """The notes of one process about one store.

    lock  is held from `pop` until the note has been counted.  Otherwise another thread could decide in between
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self._young: dict[Name, Note] = {}
        self._old: dict[Name, Note] = {}

    def note(self, asks: Sequence[Ask], decisions: Sequence[Decision], now_ms: int) -> None:
        """Remember the store's decisions about `asks`."""
        if len(self._young) >= GENERATION_KEYS:
            self._old = self._young
            self._young = {}
        for index, (limit, key, _cost) in enumerate(asks):
            self._young[limit, hash(key)] = (decisions[index].remaining, now_ms)

    def pop(self, limit: Limit, key: str) -> Note | None:
        """Forget a key, and return its latest note, if it has one."""
        name = (limit, hash(key))
        older = self._old.pop(name, None)
        return self._young.pop(name, older)

    def add(self, limit: Limit, key: str, amount: int) -> None:
        """Add `amount` to what a key has left.  The store's reply to a refund or to an overdraft has no decision."""
        name = (limit, hash(key))
        for generation in (self._young, self._old):
            note = generation.get(name)
            if note is not None:
                remaining, decided_ms = note
                generation[name] = (remaining + amount, decided_ms)
