"""Idempotency keys: a request is executed once, and each retry with the same key gets the stored response.

The first request *claims* its key in a store that all workers share.  It then *holds* the key for a limited time, its
*lease*, so that a worker that dies does not block the key forever.  The handler knows no protocol.  It only decides:

    handler.begin(request) ──┬─ None         not guarded: pass it on
                             ├─ Answer       send this HTTP response, and do not execute
                             └─ Execution    execute, then one of:
                                   .complete(answer) ─▶ what to tell the client, now that it is stored
                                   .fail()           ─▶ nothing was done, so the next one may execute

The response is stored *before* the client sees its first byte, so all duplicates get the response that the first client
got.  While the application runs, a timer renews the lease; a short request ends before it fires.  If the store fails
when the response is to be stored, backlog.py retries later, and the lease is still renewed.

The holder also measures its lease on its own clock, from just before it asked for it.  So a worker that was paused,
asleep or partitioned knows that another may have taken over: `Execution.lost`.  Before a step that cannot be undone,
the application should check this, best with `await execution.still_holds()`.  It should also pass `execution.fence`, a
fencing token, to a database that remembers the highest fence it has seen and refuses lower ones.

Next: asgi.py puts this around an application.
"""

import asyncio
import logging
from collections import Counter
from functools import partial
from random import Random, SystemRandom
from weakref import WeakSet

from ..callbacks import awaited
from ..clock import uptime_s
from ..matching.paths import if_ambiguous, path_of, readings
from ..stores.outage import Outage
from . import answer as answers
from . import field, redirects
from .answer import Answer, Problem, problem
from .backlog import Backlog
from .field import KeyMalformed, KeyMissing, Request, Who
from .policy import Policy
from .record import Claim, Outcome, Verdict
from .store import Store, StoreUnavailable

logger = logging.getLogger("ratelimit.idempotency")

RENEWALS_PER_LEASE = 3
DRIFT_MAX = 0.05
"""A holder ends its lease early by this share, so its clock may run that much slower than the store's."""
POLL_S = 0.01
"""How often `Handler.finish` checks whether all outcomes are stored."""


def _loop_time_ms() -> int:
    return int(asyncio.get_running_loop().time() * 1000)


def _log_replay(request: Request, response: Answer) -> None:
    """Log a replay as an event.  The key and the query are left out, because they may be secret."""
    path = path_of(request.target.decode("latin-1"))
    text = "%s %.200s repeats an idempotency key, so it gets the stored response %d and is not executed"
    logger.info(text, request.method, path, response.status, extra={"event": "replayed"})


class Handler:
    """The idempotency handler of one application.

    store    keeps a record for each key, and replies to each call with an Outcome, whose `verdict` says what happened
    who      returns the owner of a key.  There is no default, since a wrong guess does harm.  If it is too wide, users
             read each other's responses.  If it is too narrow, a retry counts as another user's request.  A request
             for which it returns nothing gets a 400, unless `who` is `anyone`
    policy   the settings, such as the guarded methods and the length of a lease
    random   generates the holders' names; forked workers must not share its state, and SystemRandom has none
    counts   how often each outcome occurred
    outage   logs when the store stops answering, and when it is back.  For that, the handler counts in it the store's
             replies (`answers`), and the requests that were decided without the store (`decided`)
    backlog  retries the calls that the store has not answered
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
        consequence = "requests run unprotected" if self.policy.fail_open else "requests with a key are answered 503"
        self.outage = Outage(logger, consequence, _loop_time_ms)
        self.counts: Counter[str] = Counter()
        self.backlog = Backlog()
        self._unrecorded: WeakSet[Execution] = WeakSet()  # `finish` waits for these; the store lacks their outcome
        self._random = random or SystemRandom()

    def guards(self, method: str) -> bool:
        """Return whether requests of this method are guarded.  If not, there is no need to call `begin`."""
        return method in self.policy.methods

    def key(self, request: Request) -> bytes | Answer | None:
        """Return the request's key, an error response, or None if it may pass without a key.  The body is not needed."""
        try:
            return field.key_of(request.headers)
        except KeyMissing:
            return self.problem(answers.MISSING) if self._requires_key(request) else None
        except KeyMalformed as error:
            return self.problem(answers.MALFORMED, detail=answers.MALFORMED.detail.format(why=error))

    def _requires_key(self, request: Request) -> bool:
        """Return whether the policy requires a key for the request's path.

        Servers disagree about which page a target such as `/a/%2e%2e/b` means, and a page has several spellings.  A key is
        required if any of them requires one.
        """
        target = request.target.decode("latin-1")
        pages = readings(path_of(target), request.root, if_ambiguous(target))
        return any(self.policy.requires(path) for spellings in pages for path in spellings)

    def too_large(self) -> Answer:
        """Return the response to a request that has a key and more than `request_bytes`."""
        size = self.policy.request_bytes
        return self.problem(answers.TOO_LARGE, detail=answers.TOO_LARGE.detail.format(size=size))

    async def begin(self, request: Request) -> "Execution | Answer | None":
        """Return an Execution if the request is to run, an Answer to send instead, or None if it is not guarded."""
        if not self.guards(request.method):
            return None
        key = self.key(request)
        if not isinstance(key, bytes):
            return key
        if len(request.body) > self.policy.request_bytes:
            return self.too_large()
        return await self.acquire(request, key)

    async def acquire(self, request: Request, key: bytes) -> "Execution | Answer | None":
        """Try to acquire `key`.  This is the second half of `begin`, for a caller that read the key before the body."""
        owner = await awaited(self.who(request))  # `who` may be a plain or an async function
        if not owner and self.who is not field.anyone:  # otherwise anonymous callers would get each other's responses
            return self.problem(answers.NO_OWNER)

        # The fingerprint is a hash of method, target and content.  It tells a retry from another request with that key.
        content = await awaited(self.policy.fingerprint(request))
        fingerprint = field.fingerprint_of(request, content)
        claim = Claim(
            holder=b"%016x@%b" % (self._random.getrandbits(64), field.host_digest_of(request)),
            fingerprint=fingerprint,
            lease_ms=self.policy.lease_ms,
        )

        # The Execution is made before the key is held, because its lease is measured from before we ask.  Also, the store
        # may grant a claim whose reply never arrives, and the Execution must then release it.
        execution = Execution(self, field.name_of(owner, key), key, claim, request.target)
        self._unrecorded.add(execution)  # a worker that stops waits for the store's reply
        try:
            outcome = await self._ask_store(execution, claim)
        except StoreUnavailable as error:
            if self.policy.fail_open:
                self.counts["unguarded"] += 1
                return None
            if error.sent:  # the store may have granted the claim without our knowing
                execution.release_later()
            return self.problem(answers.UNAVAILABLE, retry_after_s=1)
        except asyncio.CancelledError:
            execution.release_later()
            raise
        finally:
            self._unrecorded.discard(execution)  # that wait is over, whether or not we hold the key

        # Only the holder of a running lease may execute.
        if outcome.verdict == Verdict.ACQUIRED and execution.lost:  # the reply took as long as the lease
            await execution.fail()
            return self.problem(answers.UNAVAILABLE, retry_after_s=1)
        if outcome.verdict != Verdict.ACQUIRED:
            response = self.duplicate(outcome)
            if answers.REPLAYED in response.headers:
                _log_replay(request, response)
            return response
        self.counts["executed" if outcome.attempt == 1 else "executed again"] += 1
        self._unrecorded.add(execution)  # we hold the key, so a worker that stops also waits for `complete` or `fail`
        execution.acquired(outcome)
        return execution

    async def _ask_store(self, execution: "Execution", claim: Claim) -> Outcome:
        """Ask the store for the key, and return the outcome.  Raises StoreUnavailable.

        A client that follows a redirect sends the same key with another target, which would be a mismatch.  So such a
        request gets a further record, whose name has one more "+" (redirects.py).
        """
        replies_before = self.outage.answers
        try:
            for _ in range(redirects.HOPS_MAX + 1):
                outcome = await self.store.begin(execution.name, claim, self.policy.takeover)
                follows_redirect = outcome.verdict == Verdict.MISMATCH and redirects.is_redirect(outcome.answer)
                if not follows_redirect:
                    break
                execution.name += "+"
        except StoreUnavailable as error:
            self._log_store_failure(error, replies_before)
            raise

        self.outage.answers += 1
        if self.outage.lasts:  # the store was down
            self.outage.answered()  # this logs that it is back, if it has not failed for a while
        return outcome

    def _log_store_failure(self, error: StoreUnavailable, replies_before: int) -> None:
        """Log a failed call, and count its request as one that was decided without the store.

        `replies_before` is how many calls the store had answered when this one began.  If it has answered others since
        then, a timeout is logged as an overload, and not as an outage.
        """
        self.outage.blames_store(error, replies_before)  # this logs one or the other
        self.outage.decided += 1  # the line that ends the outage reports this number

    async def finish(self, seconds: float) -> None:
        """Wait up to `seconds` until the store knows the outcome of every execution.  Call this before the process ends."""
        now = asyncio.get_running_loop().time
        deadline = now() + seconds
        while missing := len(self._unrecorded) + len(self.backlog):
            if now() >= deadline:
                text = "The stop gives up on the store, which lacks the outcome of %d idempotency keys"
                logger.warning(text, missing)
                return
            await asyncio.sleep(POLL_S)

    def duplicate(self, outcome: Outcome) -> Answer:
        """Return the response for a request that does not hold its key."""
        if outcome.verdict == Verdict.CONSUMED:  # the request was executed, and its response is stored
            return self.replay(outcome.answer)
        if outcome.verdict == Verdict.MISMATCH:  # the key belongs to another request
            return self.problem(answers.MISMATCH)
        if outcome.verdict == Verdict.ABANDONED:  # the holder's lease ran out, and the policy allows no takeover
            return self.problem(answers.ABANDONED)

        # Another worker is executing the request, so the client is told when to ask again.
        wait_ms = min(max(outcome.wait_ms, 1), self.policy.poll_ms)
        return self.problem(answers.IN_PROGRESS, retry_after_s=-(-wait_ms // 1000))  # rounded up

    def replay(self, stored: bytes) -> Answer:
        """Return the stored response, or a problem that says why it cannot be repeated."""
        if not stored:
            return self.problem(answers.EVICTED)
        try:
            response = Answer.decode(stored)
        except ValueError:
            return self.problem(answers.UNREADABLE)
        if response.body is None:
            kind = answers.FAILED if response.status >= 500 else answers.NOT_KEPT
            return self.problem(kind, detail=kind.detail.format(status=response.status))
        self.counts["replayed"] += 1
        return response.replayed(self.policy.replay_status)

    def problem(self, kind: Problem, retry_after_s: int = 0, detail: str = "") -> Answer:
        """Count an error, and return its response.  The module `answers` has a Problem for each kind of error."""
        self.counts[kind.title] += 1
        return problem(kind, self.policy.documentation, retry_after_s, detail)


class Execution:
    """One request's claim to a key.  Once the key is held, the application finds it in the scope, under asgi.SCOPE_KEY.

    name     of the key's record in the store
    key      as the client sent it
    fence    larger than the fence of every earlier holder of the key
    attempt  starts at 1; if it is higher, a predecessor failed, or died and may have done part of the work
    """

    def __init__(self, handler: Handler, name: str, key: bytes, claim: Claim, target: bytes = b"") -> None:
        self.name = name
        self.key = key
        self.fence = 0
        self.attempt = 0
        self._handler = handler
        self._claim = claim
        self._target = target
        self._loop = asyncio.get_running_loop()
        self._lease_began_at = uptime_s()
        now = self._loop.time()
        self._held_until = now + handler.policy.hold_ms / 1000  # after this, the lease is not renewed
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
        asked_at = uptime_s()
        try:
            outcome = await self._handler.store.renew(self.name, self._claim)
        except StoreUnavailable:
            return False
        if outcome.verdict == Verdict.KEPT:  # the key is still ours
            self._lease_began_at = asked_at
            return not self.lost  # if the process was paused, the reply may be old by now
        self._taken_over = True
        return False

    async def complete(self, answer: Answer) -> Answer:
        """Store `answer` and return what to send: `answer`, or a duplicate's response if another worker has taken over.

        A response whose status is in `policy.release` is not stored, but releases the key.  If the store does not
        respond, `answer` is still returned, since an error would only make the client retry.
        """
        # A redirect to the same target, as from http to https, would be replayed forever if it were stored.
        if answer.status in self._handler.policy.released or redirects.keeps_target(answer, self._target):
            await self.fail()
            return answer
        encoded = answer.encode()
        policy = self._handler.policy
        if not policy.replays(answer.status) or len(encoded) > policy.answer_bytes:  # a retry learns only the status
            encoded = answer._replace(body=None).encode()
        try:
            outcome = await self._store_response(encoded)
        except StoreUnavailable:
            self._handler.backlog.add(partial(self._store_response, encoded), self._retry_until)
            return answer
        finally:
            self._handler._unrecorded.discard(self)
        return answer if outcome.verdict == Verdict.KEPT else self._handler.duplicate(outcome)

    async def _store_response(self, encoded: bytes) -> Outcome:
        """Store the response, and note if another worker has taken the key over.  Raises StoreUnavailable."""
        outcome = await self._handler.store.complete(self.name, self._claim, encoded)
        self._stop_renewing()
        if outcome.verdict != Verdict.KEPT:
            self._taken_over = True
            self._handler.counts["lost"] += 1
        return outcome

    async def fail(self) -> None:
        """Release the key after an execution that has done nothing, so that the next request with it is executed."""
        self._stop_renewing()
        try:
            await self._release()
        except StoreUnavailable:
            self.release_later()
        finally:
            self._handler._unrecorded.discard(self)

    def release_later(self) -> None:
        """Release the key as soon as the store answers again."""
        self._handler.backlog.add(self._release, self._retry_until)

    async def _release(self) -> Outcome:
        return await self._handler.store.release(self.name, self._claim)

    def abandon(self) -> None:
        """Give up an execution that stopped halfway.  Its outcome is unknown, so the lease runs out, as after a crash."""
        self._stop_renewing()
        self._handler._unrecorded.discard(self)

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
