"""What a store of idempotency keys does: five operations of record.py, each of them atomic."""

from typing import Protocol

from ..stores.outage import Cause
from .record import Claim, Outcome


class StoreUnavailable(Exception):
    """The store gave no reply, and may have done the operation or not."""

    sent = True
    """False if the operation surely has not reached the store."""
    cause: Cause = "store"


def unavailable_error(text: str, sent: bool, cause: Cause) -> StoreUnavailable:
    """Return an error to raise at once.  In a variable, it would form a cycle with its traceback, and hold the request."""
    error = StoreUnavailable(text)
    error.sent = sent
    error.cause = cause
    return error


class Store(Protocol):
    """Keeps each record for a time after its last change.  Every operation may raise StoreUnavailable."""

    async def begin(self, name: str, claim: Claim, takeover: bool) -> Outcome: ...
    async def peek(self, name: str, claim: Claim) -> Outcome: ...
    async def renew(self, name: str, claim: Claim) -> Outcome: ...
    async def complete(self, name: str, claim: Claim, answer: bytes) -> Outcome: ...
    async def release(self, name: str, claim: Claim) -> Outcome: ...
