"""Maglev: consistent hashing by one lookup in a table, with nearly equal shares.

Each backend has its own order of preference over all slots of the table.  The backends take turns, and each claims the next
slot of its order that is still free.  Turns make the shares equal, and preferences keep most slots with their owner when the
members change.  A backend that is merely down keeps its slots, and its keys move on to the following slots.

A backend's order begins at its *offset*, and advances by its *skip*.  Both are hashes of its name.  With seven slots:

    backend   offset   skip   order of preference        slot    0 1 2 3 4 5 6
    a         0        2      0 2 4 6 1 3 5              owner   a a a b a b b
    b         3        3      3 6 2 5 1 4 0

Source: Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer" (2016), §3.4.
"""

from collections.abc import Generator, Iterator, Mapping, Sequence
from itertools import cycle, islice

from hashring import position_of

from ..backend import Backend
from .algorithm import Algorithm

SLOTS = 65537
"""The size of the table.  It is a prime, so that every skip visits every slot."""
FREE = ""
"""The owner of a slot that no backend has claimed."""
FREE_SLOTS_PER_CLAIM = 32
"""Each step of `lay_out` fills a 32nd of the slots that are still free."""


class Maglev(Algorithm):
    """A key is looked up in a table that the backends have shared out evenly."""

    keyed = True

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, list[str]]:
        """Return the name of each slot's owner.  It yields after each short step, so that clients are served meanwhile."""
        names = sorted(weights)
        next_slot = {name: _offset_of(name) for name in names}
        skips = {name: _skip_of(name) for name in names}
        turns = cycle(_turns_by_weight(weights))

        owners = [FREE] * SLOTS
        free_slots = SLOTS
        while free_slots:
            # The fewer slots are free, the longer it takes to find one.  So later steps make fewer claims.
            claims = free_slots // FREE_SLOTS_PER_CLAIM + 1
            for name in islice(turns, claims):
                slot = next_slot[name]
                skip = skips[name]
                while owners[slot]:  # it is taken
                    slot = (slot + skip) % SLOTS
                owners[slot] = name
                next_slot[name] = slot
            free_slots -= claims
            yield
        return [name for name in owners if name != FREE]  # only a pool without backends has free slots left

    def prepare(self) -> None:
        """Turn the layout's names into backends."""
        by_name = {backend.name: backend for backend in self.members}
        self.table = [by_name[name] for name in self.layout]

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return the owner of the key's slot.  If that one is no candidate, try the following slots."""
        slot = position_of(key) % SLOTS
        while self.table[slot] not in candidates:
            slot = (slot + 1) % SLOTS
        return self.table[slot]


def _offset_of(name: str) -> int:
    """Return the slot that a backend prefers most."""
    return position_of(f"offset {name}".encode()) % SLOTS


def _skip_of(name: str) -> int:
    """Return the distance from each of a backend's preferences to the next.  It is from 1 to SLOTS - 1."""
    position = position_of(f"step {name}".encode())
    return 1 + position % (SLOTS - 1)


def _turns_by_weight(weights: Mapping[str, int]) -> Iterator[str]:
    """Yield each name as often as its weight, in rounds.  The weights a=3 and b=2 give a b, a b, a."""
    names = sorted(weights)
    rounds = max(weights.values(), default=0)
    for round_number in range(rounds):
        for name in names:
            if round_number < weights[name]:
                yield name
