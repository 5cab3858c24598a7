"""Idempotency keys: a request is executed once, and each retry with the same key gets the stored response.

The first request *claims* its key in a store that all workers share.  The store refuses each later claim of that key, and
says why.  The handler only decides, and its caller acts:

    handler.begin(request) ──┬─ Execution    the key is yours: execute, and pass the response to its `complete`
                             ├─ Answer       send this HTTP response, and do not execute
                             └─ None         execute without protection

`complete` stores the response *before* the client sees it, so all duplicates get the response that the first client got.

Next: record.py has the store's side, execution.py holds the key and stores the response, and asgi.py is the middleware.
"""

import math
from collections import Counter
from random import Random

from ..callbacks import awaited
from . import field, problems
from .answer import Answer, log_if_replayed
from .execution import Execution
from .field import KeyMalformed, KeyMissing, Request, Who, anyone
from .policy import Policy
from .record import Outcome, Verdict
from .store import Store, StoreUnavailable
from .store_client import StoreClient


class Handler:
    """The idempotency handler of one application.

    store    keeps a record for each key
    who      returns the user who sent a request.  Each user has separate keys, so that nobody gets another's response.
             It must return the same for a retry.  The function `anyone` lets all callers share their keys
    policy   the settings, such as the guarded methods
    random   gives each claim a unique name; a simulation passes a seeded one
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
        self.counts: Counter[str] = Counter()  # statistics: how many requests were executed, replayed, and so on
        self.store_client = StoreClient(store, self.policy, random, self.counts, self.response_to_duplicate)

    # Read the key

    async def begin(self, request: Request) -> Execution | Answer | None:
        """Return an Execution if the request gets its key, an Answer to send instead, or None if it runs unguarded."""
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
            return self._error(problems.MISSING)
        except KeyMalformed as error:
            return self._error(problems.MALFORMED, why=error)

    def too_large(self) -> Answer:
        """Return the response to a request that has a key and more than `request_bytes`."""
        return self._error(problems.TOO_LARGE, size=self.policy.request_bytes)

    # Claim the key

    async def acquire(self, request: Request, key: bytes) -> Execution | Answer | None:
        """Do the rest of `begin`.  A caller that has checked the key and the body's size itself may start here."""
        user = await awaited(self.who(request))  # `who` may be a plain or an async function
        if not user and self.who is not anyone:  # otherwise anonymous callers would get each other's responses
            return self._error(problems.NO_OWNER)

        # The fingerprint is a hash that tells a retry from another request with the same key.
        content = await awaited(self.policy.fingerprint(request))  # by default, the body
        fingerprint = field.fingerprint_of(request, content)

        try:
            return await self._claim(request, user, key, fingerprint)
        except StoreUnavailable:
            return self._decide_without_store()

    async def _claim(self, request: Request, user: bytes, key: bytes, fingerprint: bytes) -> Execution | Answer:
        """Ask the store for the key.  Of simultaneous requests, only one gets it.  Raises StoreUnavailable."""
        reply = await self.store_client.claim(request, user, key, fingerprint)
        if isinstance(reply, Execution):  # the claim is granted
            return reply
        if reply.verdict == Verdict.LOST:  # it was granted, but had expired when the reply arrived
            return self._error(problems.UNAVAILABLE, retry_after_s=1)
        response = self.response_to_duplicate(reply)
        log_if_replayed(request, response)
        return response

    def _decide_without_store(self) -> Answer | None:
        """Return None, which lets the request run unguarded, if the policy fails open.  Otherwise return a 503."""
        if self.policy.fail_open:
            self.counts["unguarded"] += 1
            return None
        return self._error(problems.UNAVAILABLE, retry_after_s=1)

    # Respond without executing

    def response_to_duplicate(self, reply: Outcome) -> Answer:
        """Return the response to a request whose key another request has claimed.  The store's `reply` says how that went."""
        if reply.verdict == Verdict.ANSWERED:  # it was executed, and its response is stored
            return self.replay(stored=reply.answer)
        if reply.verdict == Verdict.MISMATCH:  # it has another fingerprint or host, so this is no retry
            return self._error(problems.MISMATCH)
        if reply.verdict == Verdict.ABANDONED:  # its worker has gone silent, and may have done part of the work
            return self._error(problems.ABANDONED)

        # It is still running.  The client should ask again when that claim expires, or after `poll_ms` if that is sooner.
        expires_in_ms = max(reply.wait_ms, 1)
        retry_after_ms = min(expires_in_ms, self.policy.poll_ms)
        return self._error(problems.IN_PROGRESS, retry_after_s=math.ceil(retry_after_ms / 1000))

    def replay(self, stored: bytes) -> Answer:
        """Return the stored response, or an error response that says why it cannot be repeated."""
        if not stored:  # the store has dropped the response to save memory
            return self._error(problems.EVICTED)
        try:
            response = Answer.decode(stored)
        except ValueError:
            return self._error(problems.UNREADABLE)
        if response.body is None:  # only the status was stored, as for a response that was too long
            problem = problems.FAILED if response.status >= 500 else problems.NOT_KEPT
            return self._error(problem, status=response.status)
        self.counts["replayed"] += 1
        # This adds the header Idempotent-Replayed, and sets the status if the policy names one.
        return response.replayed(self.policy.replay_status)

    def _error(self, problem: problems.Problem, retry_after_s: int = 0, **values: object) -> Answer:
        """Count an error, and return its HTTP response.  The `values` fill the blanks in its text."""
        self.counts[problem.title] += 1
        detail = problem.detail.format_map(values)
        return problems.problem(problem, self.policy.documentation, retry_after_s, detail)

    # Keys that were stored under another name

    async def peek(self, request: Request) -> Answer | None:
        """Return the response to a request whose key is taken, or None if the key is free.  Nothing is claimed.

        An application that has changed how it names its users can so find the keys that it has stored before.
        """
        key_or_error = self.key(request)
        if isinstance(key_or_error, Answer):
            return key_or_error
        user = await awaited(self.who(request))
        content = await awaited(self.policy.fingerprint(request))
        fingerprint = field.fingerprint_of(request, content)

        try:
            reply = await self.store_client.peek(request, user, key_or_error, fingerprint)
        except StoreUnavailable:
            return self._decide_without_store()
        if reply.verdict == Verdict.TO_EXECUTE:
            return None
        response = self.response_to_duplicate(reply)
        log_if_replayed(request, response)
        return response

    # Shutdown

    async def finish(self, seconds: float) -> None:
        """Wait up to `seconds` until the store knows the outcome of every execution.  Call this before the process ends."""
        await self.store_client.finish(seconds)
