"""The backlog: the requests that wait for this node's fsync, and the limit for their memory.

Usually a client waits for its reply, and that limits its requests.  But if one disk stalls, the other replicas make the
quorum, and the client goes on at full speed.  A client may also give up, and send its request again.  In both cases the
earlier requests still wait here, with their values.

So a node with a full backlog refuses what would wait too.  Its peers then turn to other nodes, as if it were down.
"""

from collections.abc import Callable
from functools import partial

from serving.clock import uptime_s

from ..storage.bitcask import Bitcask

BYTES_MAX = 32 * 1024 * 1024
BYTES_MAX_ALONE = 512 * 1024 * 1024
"""The limit of a node that is alone.  No other node can take what it refuses, so it lets many more requests wait."""
REQUEST_BYTES = 1024
"""About the memory of a waiting request, without its value."""
STALLED_AFTER_S = 1.0
"""While fsyncs end more often than this, nothing is refused: a few large values may exceed BYTES_MAX by themselves."""


class Backlog:
    """Counts the bytes of the requests that wait until the store is durable."""

    def __init__(self, store: Bitcask) -> None:
        self._store = store
        self._bytes = 0
        self._moved_at = 0.0  # when a request last left, or entered the empty backlog

    def is_full(self, is_alone: bool) -> bool:
        """Whether the disk stalls, and so many requests wait for it that no further one should."""
        bytes_max = BYTES_MAX_ALONE if is_alone else BYTES_MAX
        return self._bytes > bytes_max and uptime_s() - self._moved_at > STALLED_AFTER_S

    def when_durable(self, callback: Callable[[], None], value_bytes: int) -> None:
        """Call `callback` when all that is written by now is durable.  Until then, count its request and its value."""
        if not self._bytes:
            self._moved_at = uptime_s()
        size = REQUEST_BYTES + value_bytes
        self._bytes += size
        self._store.when_durable(partial(self._leave, callback, size))

    def _leave(self, callback: Callable[[], None], size: int) -> None:
        self._bytes -= size
        self._moved_at = uptime_s()
        callback()
