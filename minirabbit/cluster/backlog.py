"""The size of all quorum queues and their waiting dead letters, which every node holds in memory and in each snapshot."""

import logging
from collections.abc import Sequence
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING

from minirabbit.queues.entry import ENTRY_BYTES
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.resources.paging import holders

if TYPE_CHECKING:
    from minirabbit.cluster.replica import Replica

logger = logging.getLogger("minirabbit")


class Backlog:
    """A measure of the backlog.  It is not a part of the replicated state.

    Queues count bodies, but a header can be large too.  Adding up all headers takes long.  So their average is used, and
    it is found again when many large headers have come, or when it decides whether the limit is reached.

    size_bytes   the result of the last `measure`
    added_bytes  what was published since then
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self.size_bytes = self.added_bytes = 0
        self._header_bytes = 0.0  # the average, less SMALL_HEADER_BYTES
        self._new_header_bytes = float("inf")  # of large headers since the average was found; at first it is unknown
        self._measured_at = -1  # the index of the log at the last `measure`
        self._absent_homes: set[int] = set()  # those of which the present alarm has warned

    def add(self, headers: Sequence[bytes], bodies: Sequence[bytes], copies: int) -> None:
        """Add the size of newly published messages to the backlog.  Each of them went to `copies` queues."""
        header_bytes = sum(map(len, headers))
        body_bytes = sum(map(len, bodies))
        overhead_bytes = len(bodies) * ENTRY_BYTES
        self.added_bytes += (header_bytes + body_bytes + overhead_bytes) * copies
        if header_bytes > len(headers) * SMALL_HEADER_BYTES:
            self._new_header_bytes += header_bytes * copies

    def measure(self, limit: int) -> int:
        """Return the bytes of the backlog.  This costs nothing while no entry is applied."""
        replica = self._replica
        if self._measured_at == replica.applied:
            return self.size_bytes
        queues = holders(replica.queues.values())
        size_bytes = sum(queue.memory_bytes for queue in queues) + replica.letters.size_bytes
        count = sum(queue.ready_count + queue.unacked for queue in queues)

        # Measuring the headers visits every message.  So do it only if they decide about the limit, or have grown much.
        is_decisive = size_bytes < limit <= size_bytes + count * self._header_bytes
        if is_decisive or self._new_header_bytes > limit / 16:
            incarnations = replica.machine.incarnations.values()
            channels = (channel for each in incarnations for channel in each.clients.channels.values())
            ready = [queue.in_memory() for queue in queues]
            unacked = [channel.unacked.values() for channel in channels]
            headers = map(attrgetter("message.header"), chain(*ready, *unacked))
            average = sum(map(len, headers)) / max(count, 1)
            self._header_bytes = max(0, average - SMALL_HEADER_BYTES)
            self._new_header_bytes = 0
        self.size_bytes = size_bytes + int(count * self._header_bytes)
        self.added_bytes = 0
        self._measured_at = replica.applied
        return self.size_bytes

    def warn_of_absent_homes(self, has_alarm: bool) -> None:
        """Log once in each alarm of the backlog that dead letters wait for a node that is down.  No queue shows them."""
        member = self._replica.member
        if not (has_alarm and member.serving):
            self._absent_homes.clear()
            return
        for home, count in self._replica.letters.counts_by_home().items():
            if home not in member.online and home not in self._absent_homes:
                self._absent_homes.add(home)
                text = (
                    "Dead letters that take room in the full backlog, because %s is down: %d.  "
                    "Start that node, with an empty folder if its own is lost, or delete their target queues, such as %r"
                )
                target = next(each for each in self._replica.letters.by_target if each.home == home)
                logger.warning(text, member.names[home], count, target.name)
