"""A handler's dealings with its store: the call that claims a key, the log of outages, and the wait at a shutdown.

A claim is granted for a limited time, its *lease*, so that a worker that dies does not seem to be at work forever.
handler.py decides what becomes of the request, and execution.py renews the lease.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from random import Random, SystemRandom
from weakref import WeakSet

from ..stores.outage import Outage
from . import field, redirects
from .answer import Answer
from .backlog import Backlog
from .execution import Execution
from .field import Request
from .policy import Policy
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable

logger = logging.getLogger("ratelimit.idempotency")

POLL_S = 0.01
"""How often `finish` checks whether all outcomes are stored."""
NOBODY = b""
"""The holder in the claim of a peek."""


class StoreClient:
    """Asks the store for keys, and keeps track of the executions whose outcome the store does not know yet.

    counts                  the handler's statistics
    response_to_duplicate   gives an execution the response to send if another worker has taken its key over
    """

    def __init__(
        self,
        store: Store,
        policy: Policy,
        random: Random | None,
        counts: Counter[str],
        response_to_duplicate: Callable[[Outcome], Answer],
    ) -> None:
        self.store = store
        self.policy = policy
        self.counts = counts
        self.response_to_duplicate = response_to_duplicate
        self._random = random or SystemRandom()  # its numbers differ in forked workers
        self.in_flight: WeakSet[Execution] = WeakSet()  # the store lacks their outcome, so a shutdown waits for them
        self._peeks = 0  # those that are under way; a claim may follow each, so a shutdown waits for them too
        self.backlog = Backlog()  # retries the calls that the store has not answered
        consequence = "requests run unprotected" if self.policy.fail_open else "requests with a key are answered 503"
        self.outage = Outage(logger, consequence, _loop_time_ms)  # logs when the store goes down, and when it is back

    async def claim(self, request: Request, user: bytes, key: bytes, fingerprint: bytes) -> Execution | Outcome:
        """Return an execution that holds the user's key, or else the outcome that says why not.  Raises StoreUnavailable."""
        holder = b"%016x" % self._random.getrandbits(64)
        claim = Claim(holder, fingerprint, self.policy.lease_ms, field.host_digest_of(request))

        # An Execution times its lease from the moment it is made.  So it is made before the store is asked, and never
        # counts on a lease that has ended in the store.
        execution = Execution(self, field.name_of(user, key), key, claim, request.target)
        outcome = await self._send_claim(execution, claim)
        if outcome.verdict != Verdict.TO_EXECUTE:
            return outcome
        if execution.lost:  # the store's reply took so long that the lease has run out
            await execution.fail()
            return Outcome(Verdict.LOST)

        execution.acquired(outcome)  # starts to renew the lease
        self.counts["executed" if execution.attempt == 1 else "executed again"] += 1
        self.in_flight.add(execution)  # until it completes or fails
        return execution

    async def _send_claim(self, execution: Execution, claim: Claim) -> Outcome:
        """Ask the store for the key, and return the outcome.  Raises StoreUnavailable."""
        answers_before = self.outage.answers  # how many calls the store has answered so far
        self.in_flight.add(execution)  # a shutdown waits for the reply
        try:
            outcome = await self.store.begin(execution.name, claim, self.policy.takeover)
            if outcome.verdict == Verdict.MISMATCH:
                outcome = await self._claim_after_redirects(execution, claim, outcome)
        except StoreUnavailable as error:
            self._log_store_failure(error, answers_before)
            # The store may have granted the claim without our knowing, which would block the retry.  If the policy fails
            # open, the request is executed, so the claim stays.
            if error.sent and not self.policy.fail_open:
                execution.release_later()
            raise
        except asyncio.CancelledError:
            execution.release_later()  # the store may still grant the claim
            raise
        finally:
            self.in_flight.discard(execution)

        self.outage.answers += 1
        if self.outage.lasts:
            self.outage.answered()  # this logs that the store is back
        return outcome

    async def _claim_after_redirects(self, execution: Execution, claim: Claim, outcome: Outcome) -> Outcome:
        """Claim a further record if the key's stored response is a redirect.  Otherwise return the mismatch `outcome`.

        A client that follows a redirect sends the same key with another target.  That is no mistake, so each hop gets a
        record of its own, whose name has one more "+" (redirects.py).
        """
        for _ in range(redirects.HOPS_MAX):
            if not _follows_redirect(outcome):
                break
            execution.name += "+"
            outcome = await self.store.begin(execution.name, claim, self.policy.takeover)
        return outcome

    async def peek(self, request: Request, user: bytes, key: bytes, fingerprint: bytes) -> Outcome:
        """Return the outcome that a claim of the user's key would have, but store nothing.  Raises StoreUnavailable."""
        name = field.name_of(user, key)
        claim = Claim(NOBODY, fingerprint, self.policy.lease_ms, field.host_digest_of(request))
        answers_before = self.outage.answers
        self._peeks += 1
        try:
            outcome = await self.store.peek(name, claim)
            for _ in range(redirects.HOPS_MAX):
                if not _follows_redirect(outcome):
                    break
                name += "+"
                outcome = await self.store.peek(name, claim)
        except StoreUnavailable as error:
            self._log_store_failure(error, answers_before)
            raise
        finally:
            self._peeks -= 1
        self.outage.answers += 1
        return outcome

    def _log_store_failure(self, error: StoreUnavailable, answers_before: int) -> None:
        """Log a failed call as an outage, or as an overload if the store has answered other calls meanwhile."""
        self.outage.blames_store(error, answers_before)
        self.outage.decided += 1  # the log will report how many requests were decided without the store

    async def finish(self, seconds: float) -> None:
        """Wait up to `seconds` until the store knows the outcome of every execution."""
        now = asyncio.get_running_loop().time
        deadline = now() + seconds
        while missing := len(self.in_flight) + len(self.backlog) + self._peeks:
            if now() >= deadline:
                text = "The stop gives up on the store, which lacks the outcome of %d idempotency keys"
                logger.warning(text, missing)
                return
            await asyncio.sleep(POLL_S)


def _follows_redirect(outcome: Outcome) -> bool:
    """Return whether the key was first used for another request, whose response was a redirect."""
    return outcome.verdict == Verdict.MISMATCH and redirects.is_redirect(outcome.answer)


def _loop_time_ms() -> int:
    return int(asyncio.get_running_loop().time() * 1000)
