"""Operations that the store did not answer.  One task retries them, and ends when none is left.

If a response is not stored, the next duplicate cannot get it.  If a key is not released, the next duplicate is
blocked.  The client does not wait for these retries.  The first one starts at once, so that on a slow connection a
release directly follows the `begin` that timed out.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable

from .store import StoreUnavailable

logger = logging.getLogger("ratelimit.idempotency")

PAUSE_S = 0.5
OPERATIONS_MAX = 10_000

Operation = Callable[[], Awaitable[object]]


class Backlog:
    """A queue of operations.  One is given up after its deadline, or if the queue is full.  Its lease then runs out."""

    def __init__(self) -> None:
        self._operations: deque[tuple[Operation, float]] = deque()
        self._task: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._operations)

    def add(self, operation: Operation, until: float) -> None:
        """Retry `operation` while it raises StoreUnavailable, until the loop's time reaches `until`."""
        if len(self._operations) < OPERATIONS_MAX:
            self._operations.append((operation, until))
        if self._task is None or self._task.done() or not self._task.get_loop().is_running():
            self._task = asyncio.get_running_loop().create_task(self._work())

    async def _work(self) -> None:
        now = asyncio.get_running_loop().time
        while self._operations:
            oldest = self._operations[0]
            operation, until = oldest
            try:
                if now() < until:
                    await operation()
            except StoreUnavailable:
                await asyncio.sleep(PAUSE_S)
                continue
            except Exception:  # another try would fail in the same way, and hold up the operations behind it
                logger.exception("An operation that the store had not answered is given up")
            # The task of another loop may have done the same operation meanwhile.
            if self._operations and self._operations[0] is oldest:
                self._operations.popleft()
