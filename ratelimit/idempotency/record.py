"""The state machine of one idempotency key.  Its functions are pure, and take the time as an argument.

                      begin               complete
     no record ──────────────▶ ACQUIRED ───────────▶ CONSUMED ── ttl ──▶ no record
                              ▲  │   ▲ │ renew
                        begin │  │   └─┘
                              │  ▼ release
                             RELEASED

If the lease of an ACQUIRED key runs out, the state stays, and `begin` decides what that means.

What `begin` answers for a key that has a record:

    the key was used for another request         MISMATCH
    it is consumed                               CONSUMED, with the response once more
    the lease runs                               IN_PROGRESS
    the lease has run out                        ABANDONED: the outcome is unknown, so a request is executed at most once
    the same with `takeover`, or it is released  ACQUIRED, by a *successor*

A *lease* bounds how long a dead worker blocks its key.  It cannot tell a dead worker from a slow one, so `takeover` is off by
default.  With it, a successor may begin while its predecessor still runs.  Three things limit the harm:

    the lease is renewed      while the worker lives and reaches the store, nobody else begins
    the holder is checked     a worker that has a successor can no longer store its response: `complete` tells it what
                              became of the key instead
    the fence is handed on    a fencing token, which grows with each holder; a database that remembers the highest it
                              has seen can refuse the writes of a predecessor.  It is one more than the last, and at
                              least the store's clock, so that it grows even across a store that lost its memory.

Another request is one with another *fingerprint* (its method, target and body), or for another host.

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
    """What the store says.  The numbers are those that record.lua replies."""

    ACQUIRED = 1  # execute; the claim is yours
    IN_PROGRESS = 2  # another holds it, for `wait_ms` more unless it renews
    ABANDONED = 3  # its holder's lease ran out and nobody may take over
    CONSUMED = 4  # `answer` is the stored response, or empty if that was evicted
    MISMATCH = 5  # the key belongs to another request
    KEPT = 6  # renewed, completed, or released, as was asked
    LOST = 7  # not the holder any more


class Outcome(NamedTuple):
    """The store's reply: a verdict and what belongs to it."""

    verdict: Verdict
    fence: int = 0
    attempt: int = 0  # 1 for the first that executes; higher: a predecessor failed, or may have got half way
    wait_ms: int = 0
    answer: bytes = b""


class Record(NamedTuple):
    """All that is stored for a key."""

    state: State
    holder: bytes  # `worker@digest`: the worker that acquired it last, and a digest of the request's Host field
    fence: int
    attempt: int
    fingerprint: bytes  # of the request: method, target, body
    lease_ms: int
    until_ms: int  # end of the lease
    answer: bytes = b""


class Claim(NamedTuple):
    """A worker's claim to a key.  It passes one to `begin`, and then fills in the fence and the attempt of the outcome."""

    holder: bytes
    fingerprint: bytes
    lease_ms: int
    fence: int = 0
    attempt: int = 0


KEPT = Outcome(Verdict.KEPT)
LOST = Outcome(Verdict.LOST)
MISMATCH = Outcome(Verdict.MISMATCH)
ABANDONED = Outcome(Verdict.ABANDONED)


def begin(record: Record | None, claim: Claim, takeover: bool, now_ms: int) -> tuple[Record | None, Outcome]:
    """Acquire the key for `claim`, or say why not.  Return the record to store, and the outcome."""
    if record is None:
        return _acquired(claim, last_fence=0, last_attempt=0, now_ms=now_ms)
    if _is_other_request(record, claim):
        # The response is passed along, so that base_handler.py can tell whether the client is following a redirect.
        return record, Outcome(Verdict.MISMATCH, answer=record.answer)
    if record.state == State.CONSUMED:
        return record, Outcome(Verdict.CONSUMED, answer=record.answer)
    if record.state == State.ACQUIRED:
        if record.until_ms > now_ms + record.lease_ms:  # the clock went back: cap the lease at its length
            record = record._replace(until_ms=now_ms + record.lease_ms)
        if record.until_ms > now_ms:  # the holder's lease still runs
            return record, Outcome(Verdict.IN_PROGRESS, wait_ms=record.until_ms - now_ms)
        if not takeover:
            return record, ABANDONED

    # The key was released, or its holder's lease has run out.
    return _acquired(claim, record.fence, record.attempt, now_ms)


def _acquired(claim: Claim, last_fence: int, last_attempt: int, now_ms: int) -> tuple[Record, Outcome]:
    """Return the record of a new holder, with a new lease and a higher fence, and the outcome that tells it so."""
    fence = max(last_fence + 1, now_ms)  # the clock makes it grow even if the store has lost the last fence
    attempt = last_attempt + 1
    until_ms = now_ms + claim.lease_ms
    record = Record(State.ACQUIRED, claim.holder, fence, attempt, claim.fingerprint, claim.lease_ms, until_ms)
    return record, Outcome(Verdict.ACQUIRED, fence, attempt)


def renew(record: Record | None, claim: Claim, now_ms: int) -> tuple[Record | None, Outcome]:
    """Restart the lease.  This also works after it has run out, if no other worker has taken over."""
    if not _holds(record, claim):
        return record, LOST
    assert record is not None
    return record._replace(until_ms=now_ms + record.lease_ms), KEPT


def complete(record: Record | None, claim: Claim, answer: bytes, now_ms: int) -> tuple[Record | None, Outcome]:
    """Store the response, or learn what became of the key.

    KEPT         it is stored.  That also happens if the store has forgotten the key, since nobody else holds it then
    MISMATCH     the key now belongs to another request
    CONSUMED     a successor was faster, and this is its response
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
            answer,
        )
        return consumed, KEPT

    # The worker does not hold the key any more.
    if _is_other_request(record, claim):
        return record, MISMATCH
    if record.state == State.CONSUMED:
        if record.holder == claim.holder:  # a repeated call, since the reply to the first was lost
            return record, KEPT
        return record, Outcome(Verdict.CONSUMED, answer=record.answer)
    if record.state == State.ACQUIRED:
        return record, Outcome(Verdict.IN_PROGRESS, wait_ms=max(0, record.until_ms - now_ms))
    return record, LOST


def release(record: Record | None, claim: Claim) -> tuple[Record | None, Outcome]:
    """Release the key without a response, so that the next request is executed.  The fence stays."""
    if not _holds(record, claim):
        return record, LOST
    assert record is not None
    return record._replace(state=State.RELEASED), KEPT


def _is_other_request(record: Record, claim: Claim) -> bool:
    """Return whether the key was first used with another method, target, body or host.

    The host counts only while the key is held or consumed.  A released key has executed nothing, so the client may take
    the same request to another host, as after a redirect.
    """
    if record.fingerprint != claim.fingerprint:
        return True
    if record.state == State.RELEASED:
        return False
    first_host = _host_of(record.holder)
    return first_host not in (b"", _host_of(claim.holder))  # a record without a host is for any


def _host_of(holder: bytes) -> bytes:
    """Return the digest of the host that a holder's request was for.  A holder's name has the form `worker@digest`.

    To add the host to the fingerprint would make the stored records of earlier releases match no retry.
    """
    _, _, host = holder.partition(b"@")
    return host


def _holds(record: Record | None, claim: Claim) -> bool:
    """Return whether the worker of `claim` still holds the key, even if its lease has run out."""
    return record is not None and record.state == State.ACQUIRED and record.holder == claim.holder
