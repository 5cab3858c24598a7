"""The responses of the handler: how they are stored and replayed.

    stored     [status, [[name, value], ...], body] in msgpack, header lines in order, without those that belong to one
               connection; [status, nil, nil] if the response was too long to keep, an event stream, or a server error
               that the policy does not replay
    replayed   the same, with `Idempotent-Replayed: true`

Source: RFC 9110 §7.6.1 (fields of one connection).  Idempotent-Replayed is Stripe's.  Next: problems.py has the errors.
"""

import logging
from collections.abc import Sequence
from typing import NamedTuple

import msgpack

from ..matching.paths import path_of
from .field import Request

logger = logging.getLogger("ratelimit.idempotency")

OF_ONE_CONNECTION = frozenset(
    (b"connection", b"keep-alive", b"proxy-authenticate", b"proxy-connection", b"te", b"trailer", b"transfer-encoding",
     b"upgrade")
)  # fmt: skip
REPLAYED = (b"idempotent-replayed", b"true")


class Answer(NamedTuple):
    """A response.  `body` is None if it was sent but not stored."""

    status: int
    headers: Sequence[tuple[bytes, bytes]]
    body: bytes | None

    def encode(self) -> bytes:
        """Return the response as it is stored."""
        if self.body is None:
            return bytes(msgpack.packb([self.status, None, None]))
        headers = [line for line in self.headers if line[0] not in OF_ONE_CONNECTION]
        return bytes(msgpack.packb([self.status, headers, self.body]))

    @classmethod
    def decode(cls, data: bytes) -> Answer:
        """Return the response in bytes that came from `encode`.  Raises ValueError for any other bytes."""
        try:
            status, headers, body = msgpack.unpackb(data)
            return cls(status, [(name, value) for name, value in headers or ()], body)
        except TypeError as error:
            raise ValueError(f"not a stored answer: {error}") from error

    def replayed(self, replay_status: int | None) -> Answer:
        """Return the response for a duplicate.  A success gets `replay_status`: the textbook has 201 first, then 200."""
        status = self.status
        if replay_status is not None and 200 <= status < 300:
            status = replay_status
        return Answer(status, [*self.headers, REPLAYED], self.body)


def log_if_replayed(request: Request, response: Answer) -> None:
    """Log an event if `response` is a replay.  The key and the query are left out, because they may be secret."""
    if REPLAYED not in response.headers:
        return
    path = path_of(request.target.decode("latin-1"))
    text = "%s %.200s repeats an idempotency key, so it gets the stored response %d and is not executed"
    logger.info(text, request.method, path, response.status, extra={"event": "replayed"})
