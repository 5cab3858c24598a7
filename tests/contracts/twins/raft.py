"""Raft's storage, which minikafka's controllers and minirabbit's cluster share."""

import asyncio
from dataclasses import replace

from chaos.planted import Change
from raft.membership import Membership
from raft.messages import Entry, EntryKind, HardState, SavedState, Snapshot
from raft.storage import GroupStorage, Store
from tests.contracts.twins.twin import Twin

GROUPS, MEMBERS = (0, 1, 2), Membership.of(1, 2, 3)


class Groups(Twin):
    """Groups in one journal append, replace entries, vote, and take or install snapshots, while segments are deleted.

    A node reads its storage only at a start, and then keeps the state in memory.  `saved` stands for that memory.
    """

    must_meet = ("deleted segments", "replaced entries", "an installed snapshot")
    quick, slow = 3, 15

    async def start(self):
        self.store = Store(self.disk, "raft", segment_bytes=300)
        for group in map(self.store.group, GROUPS):
            if group.is_new:
                group.bootstrap(MEMBERS)
        self.saved = {group: self.store.group(group).take() for group in GROUPS}

    async def stop(self):
        self.store.journal.sync_now()
        self.store.close()

    async def step(self):
        [group] = self.random.choices(GROUPS, [10, 5, 1])
        action = self.choose(append=10, replace=2, vote=2, snapshot=4, install=1)
        storage, saved = self.store.group(group), self.saved[group]
        self.saved[group] = await action(storage, saved)
        self.store.collect()
        await asyncio.sleep(self.random.choice([0, 0.05]))
        self.meet("deleted segments", self.store.journal.start)
        return f"{action.__name__} in group {group}", None

    async def append(self, storage, saved):
        term, first = saved.hard_state.term, saved.snapshot.index + len(saved.entries) + 1
        count = self.random.randint(1, 4)
        entries = tuple(Entry(first + each, term, EntryKind.COMMAND, self.random.randbytes(8)) for each in range(count))
        storage.save(None, entries)
        return replace(saved, entries=saved.entries + entries)

    async def vote(self, storage, saved):
        state = HardState(saved.hard_state.term + 1, self.random.choice([None, 1, 2]), saved.snapshot.index)
        storage.save(state, ())
        return replace(saved, hard_state=state)

    async def replace(self, storage, saved):
        """Let a new leader replace the end of the log."""
        kept = saved.entries[: self.random.randint(0, len(saved.entries))]
        self.meet("replaced entries", kept != saved.entries)
        return await self.append(storage, await self.vote(storage, replace(saved, entries=kept)))

    async def snapshot(self, storage, saved):
        if not saved.entries:
            return saved
        count = self.random.choice([len(saved.entries), self.random.randint(1, len(saved.entries))])
        last = saved.entries[count - 1]
        await storage.save_snapshot(snapshot := Snapshot(last.index, last.term, MEMBERS, last.data))
        return replace(saved, snapshot=snapshot, entries=saved.entries[count:])

    async def install(self, storage, saved):
        """Take a new leader's snapshot, which contradicts the log or is ahead of it."""
        self.meet("an installed snapshot")
        state = (await self.vote(storage, saved)).hard_state
        index = saved.snapshot.index + self.random.randint(1, len(saved.entries) + 2)
        await storage.save_snapshot(snapshot := Snapshot(index, state.term, MEMBERS, b"from the leader"))
        return SavedState(state, snapshot)

    async def contents(self):
        return dict(self.saved)


TWINS = {"storage": Groups}
PLANTED_BUGS = {
    "entries from before a start keep no segment": (
        Groups,
        1,
        Change(GroupStorage._replay_entries, "self._records.append((position, entries[-1].index))", "pass"),
    ),
    "a vote from before a start is not written again": (
        Groups,
        0,
        Change(
            GroupStorage.replay,
            "self._state = [self.group_id, STATE, *fields]\n            self._state_at = position",
            "pass",
        ),
    ),
}
