"""One execution of a request with an idempotency key: it renews its lease, and then stores the response or releases the key.

While the application runs, a timer renews the lease; a short request ends before it fires.  If the store fails when the
response is to be stored, backlog.py retries later, and the lease is still renewed.

The holder also measures its lease on its own clock, from just before it asked for it.  So a worker that was paused,
asleep or partitioned knows that another may have taken over: `Execution.lost`.  Before a step that cannot be undone,
the application should check this, best with `await execution.still_holds()`.  It should also pass `execution.fence`, a
fencing token, to a database that remembers the highest fence it has seen and refuses lower ones.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Protocol
from weakref import WeakSet

from ..clock import uptime_s
from . import redirects
from .answer import Answer
from .backlog import Backlog
from .policy import Policy
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable

RENEWALS_PER_LEASE = 3
DRIFT_MAX = 0.05
"""A holder ends its lease early by this share, so its clock may run that much slower than the store's."""


class ExecutionHost(Protocol):
    """What an execution needs of the `StoreClient` in store_client.py."""

    store: Store
    policy: Policy
    counts: Counter[str]
    backlog: Backlog
    in_flight: WeakSet[Execution]
    response_to_duplicate: Callable[[Outcome], Answer]


class Execution:
    """One request's claim to a key.  Once the key is held, the application finds it in the scope, under asgi.SCOPE_KEY.

    name     of the key's record in the store
    key      as the client sent it
    fence    larger than the fence of every earlier holder of the key
    attempt  starts at 1; if it is higher, a predecessor failed, or died and may have done part of the work
    """

    def __init__(self, client: ExecutionHost, name: str, key: bytes, claim: Claim, target: bytes = b"") -> None:
        self.name = name
        self.key = key
        self.fence = 0
        self.attempt = 0
        self._client = client
        self._claim = claim
        self._target = target
        self._loop = asyncio.get_running_loop()
        self._lease_began_at = uptime_s()
        now = self._loop.time()
        self._held_until = now + client.policy.hold_ms / 1000  # after this, the lease is not renewed
        self._lease_s = claim.lease_ms / 1000
        self._retry_until = max(self._held_until, now + self._lease_s)  # after this, the backlog gives up
        self._timer: asyncio.TimerHandle | None = None
        self._renewal: asyncio.Task[None] | None = None
        self._taken_over = False

    @property
    def lost(self) -> bool:
        """Whether another worker may be executing, because the lease ran out or was taken over.  The store is not asked."""
        lease_ends_at = self._lease_began_at + self._lease_s * (1 - DRIFT_MAX)
        return self._taken_over or uptime_s() >= lease_ends_at

    async def still_holds(self) -> bool:
        """Renew the lease, and return whether that was granted.  Return False if the store does not answer."""
        sent_at = uptime_s()
        try:
            outcome = await self._client.store.renew(self.name, self._claim)
        except StoreUnavailable:
            return False
        if outcome.verdict == Verdict.KEPT:  # the key is still ours
            self._lease_began_at = sent_at
            return not self.lost  # if the process was paused, the reply may be old by now
        self._taken_over = True
        return False

    async def complete(self, answer: Answer) -> Answer:
        """Store `answer` and return what to send: `answer`, or a duplicate's response if another worker has taken over.

        A response whose status is in `policy.release` is not stored, but releases the key.  If the store does not
        respond, `answer` is still returned, since an error would only make the client retry.
        """
        # A redirect to the same target, as from http to https, would be replayed forever if it were stored.
        if answer.status in self._client.policy.released or redirects.keeps_target(answer, self._target):
            await self.fail()
            return answer
        encoded = answer.encode()
        policy = self._client.policy
        if not policy.replays(answer.status) or len(encoded) > policy.answer_bytes:  # a retry learns only the status
            encoded = answer._replace(body=None).encode()
        try:
            outcome = await self._store_response(encoded)
        except StoreUnavailable:
            self._client.backlog.add(partial(self._store_response, encoded), self._retry_until)
            return answer
        finally:
            self._client.in_flight.discard(self)
        return answer if outcome.verdict == Verdict.KEPT else self._client.response_to_duplicate(outcome)

    async def _store_response(self, encoded: bytes) -> Outcome:
        """Store the response, and note if another worker has taken the key over.  Raises StoreUnavailable."""
        outcome = await self._client.store.complete(self.name, self._claim, encoded)
        self._stop_renewing()
        if outcome.verdict != Verdict.KEPT:
            self._taken_over = True
            self._client.counts["lost"] += 1
        return outcome

    async def fail(self) -> None:
        """Release the key after an execution that has done nothing, so that the next request with it is executed."""
        self._stop_renewing()
        try:
            await self._release()
        except StoreUnavailable:
            self.release_later()
        finally:
            self._client.in_flight.discard(self)

    def release_later(self) -> None:
        """Release the key as soon as the store answers again."""
        self._client.backlog.add(self._release, self._retry_until)

    async def _release(self) -> Outcome:
        return await self._client.store.release(self.name, self._claim)

    def abandon(self) -> None:
        """Give up an execution that stopped halfway.  Its outcome is unknown, so the lease runs out, as after a crash."""
        self._stop_renewing()
        self._client.in_flight.discard(self)

    # Renewal

    def acquired(self, outcome: Outcome) -> None:
        """Note that the store has granted the claim, and start renewing the lease."""
        self.fence = outcome.fence
        self.attempt = outcome.attempt
        self._claim = self._claim._replace(fence=outcome.fence, attempt=outcome.attempt)
        self._renew_later()

    def _renew_later(self) -> None:
        """Set a timer for the next renewal, unless the request has run for so long that it probably hangs."""
        if self._loop.time() < self._held_until:
            self._timer = self._loop.call_later(self._lease_s / RENEWALS_PER_LEASE, self._renew)

    def _renew(self) -> None:
        self._renewal = self._loop.create_task(self._renew_and_repeat())

    async def _renew_and_repeat(self) -> None:
        await self.still_holds()
        if not self._taken_over:
            self._renew_later()

    def _stop_renewing(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._renewal is not None:
            self._renewal.cancel()
            self._renewal = None
