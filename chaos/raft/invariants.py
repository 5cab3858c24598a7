"""A Raft host that reports all it does to raft/invariants.py, and what its disk really holds.

Data counts as durable when the journal's fsync has returned, not when the driver says so.  That catches a driver which
sends too early.  A broken invariant is passed to the `broken` callback of Report, because an exception inside a node
would be taken for a failed disk.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable
from typing import Any

from chaos.frame import Note, quiet
from raft.driver import Driver, StateMachine
from raft.example_kv import Table
from raft.host import Host
from raft.invariants import Invariants, InvariantViolated
from raft.membership import Membership
from raft.messages import Entry, HardState, Message, SavedState, Snapshot
from raft.node import Node
from raft.ready import Ready, Role
from raft.storage import GroupStorage
from tooling.plurals import count_of


class Report:
    """The invariants of one group, to which all its nodes report.

    broken  is called with an invariant that does not hold
    note    is called with a sentence for the story of the run
    """

    def __init__(self, broken: Callable[[InvariantViolated], None], note: Note = quiet) -> None:
        self._invariants = Invariants()
        self._broken = broken
        self._note = note
        self._states: dict[int, Hashable] = {}

    def tell(self, event: str, *arguments: Any) -> None:
        """Call the method of Invariants that is named `event`."""
        try:
            getattr(self._invariants, event)(*arguments)
        except InvariantViolated as violated:
            self._broken(violated)
            raise

    def elected(self, node: Node) -> None:
        """Tell the story that a node has won an election, and how much of the log it had."""
        had, committed = node.last_index - 1, self._invariants.committed.last_index  # without its new, empty entry
        self._note(f"n{node.id} wins term {node.term} with {count_of(had, 'entries')}; {committed} are committed")

    def state(self, node: int, index: int, state: Hashable) -> None:
        """Check that all nodes have the same `state` after entry `index`, whether applied or restored from a snapshot."""
        if self._states.setdefault(index, state) != state:
            violated = InvariantViolated(f"state machines: node {node} is in another state after entry {index}")
            self._broken(violated)
            raise violated


class WatchedDriver(Driver):
    """Reports each Ready, and each entry that is applied."""

    report: Report
    received: Snapshot | None = None

    def _save(self, ready: Ready) -> None:
        if ready.leadership is not None and ready.leadership.role is Role.LEADER:
            self.report.elected(self.node)
        self.report.tell("took", self.node, ready)
        self.received = ready.snapshot
        super()._save(ready)

    def _apply(self, entry: Entry) -> None:
        super()._apply(entry)
        self.report.tell("applied", self.node.id, [entry])
        self.report.state(self.node.id, entry.index, state_of(self.machine))

    def _restore(self, snapshot: Snapshot) -> None:
        super()._restore(snapshot)
        self.report.tell("restored", self.node.id, snapshot)
        self.report.state(self.node.id, snapshot.index, state_of(self.machine))


def state_of(machine: StateMachine) -> Hashable:
    """Return the whole state of the machine.  Its own snapshot is not used, since that might leave something out."""
    assert isinstance(machine, Table)
    return tuple(sorted(machine.values.items())), tuple(machine.sessions.items())


class WatchedHost(Host):
    """A host of one group that is watched."""

    driver_class = WatchedDriver

    def __init__(self, report: Report, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._report = report

    def join(
        self,
        group: int,
        machine: StateMachine,
        *,
        initial_voters: Membership | None = None,
        snapshot_entries: int = 10_000,
    ) -> Driver:
        """Join a group as Host does, and report the start."""
        storage = self.store.group(group)
        take = storage.take
        found = list[SavedState]()

        def taken() -> SavedState:
            found.append(take())
            return found[0]

        storage.take = taken  # type: ignore[method-assign]
        driver = super().join(group, machine, initial_voters=initial_voters, snapshot_entries=snapshot_entries)
        assert isinstance(driver, WatchedDriver)
        driver.report = self._report
        self._report.tell("started", driver.node, found[0])
        if found[0].snapshot.index:
            self._report.state(self.node_id, found[0].snapshot.index, state_of(machine))
        watch_disk(self._report, driver, storage)
        return driver

    def _send(self, group: int, message: Message) -> None:
        self._report.tell("sent", message)
        super()._send(group, message)


def watch_disk(report: Report, driver: WatchedDriver, storage: GroupStorage) -> None:
    """Report each save at the moment it becomes durable."""
    journal = storage.store.journal
    node = driver.node
    save = storage.save
    save_snapshot = storage.save_snapshot
    on_durable = journal._on_durable
    pending: deque[tuple[int, HardState | None, tuple[Entry, ...]]] = deque()

    def saving(hard_state: HardState | None, entries: Iterable[Entry]) -> None:
        entries = tuple(entries)
        save(hard_state, entries)
        pending.append((journal.written, hard_state, entries))

    async def saving_snapshot(snapshot: Snapshot) -> None:
        await save_snapshot(snapshot)
        if snapshot is driver.received:
            report.tell("saved", node.id, None, (), snapshot)

    def durable(position: int) -> None:
        while pending and pending[0][0] <= position:
            _, hard_state, entries = pending.popleft()
            report.tell("saved", node.id, hard_state, entries, None)
        on_durable(position)

    storage.save = saving  # type: ignore[method-assign]
    storage.save_snapshot = saving_snapshot  # type: ignore[method-assign]
    journal._on_durable = durable
