"""How a home takes the dead letters that wait for its classic queues in the replicated state (waiting_letters.py).

    waiting letters ── one batch of the message log ──▶ the target queues, and the checkpoint
           ▲──────────── "letters_stored", after the fsync of that batch ──────────────┘

The *checkpoint* is the position of the last letter that this node has taken.  A crash or a pause may lose the report, and
then the letters are still waiting at the next join.  The checkpoint tells which of them the queues have already.

The checkpoint is a small message in a queue that no client sees.  So it is in the same batch as its letters, and after a
crash the folder has both or neither.

Source: a consumer of Kafka gets the same effect if it stores its offset in one transaction with its output.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple, cast

from minirabbit.cluster.proxies import QueueProxy
from minirabbit.message import Message, address_of
from minirabbit.queues.limits import DEAD_LETTER_WORK
from minirabbit.queues.timers import TURN_WORK
from minirabbit.wire.properties import Properties, properties_of

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry
    from minirabbit.store.contract import Recovered, Store
    from minirabbit.store.definitions import Definitions, Value

CHECKPOINT = "checkpoint"
"""The name of the checkpoint's queue, and the field that marks its stored record."""


class _Report(NamedTuple):
    """A position that may be reported when this batch of the message log is durable."""

    batch: int
    position: int


class LetterIntake:
    """Moves waiting letters into this node's classic queues, and tells the Raft log when they are durable.

    checkpoint  the position of the last letter that this folder has taken, or 0
    is_member   returns whether this node has joined and does not stop.  Only then does it take letters
    send        hands a letter to a classic queue of this node, behind the older letters that are in transit to it
    report      proposes the command "letters_stored" with a position.  A pause may lose it
    """

    def __init__(
        self,
        store: Store,
        definitions: Definitions,
        *,
        is_member: Callable[[], bool],
        send: Callable[[QueueProxy, Message, Properties], None],
        report: Callable[[int], None],
    ) -> None:
        self._store = store
        self._definitions = definitions
        self._is_member = is_member
        self._send = send
        self._report = report
        self._cluster_id = 0
        self.checkpoint = 0
        self._queue_number = 0  # of the checkpoint's queue in the message log; 0 while there is none
        self._message_numbers: list[int] = []  # what that queue holds.  Only a salvaged log may have several
        self._due: deque[Entry] = deque()  # the waiting letters that `_take` has yet to look at
        self._undurable: deque[_Report] = deque()

    def recover(self, queue_number: int, recovered: Recovered) -> None:
        """Read the checkpoint of an earlier run.  Raises CorruptLog, OSError."""
        self._queue_number = queue_number
        self._message_numbers = list(recovered.numbers.get(0, ()))  # 0 is the priority
        if self._message_numbers:
            [(message, _, _)] = self._store.read(self._message_numbers[-1:], queue_number)
            self.checkpoint = int.from_bytes(message.body)

    def on_joined(self, waiting: Iterable[Entry], last_position: int, cluster_id: int) -> None:
        """Begin with all letters that wait for this node.  Its replica is up to date now, and its queues are open.

        last_position  of the latest letter that the Raft log has made, for any home
        """
        self._due = deque(waiting)
        self._cluster_id = cluster_id

        # A Raft log from an older backup gives its positions again.  The new letters must not count as taken.
        if self.checkpoint > last_position:
            self._write_checkpoint(0)

    def on_letter(self, entry: Entry) -> None:
        """Take note of a new letter for this node.  Before the join, it may be one of the past that the log replays."""
        if self._is_member():
            self._due.append(entry)

    @property
    def can_take(self) -> bool:
        """Whether letters are due, and this node may take them."""
        return bool(self._due) and self._is_member()

    def end_turn(self) -> None:
        """Take the letters that are due, and report those that have become durable.  Call this before the batch ends."""
        if self.can_take:
            self._take()
        if self._undurable:
            self._report_durable()

    def _take(self) -> None:
        """Hand one turn's share of the letters to their queues.  A queue that is full drops them, as on a single node."""
        work_left = TURN_WORK
        position = 0
        while self._due and work_left > 0:
            entry = self._due.popleft()
            position = entry.position
            work_left -= len(entry.message.body) + DEAD_LETTER_WORK
            target = cast(QueueProxy, entry.queue)
            if position > self.checkpoint and not target.deleted:
                self._publish(target, entry.message)

        # This is written even if it has not moved.  After a crash, only a new fsync shows that the letters are durable.
        self._write_checkpoint(max(position, self.checkpoint))
        self._undurable.append(_Report(self._store.batch, self.checkpoint))

    def _publish(self, target: QueueProxy, waiting: Message) -> None:
        """Publish a copy of a waiting letter, because the message log will set its `number`."""
        letter = Message(waiting.address, waiting.header, waiting.body, persistent=True)
        letter.dead_letter = True  # so the target accepts it even if the disk is full
        self._send(target, letter, properties_of(letter.header))

    def _write_checkpoint(self, position: int) -> None:
        """Replace the stored checkpoint, in the present batch of the message log."""
        store = self._store
        if not self._queue_number:
            self._queue_number = store.new_queue()
            record: Value = {"number": self._queue_number, CHECKPOINT: True, "cluster": self._cluster_id}
            self._definitions.put("queue", ("", CHECKPOINT), record)
        for number in self._message_numbers:
            store.settle(number, self._queue_number)
        message = Message(address_of("", ""), b"", position.to_bytes(8), persistent=True)
        store.keep(message, self._queue_number)
        self._message_numbers = [message.number]
        self.checkpoint = position

    def _report_durable(self) -> None:
        """Tell the Raft log up to which position the letters are durable here, if that has changed."""
        position = 0
        while self._undurable and self._undurable[0].batch <= self._store.durable_batch:
            position = self._undurable.popleft().position
        if position:
            self._report(position)
