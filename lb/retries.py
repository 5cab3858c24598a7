"""Which requests may be tried again, and how often.  `Forward.attempt_failed` in l7/forward.py applies these rules.

    how far the request got                     it may be repeated
    no connection was made                      always: no backend has seen it
    it was sent, and no response has begun      if its method is idempotent and its body was kept
    the same, and the backend is silent         likewise, but not a PUT or a DELETE
    a part of the response has gone out         never

A silent backend may still execute the request.  If a retry had succeeded meanwhile, that late write could undo the client's
next one.  So the client gets an error, which tells it that the outcome is unknown.

Retries multiply the load just when the backends are overloaded.  A budget prevents that: each request earns its pool a
fraction of a retry, and a request is repeated only if a whole one has been saved.  A failed connect loads no backend, and is
free.

One client's failing requests could take each retry as soon as it is earned.  So the client that was denied last has to leave
one retry for the others.

Source: RFC 9110 §9.2.2 (idempotent methods).
"""

from .config.pools import Retry

IDEMPOTENT = frozenset((b"GET", b"HEAD", b"OPTIONS", b"TRACE", b"PUT", b"DELETE"))
IDEMPOTENT_WRITES = frozenset((b"PUT", b"DELETE"))
KEPT_BYTES_MAX = 64 * 1024
"""This much of a request's body is kept for another attempt.  A longer request is not repeated."""


def is_repeatable(method: bytes, body_bytes: int) -> bool:
    """Return whether a request may be sent again although a backend may have executed it."""
    return method in IDEMPOTENT and body_bytes <= KEPT_BYTES_MAX


class RetryBudget:
    """A token bucket that is filled by requests instead of by time.  A token is one retry.

    The bucket holds `settings.reserve` tokens and starts full.  Each request adds `settings.budget` of a token.
    """

    def __init__(self) -> None:
        self.spent = 0  # the retries that were allowed
        self.denied = 0
        self._missing = 0.0  # the tokens that the bucket lacks to be full
        self._requests = 0  # the requests that have been credited
        self._last_denied: bytes | None = None  # the address of a client

    def spend(self, settings: Retry, requests: int, client: bytes | None = None) -> bool:
        """Take one retry if the budget has one for `client`.  `requests` counts all requests of the pool so far."""
        # Refill the bucket for the requests since the last call.
        earned = (requests - self._requests) * settings.budget
        self._missing = max(0.0, self._missing - earned)
        self._requests = requests

        needed = 1
        if client is not None and client == self._last_denied:
            needed = min(2, settings.reserve)  # one more must be left for the others, if the bucket can hold two
        if self._missing + needed > settings.reserve:
            self._last_denied = client
            self.denied += 1
            return False

        self._missing += 1
        self.spent += 1
        return True
