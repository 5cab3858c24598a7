"""Fair scheduling: how much work one client may cause in a turn (its share) before the others are served.

The socket hands a session only a slice of its input at a time.  But a few bytes can ask for much work:

    a publish to a wide fanout, a declaration    the method is postponed if the share is used up, and so are all later ones
    one ack for many deliveries, or a channel    the deliveries are settled in pieces, one piece in each turn.  Replies and
    that ends with many of them                  later methods wait, so the client sees the same as if it were done at once
    a Basic.Get behind many expired messages     the method is postponed until the queue has dropped them
    the end of many exclusive queues             they are deleted in pieces, in the same way

One publish enters all its queues in one turn, and so does a whole transaction, because a crash must not keep a part of it.
RabbitMQ has a process for each channel and each queue, and Erlang's scheduler makes them take turns.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry


SHARE = 2000
"""The work of one session in one turn.  The unit is the acknowledgement of one delivery, so this takes some milliseconds."""
ACK_WORK = 1
ROUTE_WORK = 2  # of putting a message into one queue
REQUEUE_WORK = 4
REJECT_WORK = 16  # the message may be dead-lettered
METHOD_WORK = 16  # of any other method
READ_BYTES = 4096
"""Reading this much from the log is one unit of work.  So one share brings about 8 MB into memory."""


def work_of_rejecting(entries: Iterable[Entry]) -> int:
    """Return the work for each of these deliveries.  One that is paged out may be read back for its dead letter."""
    to_read = (entry for entry in entries if entry.is_paged_out and entry.queue.rules.dead_letter_exchange is not None)
    largest_bytes = max((len(entry.message.body) for entry in to_read), default=0)
    return min(REJECT_WORK + largest_bytes // READ_BYTES, SHARE)


class Postponed(Exception):
    """A method has had no effect yet, and must be carried out in a later turn."""


class Waiting(Exception):
    """A method has begun, and waits for the cluster.  The session's later methods must wait too."""


class Share:
    """The work that one session may still do in this turn, and the jobs that did not fit.

    left  the work that is left in the turn with the number `turn`
    jobs  each has the items that are left, the number of them in one piece, and the function that handles a piece
    """

    __slots__ = ("jobs", "left", "turn")

    def __init__(self) -> None:
        self.left = SHARE
        self.turn = 0
        self.jobs: deque[tuple[Iterator[Any], int, Callable[[Any], None]]] = deque()

    def renew(self, turn: int) -> None:
        """Begin the share of a new turn."""
        self.left = SHARE
        self.turn = turn

    def spend(self, work: int) -> None:
        """Count the work of a method that is about to begin.  Raises Postponed if the share is used up, or a job waits."""
        if self.left <= 0 or self.jobs:
            raise Postponed
        self.left -= work

    def in_pieces[T](self, items: Collection[T], work_each: int, handle: Callable[[Collection[T]], None]) -> None:
        """Call `handle` with all items now if the share allows it, and otherwise with pieces of them in later turns."""
        work = len(items) * work_each
        if work <= SHARE and not self.jobs:
            self.left -= work
            handle(items)
        elif items:
            self.jobs.append((iter(items), SHARE // work_each, handle))

    def do_a_piece(self) -> None:
        """Handle the next piece of the oldest job."""
        items, count, handle = self.jobs[0]
        piece = list(islice(items, count))
        if len(piece) < count:
            self.jobs.popleft()
        handle(piece)
