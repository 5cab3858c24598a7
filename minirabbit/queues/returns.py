"""How often a message has come back to its quorum queue, and the headers that tell its next consumer.

Since RabbitMQ 4.3, a consumer can return a message without blaming it.  Only a *failure* counts for the delivery limit:

    the message comes back by             up to 4.2   since 4.3
    Basic.Reject, or a closed channel     a failure   a failure
    Basic.Nack, or Basic.Recover          a failure   a release

The header `x-delivery-count` has the failures.  `x-acquired-count`, which came with 4.3, has failures and releases together.
A header is left out while its count is 0.

Source: `return_one` and `annotate_msg` of RabbitMQ's rabbit_fifo_v8.erl, and https://www.rabbitmq.com/docs/nack.
"""

from typing import NamedTuple

from minirabbit.versions import Version
from minirabbit.wire.types import Table

COUNT_LIMIT = 2**32
"""Each of the two counts has half of a stored number of 64 bits."""


class Returns(NamedTuple):
    """The two counts of one message."""

    releases: int
    failures: int

    @classmethod
    def unpacked(cls, delivery_count: int) -> Returns:
        """Return the counts that `packed` has put into one number."""
        return cls(*divmod(delivery_count, COUNT_LIMIT))

    def packed(self) -> int:
        """Return the number for `Entry.delivery_count`, the log and the snapshots.  Without releases it is the failures."""
        return self.releases * COUNT_LIMIT + self.failures

    def with_one_more(self, is_release: bool) -> Returns:
        """Return the counts after another return.  A consumer may nack forever, so they stop at their largest value."""
        if is_release:
            return Returns(min(self.releases + 1, COUNT_LIMIT - 1), self.failures)
        return Returns(self.releases, min(self.failures + 1, COUNT_LIMIT - 1))

    def headers(self, version: Version) -> Table:
        """Return the headers that a redelivery has in this version."""
        headers: Table = {}
        if self.failures:
            headers["x-delivery-count"] = self.failures
        if version.nack_releases:
            headers["x-acquired-count"] = self.releases + self.failures
        return headers
