"""Maglev: consistent hashing by one lookup in a table, with nearly equal shares.

Each backend has its own order of preference over all slots of the table.  The backends take turns, and each claims the next
slot of its order that is still free.  Turns make the shares equal, and preferences keep most slots with their owner when the
members change.  A backend that is merely down keeps its slots, and its keys move on to the following slots.

Source: Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer" (2016), §3.4.
"""

from collections.abc import Generator, Mapping, Sequence
from itertools import cycle, islice

from hashring import position_of

from ..backend import Backend
from .algorithm import Algorithm

SLOTS = 65537
"""A prime, so that steps of any size visit every slot."""


class Maglev(Algorithm):
    """A key is looked up in a table that the backends have shared out evenly."""

    keyed = True

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, list[str]]:
        names = sorted(weights)
        next_slot = {name: position_of(f"offset {name}".encode()) % SLOTS for name in names}
        steps = {name: position_of(f"step {name}".encode()) % (SLOTS - 1) + 1 for name in names}
        levels = range(max(weights.values(), default=0))
        turns = cycle(name for level in levels for name in names if weights[name] > level)
        owners = [""] * SLOTS
        free = SLOTS
        while free:
            claims = free // 32 + 1  # the fewer slots are free, the longer it takes to find one
            for name in islice(turns, claims):
                slot = next_slot[name]
                step = steps[name]
                while owners[slot]:
                    slot = (slot + step) % SLOTS
                owners[slot] = name
                next_slot[name] = slot
            free -= claims
            yield
        return list(filter(None, owners))

    def prepare(self) -> None:
        by_name = {backend.name: backend for backend in self.members}
        self.table = list(map(by_name.__getitem__, self.layout))

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        slot = position_of(key)
        while (backend := self.table[slot % SLOTS]) not in candidates:
            slot += 1
        return backend
