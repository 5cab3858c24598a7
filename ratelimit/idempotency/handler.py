"""Idempotency keys: a request is executed once, and each retry with the same key gets the stored response.

The first request *claims* its key in a store that all workers share.  It then *holds* the key for a limited time, its
*lease*, so that a worker that dies does not block the key forever.  The handler knows no protocol.  It only decides:

    handler.begin(request) ──┬─ None         not guarded: pass it on
                             ├─ Answer       send this HTTP response, and do not execute
                             └─ Execution    execute, then one of:
                                   .complete(answer) ─▶ what to tell the client, now that it is stored
                                   .fail()           ─▶ nothing was done, so the next one may execute

The response is stored *before* the client sees its first byte, so all duplicates get the response that the first client got.

Next: execution.py renews the lease and stores the response, and asgi.py puts the handler around an application.
"""

import asyncio
import logging
from collections import Counter
from random import Random, SystemRandom
from weakref import WeakSet

from ..callbacks import awaited
from ..matching.paths import path_of
from ..stores.outage import Outage
from . import problems, redirects
from .answer import REPLAYED, Answer
from .backlog import Backlog
from .execution import Execution
from .field import KeyMalformed, KeyMissing, Request, Who, anyone, fingerprint_of, host_digest_of, key_of, name_of
from .policy import Policy
from .problems import Problem
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable

logger = logging.getLogger("ratelimit.idempotency")

POLL_S = 0.01
"""How often `Handler.finish` checks whether all outcomes are stored."""


class Handler:
    """The idempotency handler of one application.

    store    keeps a record for each key, and replies to each call with an Outcome, whose `verdict` says what happened
    who      returns the user who sent a request, since each user has separate keys.  There is no default, since a wrong
             guess does harm.  If it is too wide, users read each other's responses.  If it is too narrow, a retry counts
             as another user's request.  A request for which it returns nothing gets a 400, unless `who` is `anyone`
    policy   the settings, such as the guarded methods and the length of a lease
    random   generates the holders' names; forked workers must not share its state, and SystemRandom has none
    """

    def __init__(self, store: Store, who: Who, policy: Policy | None = None, random: Random | None = None) -> None:
        """Check the arguments.  Raises TypeError for a store without `begin`, or a `who` that is not a function."""
        if not callable(getattr(store, "begin", None)):
            raise TypeError(f"store {store!r}: expected a MemoryStore or RedisStore of ratelimit.idempotency")
        if not callable(who):
            raise TypeError(f"who {who!r}: expected a function of the request, such as header('authorization')")
        self.store = store
        self.who = who
        self.policy = policy or Policy()
        self.counts: Counter[str] = Counter()  # how often each outcome has occurred
        self.in_flight: WeakSet[Execution] = WeakSet()  # the store lacks their outcome, so a shutdown waits for them
        self.backlog = Backlog()  # retries the calls that the store has not answered
        consequence = "requests run unprotected" if self.policy.fail_open else "requests with a key are answered 503"
        self.outage = Outage(logger, consequence, _loop_time_ms)  # logs when the store goes down, and when it is back
        self._random = random or SystemRandom()

    # The plain path: read the key, and claim it

    async def begin(self, request: Request) -> Execution | Answer | None:
        """Return an Execution if the request is to run, an Answer to send instead, or None if it is not guarded."""
        if not self.guards(request.method):
            return None
        key = self.key(request)
        if not isinstance(key, bytes):  # it is an error response, or None for a request that needs no key
            return key
        if len(request.body) > self.policy.request_bytes:
            return self.too_large()
        return await self.acquire(request, key)

    def guards(self, method: str) -> bool:
        """Return whether requests of this method are guarded.  If not, there is no need to call `begin`."""
        return method in self.policy.methods

    def key(self, request: Request) -> bytes | Answer | None:
        """Return the request's key, an error response, or None if it may pass without a key.  The body is not needed."""
        try:
            return key_of(request.headers)
        except KeyMissing:
            return self.problem(problems.MISSING) if self.policy.requires_key(request) else None
        except KeyMalformed as error:
            return self.problem(problems.MALFORMED, detail=problems.MALFORMED.detail.format(why=error))

    async def acquire(self, request: Request, key: bytes) -> Execution | Answer | None:
        """Try to acquire `key`.  This is the second half of `begin`, for a caller that read the key before the body."""
        user = await awaited(self.who(request))  # `who` may be a plain or an async function
        if not user and self.who is not anyone:  # otherwise anonymous callers would get each other's responses
            return self.problem(problems.NO_OWNER)

        content = await awaited(self.policy.fingerprint(request))  # by default, the body
        claim = Claim(
            holder=b"%016x@%b" % (self._random.getrandbits(64), host_digest_of(request)),  # a unique name, and the Host
            fingerprint=fingerprint_of(
                request, content
            ),  # a hash that tells a retry from another request with that key
            lease_ms=self.policy.lease_ms,
        )
        # The Execution is made first, because it must measure its lease from before the store grants it.
        execution = Execution(self, name_of(user, key), key, claim, request.target)
        try:
            outcome = await self._send_claim(execution, claim)
        except StoreUnavailable as error:
            return self._decide_without_store(execution, error)

        if outcome.verdict != Verdict.ACQUIRED:
            response = self.response_to_duplicate(outcome)
            if REPLAYED in response.headers:
                _log_replay(request, response)
            return response
        if execution.lost:  # the store's reply took so long that the lease has run out
            await execution.fail()
            return self.problem(problems.UNAVAILABLE, retry_after_s=1)

        self.counts["executed" if outcome.attempt == 1 else "executed again"] += 1
        self.in_flight.add(execution)  # until it completes or fails
        execution.acquired(outcome)
        return execution

    async def _send_claim(self, execution: Execution, claim: Claim) -> Outcome:
        """Ask the store for the key, and return the outcome.  Raises StoreUnavailable."""
        answers_before = self.outage.answers  # how many calls the store has answered so far
        self.in_flight.add(execution)  # a shutdown waits for the store's reply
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

    # Requests that are not executed

    def response_to_duplicate(self, outcome: Outcome) -> Answer:
        """Return the response for a request that does not hold its key."""
        if outcome.verdict == Verdict.CONSUMED:  # the request was executed, and its response is stored
            return self.replay(outcome.answer)
        if outcome.verdict == Verdict.MISMATCH:  # the key belongs to another request
            return self.problem(problems.MISMATCH)
        if outcome.verdict == Verdict.ABANDONED:  # the holder's lease ran out, and the policy allows no takeover
            return self.problem(problems.ABANDONED)

        # Another worker is executing the request, so the client is told when to ask again.
        wait_ms = min(max(outcome.wait_ms, 1), self.policy.poll_ms)
        return self.problem(problems.IN_PROGRESS, retry_after_s=-(-wait_ms // 1000))  # rounded up

    def replay(self, stored: bytes) -> Answer:
        """Return the stored response, or an error response that says why it cannot be repeated."""
        if not stored:
            return self.problem(problems.EVICTED)
        try:
            response = Answer.decode(stored)
        except ValueError:
            return self.problem(problems.UNREADABLE)
        if response.body is None:  # only the status was stored
            kind = problems.FAILED if response.status >= 500 else problems.NOT_KEPT
            return self.problem(kind, detail=kind.detail.format(status=response.status))
        self.counts["replayed"] += 1
        return response.replayed(self.policy.replay_status)

    def too_large(self) -> Answer:
        """Return the response to a request that has a key and more than `request_bytes`."""
        size = self.policy.request_bytes
        return self.problem(problems.TOO_LARGE, detail=problems.TOO_LARGE.detail.format(size=size))

    def problem(self, kind: Problem, retry_after_s: int = 0, detail: str = "") -> Answer:
        """Count an error, and return its response, in the format of RFC 9457 (problem details)."""
        self.counts[kind.title] += 1
        return problems.problem(kind, self.policy.documentation, retry_after_s, detail)

    # Rare cases: redirects, a store that is down, and shutdown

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

    def _decide_without_store(self, execution: Execution, error: StoreUnavailable) -> Answer | None:
        """Return None, which lets the request run unguarded, if the policy fails open.  Otherwise return a 503."""
        if self.policy.fail_open:
            self.counts["unguarded"] += 1
            return None
        if error.sent:  # the store may have granted the claim without our knowing
            execution.release_later()
        return self.problem(problems.UNAVAILABLE, retry_after_s=1)

    def _log_store_failure(self, error: StoreUnavailable, answers_before: int) -> None:
        """Log a failed call as an outage, or as an overload if the store has answered other calls meanwhile."""
        self.outage.blames_store(error, answers_before)
        self.outage.decided += 1  # the log will report how many requests were decided without the store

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


def _log_replay(request: Request, response: Answer) -> None:
    """Log a replay as an event.  The key and the query are left out, because they may be secret."""
    path = path_of(request.target.decode("latin-1"))
    text = "%s %.200s repeats an idempotency key, so it gets the stored response %d and is not executed"
    logger.info(text, request.method, path, response.status, extra={"event": "replayed"})
