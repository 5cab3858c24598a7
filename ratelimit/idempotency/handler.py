"""Idempotency keys: a request is executed once, and each retry with the same key gets the stored response.

The first request *claims* its key in a store that all workers share.  It then *holds* the key for a limited time, its
*lease*, so that a worker that dies does not seem to be at work forever.  The handler only decides, and its caller acts:

    handler.begin(request) ──┬─ None         execute without protection
                             ├─ Answer       send this HTTP response, and do not execute
                             └─ Execution    execute, then one of:
                                   .complete(answer) ─▶ what to tell the client, now that it is stored
                                   .fail()           ─▶ nothing was done, so the next one may execute

The response is stored *before* the client sees its first byte, so all duplicates get the response that the first client got.

Next: record.py has the store's side, execution.py renews the lease and stores the response, and asgi.py is the middleware.
"""

import math
from random import Random, SystemRandom

from ..callbacks import awaited
from . import field, problems
from .answer import REPLAYED, Answer
from .base_handler import BaseHandler, log_replay
from .execution import Execution
from .field import KeyMalformed, KeyMissing, Request, Who, anyone
from .policy import Policy
from .problems import Problem
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable


class Handler(BaseHandler):
    """The idempotency handler of one application.  The base class calls the store, and keeps statistics in `counts`.

    store    keeps a record for each key, and replies to each call with an Outcome, whose `verdict` says what happened
    who      returns the user who sent a request.  Each user has separate keys, so that nobody gets another's response.
             It must return the same for a retry.  The function `anyone` lets all callers share their keys
    policy   the settings, such as the guarded methods and the length of a lease
    random   gives each claim a unique name; by default it is SystemRandom, whose numbers differ in forked workers
    """

    def __init__(self, store: Store, who: Who, policy: Policy | None = None, random: Random | None = None) -> None:
        """Check the arguments.  Raises TypeError for a store without `begin`, or a `who` that is not a function."""
        if not callable(getattr(store, "begin", None)):
            raise TypeError(f"store {store!r}: expected a MemoryStore or RedisStore of ratelimit.idempotency")
        if not callable(who):
            raise TypeError(f"who {who!r}: expected a function of the request, such as header('authorization')")
        super().__init__(store, policy or Policy())
        self.who = who
        self._random = random or SystemRandom()

    # Read the key, and claim it

    async def begin(self, request: Request) -> Execution | Answer | None:
        """Return an Execution if the request holds its key, an Answer to send instead, or None if it runs unguarded."""
        if not self.guards(request):
            return None
        key_or_error = self.key(request)
        if isinstance(key_or_error, Answer):
            return key_or_error
        if len(request.body) > self.policy.request_bytes:
            return self.too_large()
        return await self.acquire(request, key_or_error)

    def guards(self, request: Request) -> bool:
        """Return whether the request has one of the policy's methods, and has a key or must have one."""
        if request.method not in self.policy.methods:
            return False
        return field.has_key(request.headers) or self.policy.requires_key(request)

    def key(self, request: Request) -> bytes | Answer:
        """Return the key of a guarded request, or an error response if it has no valid one."""
        try:
            return field.key_of(request.headers)
        except KeyMissing:
            return self.problem(problems.MISSING)
        except KeyMalformed as error:
            return self.problem(problems.MALFORMED, detail=problems.MALFORMED.detail.format(why=error))

    async def acquire(self, request: Request, key: bytes) -> Execution | Answer | None:
        """Claim `key`, and return as `begin` does.  A caller that reads the key before the body calls this directly."""
        user = await awaited(self.who(request))  # `who` may be a plain or an async function
        if not user and self.who is not anyone:  # otherwise anonymous callers would get each other's responses
            return self.problem(problems.NO_OWNER)

        # The fingerprint is a hash that tells a retry from another request with the same key.
        content = await awaited(self.policy.fingerprint(request))  # by default, the body
        fingerprint = field.fingerprint_of(request, content)
        holder = b"%016x" % self._random.getrandbits(64)
        claim = Claim(holder, fingerprint, self.policy.lease_ms, field.host_digest_of(request))

        # An Execution times its lease from the moment it is made.  So it is made before the store is asked, and never
        # counts on a lease that has ended in the store.
        record_name = field.name_of(user, key)
        execution = Execution(self, record_name, key, claim, request.target)
        try:
            outcome = await self._send_claim(execution, claim)  # atomic: of simultaneous claims, only one gets the key
        except StoreUnavailable as error:
            return self._decide_without_store(execution, error)

        if outcome.verdict != Verdict.TO_EXECUTE:
            response = self.response_to_duplicate(outcome)
            if REPLAYED in response.headers:  # this header marks a stored response
                log_replay(request, response)
            return response
        if execution.lost:  # the store's reply took so long that the lease has run out
            await execution.fail()
            return self.problem(problems.UNAVAILABLE, retry_after_s=1)

        execution.acquired(outcome)  # starts to renew the lease
        self._note_running(execution)
        return execution

    def _decide_without_store(self, execution: Execution, error: StoreUnavailable) -> Answer | None:
        """Return None, which lets the request run unguarded, if the policy fails open.  Otherwise return a 503."""
        if self.policy.fail_open:
            self.counts["unguarded"] += 1
            return None
        if error.sent:  # the store may have granted the claim without our knowing, which would block the retry
            execution.release_later()
        return self.problem(problems.UNAVAILABLE, retry_after_s=1)

    # Requests that are not executed

    def response_to_duplicate(self, outcome: Outcome) -> Answer:
        """Return the response for a request that does not hold its key."""
        if outcome.verdict == Verdict.ANSWERED:  # the request was executed, and its response is stored
            return self.replay(stored=outcome.answer)
        if outcome.verdict == Verdict.MISMATCH:  # the key belongs to another request
            return self.problem(problems.MISMATCH)
        if outcome.verdict == Verdict.ABANDONED:  # the holder's lease ran out, and it may have done part of the work
            return self.problem(problems.ABANDONED)

        # Another worker is executing the request, so the client is told to ask again: when the lease ends (`wait_ms`),
        # or after `poll_ms` if that is sooner.
        wait_ms = min(max(outcome.wait_ms, 1), self.policy.poll_ms)
        return self.problem(problems.IN_PROGRESS, retry_after_s=math.ceil(wait_ms / 1000))

    def replay(self, stored: bytes) -> Answer:
        """Return the stored response, or an error response that says why it cannot be repeated."""
        if not stored:  # the store has dropped the response to save memory
            return self.problem(problems.EVICTED)
        try:
            response = Answer.decode(stored)
        except ValueError:
            return self.problem(problems.UNREADABLE)
        if response.body is None:  # only the status was stored, as for a response that was too long
            kind = problems.FAILED if response.status >= 500 else problems.NOT_KEPT
            return self.problem(kind, detail=kind.detail.format(status=response.status))
        self.counts["replayed"] += 1
        # This adds REPLAYED, and sets the status if the policy names one.
        return response.replayed(self.policy.replay_status)

    def too_large(self) -> Answer:
        """Return the response to a request that has a key and more than `request_bytes`."""
        size = self.policy.request_bytes
        return self.problem(problems.TOO_LARGE, detail=problems.TOO_LARGE.detail.format(size=size))

    def problem(self, kind: Problem, retry_after_s: int = 0, detail: str = "") -> Answer:
        """Count an error, and return its response, in the format of RFC 9457 (problem details)."""
        self.counts[kind.title] += 1
        return problems.problem(kind, self.policy.documentation, retry_after_s, detail)
