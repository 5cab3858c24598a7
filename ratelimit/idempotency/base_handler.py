"""A handler's dealings with its store: the call that claims a key, the log of outages, and the wait at a shutdown.

handler.py has the subclass, which decides what becomes of a request.
"""

import asyncio
import logging
from collections import Counter
from weakref import WeakSet

from ..matching.paths import path_of
from ..stores.outage import Outage
from . import redirects
from .answer import Answer
from .backlog import Backlog
from .execution import Execution
from .field import Request
from .policy import Policy
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable

logger = logging.getLogger("ratelimit.idempotency")

POLL_S = 0.01
"""How often `Handler.finish` checks whether all outcomes are stored."""


class BaseHandler:
    """Asks the store for keys, and keeps track of the executions whose outcome the store does not know yet."""

    def __init__(self, store: Store, policy: Policy) -> None:
        self.store = store
        self.policy = policy
        self.counts: Counter[str] = Counter()  # how often each outcome has occurred
        self.in_flight: WeakSet[Execution] = WeakSet()  # the store lacks their outcome, so a shutdown waits for them
        self.backlog = Backlog()  # retries the calls that the store has not answered
        consequence = "requests run unprotected" if self.policy.fail_open else "requests with a key are answered 503"
        self.outage = Outage(logger, consequence, _loop_time_ms)  # logs when the store goes down, and when it is back

    async def _send_claim(self, execution: Execution, claim: Claim) -> Outcome:
        """Ask the store for the key, and return the outcome.  Raises StoreUnavailable."""
        answers_before = self.outage.answers  # how many calls the store has answered so far
        # A shutdown waits for the reply; `_note_running` takes over if the key is granted.
        self.in_flight.add(execution)
        try:
            outcome = await self.store.begin(execution.name, claim, self.policy.takeover)
            if outcome.verdict == Verdict.MISMATCH:
                outcome = await self._claim_after_redirects(execution, claim, outcome)
        except StoreUnavailable as error:
            self._log_store_failure(error, answers_before)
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
            follows_redirect = outcome.verdict == Verdict.MISMATCH and redirects.is_redirect(outcome.answer)
            if not follows_redirect:
                break
            execution.name += "+"
            outcome = await self.store.begin(execution.name, claim, self.policy.takeover)
        return outcome

    def _log_store_failure(self, error: StoreUnavailable, answers_before: int) -> None:
        """Log a failed call as an outage, or as an overload if the store has answered other calls meanwhile."""
        self.outage.blames_store(error, answers_before)
        self.outage.decided += 1  # the log will report how many requests were decided without the store

    def _note_running(self, execution: Execution) -> None:
        """Count an execution that holds its key, and let a shutdown wait until it completes or fails."""
        self.counts["executed" if execution.attempt == 1 else "executed again"] += 1
        self.in_flight.add(execution)

    async def finish(self, seconds: float) -> None:
        """Wait up to `seconds` until the store knows the outcome of every execution.  Call this before the process ends."""
        now = asyncio.get_running_loop().time
        deadline = now() + seconds
        while missing := len(self.in_flight) + len(self.backlog):
            if now() >= deadline:
                text = "The stop gives up on the store, which lacks the outcome of %d idempotency keys"
                logger.warning(text, missing)
                return
            await asyncio.sleep(POLL_S)


def _loop_time_ms() -> int:
    return int(asyncio.get_running_loop().time() * 1000)


def log_replay(request: Request, response: Answer) -> None:
    """Log a replay as an event.  The key and the query are left out, because they may be secret."""
    path = path_of(request.target.decode("latin-1"))
    text = "%s %.200s repeats an idempotency key, so it gets the stored response %d and is not executed"
    logger.info(text, request.method, path, response.status, extra={"event": "replayed"})
