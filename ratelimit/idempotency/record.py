"""The state machine of one idempotency key.  Its functions are pure, and take the time as an argument.

                      begin               complete
     no record ──────────────▶ ACQUIRED ───────────▶ CONSUMED ── ttl ──▶ no record
                              ▲  │   ▲ │ renew
                        begin │  │   └─┘
                              │  ▼ release
                             RELEASED

    `begin` finds                            its verdict
    no record, or RELEASED                   TO_EXECUTE
    ACQUIRED, and the lease runs             IN_PROGRESS
    ACQUIRED, and the lease has run out      ABANDONED, or with `takeover` TO_EXECUTE
    CONSUMED                                 ANSWERED
    the record of another request            MISMATCH

A worker that wants to execute a request calls `begin`.  If it gets the key, it is the key's *holder* for a limited time, its
*lease*, which it renews while it works.  The lease bounds how long a dead worker blocks the key.

A lease cannot tell a dead worker from a slow one.  So by default nobody else gets a key whose lease has run out, and a
request is executed at most once.  With the setting `takeover`, a *successor* gets it, although the old holder may still
run.  Two things limit the harm:

- The old holder can no longer store its response.
- Each holder gets a higher *fence*, a fencing token.  A database that remembers the highest fence it has seen can refuse
  the writes of the old holder.

Source: draft-ietf-httpapi-idempotency-key-header-07 §2; Gray and Cheriton 1989, "Leases"; fencing as in Chubby (Burrows
2006, §2.4, "sequencers").  Next: record.lua does the same inside Redis, memory_store.py keeps records in a process.
"""

from enum import IntEnum
from typing import NamedTuple


class State(IntEnum):
    """The state of a key.  Redis stores these numbers."""

    ACQUIRED = 1  # a worker is executing the request, or died while it did
    CONSUMED = 2  # executed, and here is the response
    RELEASED = 3  # the execution failed and may be retried; the record stays for its fence


class Verdict(IntEnum):
    """What the store tells a worker.  The numbers are those that record.lua replies."""

    TO_EXECUTE = 1  # you hold the key, so execute the request
    IN_PROGRESS = 2  # another worker holds the key, for `wait_ms` more unless it renews
    ABANDONED = 3  # the holder's lease ran out and nobody may take over, so the outcome is unknown
    ANSWERED = 4  # the request was executed; `answer` is its response, or empty if that was evicted
    MISMATCH = 5  # the key belongs to another request
    KEPT = 6  # your renewal, response or release is stored
    LOST = 7  # you do not hold the key any more


class Outcome(NamedTuple):
    """The store's reply: a verdict and what belongs to it."""

    verdict: Verdict
    fence: int = 0
    attempt: int = 0  # 1 for the first that executes; higher: a predecessor failed, or may have got half way
    wait_ms: int = 0
    answer: bytes = b""


class Claim(NamedTuple):
    """What a worker tells the store about itself and its request, in every call."""

    holder: bytes  # a random name for the worker
    fingerprint: bytes  # a hash of the request's method, target and body
    lease_ms: int
    host: bytes = b""  # a hash of the host name that the request is for, since each name may be another tenant
    fence: int = 0  # the worker copies this and `attempt` from the outcome of `begin`
    attempt: int = 0


class Record(NamedTuple):
    """All that is stored for a key: its state, the claim of its latest holder, and the response."""

    state: State
    holder: bytes
    fence: int
    attempt: int
    fingerprint: bytes
    lease_ms: int
    until_ms: int  # the end of the lease
    host: bytes = b""
    answer: bytes = b""


def begin(record: Record | None, claim: Claim, takeover: bool, now_ms: int) -> tuple[Record | None, Outcome]:
    """Acquire the key for `claim`, or say why not.  Return the record to store, and the outcome."""
    if record is None:
        return _acquired(claim, last_fence=0, last_attempt=0, now_ms=now_ms)
    if _is_other_request(record, claim):
        # A client that follows a redirect sends the same key to another target.  `answer` lets the caller recognise that.
        return record, Outcome(Verdict.MISMATCH, answer=record.answer)
    if record.state == State.CONSUMED:
        return record, Outcome(Verdict.ANSWERED, answer=record.answer)
    if record.state == State.ACQUIRED:
        if record.until_ms > now_ms + record.lease_ms:  # the clock went back: cap the lease at its length
            record = record._replace(until_ms=now_ms + record.lease_ms)
        if record.until_ms > now_ms:  # the holder's lease still runs
            return record, Outcome(Verdict.IN_PROGRESS, wait_ms=record.until_ms - now_ms)
        if not takeover:
            return record, Outcome(Verdict.ABANDONED)

    # The key was released, or it is taken over.
    return _acquired(claim, record.fence, record.attempt, now_ms)


def _acquired(claim: Claim, last_fence: int, last_attempt: int, now_ms: int) -> tuple[Record, Outcome]:
    """Return the record of a new holder, with a new lease and a higher fence, and the outcome that tells it so."""
    fence = max(last_fence + 1, now_ms)  # the clock makes it grow even if the store has lost the last fence
    attempt = last_attempt + 1
    until_ms = now_ms + claim.lease_ms
    record = Record(
        State.ACQUIRED, claim.holder, fence, attempt, claim.fingerprint, claim.lease_ms, until_ms, claim.host
    )
    return record, Outcome(Verdict.TO_EXECUTE, fence, attempt)


def peek(record: Record | None, claim: Claim, now_ms: int) -> tuple[Record | None, Outcome]:
    """Return the outcome that `begin` would have without a takeover, and leave the record as it is."""
    _, outcome = begin(record, claim, takeover=False, now_ms=now_ms)
    return record, outcome


def renew(record: Record | None, claim: Claim, now_ms: int) -> tuple[Record | None, Outcome]:
    """Restart the lease.  This also works after it has run out, if no other worker has taken over."""
    if not _holds(record, claim):
        return record, Outcome(Verdict.LOST)
    assert record is not None
    return record._replace(until_ms=now_ms + record.lease_ms), Outcome(Verdict.KEPT)


def complete(record: Record | None, claim: Claim, answer: bytes, now_ms: int) -> tuple[Record | None, Outcome]:
    """Store the response, or learn what became of the key.

    KEPT         it is stored.  That also happens if the store has forgotten the key, since nobody else holds it then
    MISMATCH     the key now belongs to another request
    ANSWERED     a successor was faster, and this is its response
    IN_PROGRESS  a successor executes
    LOST         a successor has failed and released the key: it may be tried again
    """
    if record is None or _holds(record, claim):
        until_ms = now_ms  # the lease ends now
        consumed = Record(
            State.CONSUMED,
            claim.holder,
            claim.fence,
            claim.attempt,
            claim.fingerprint,
            claim.lease_ms,
            until_ms,
            claim.host,
            answer,
        )
        return consumed, Outcome(Verdict.KEPT)

    # The worker does not hold the key any more.
    if _is_other_request(record, claim):
        return record, Outcome(Verdict.MISMATCH)
    if record.state == State.CONSUMED:
        if record.holder == claim.holder:  # a repeated call, since the reply to the first was lost
            return record, Outcome(Verdict.KEPT)
        return record, Outcome(Verdict.ANSWERED, answer=record.answer)
    if record.state == State.ACQUIRED:
        return record, Outcome(Verdict.IN_PROGRESS, wait_ms=max(0, record.until_ms - now_ms))
    return record, Outcome(Verdict.LOST)


def release(record: Record | None, claim: Claim) -> tuple[Record | None, Outcome]:
    """Release the key without a response, so that the next request is executed.  The fence stays."""
    if not _holds(record, claim):
        return record, Outcome(Verdict.LOST)
    assert record is not None
    return record._replace(state=State.RELEASED), Outcome(Verdict.KEPT)


def _is_other_request(record: Record, claim: Claim) -> bool:
    """Return whether the key was first used with another method, target, body or host.

    The host counts only while the key is held or consumed.  A released key has executed nothing, so the client may take
    the same request to another host, as after a redirect.
    """
    if record.fingerprint != claim.fingerprint:
        return True
    if record.state == State.RELEASED:
        return False
    return record.host not in (b"", claim.host)  # a record without a host is for any


def _holds(record: Record | None, claim: Claim) -> bool:
    """Return whether the worker of `claim` still holds the key, even if its lease has run out."""
    return record is not None and record.state == State.ACQUIRED and record.holder == claim.holder
