"""The handler's own error responses, as application/problem+json.

Source: RFC 9457 (problem details); draft-ietf-httpapi-idempotency-key-header-07 §2.7 for 400, 409 and 422.
"""

import json
from http import HTTPStatus
from typing import NamedTuple

from .answer import Answer


class Problem(NamedTuple):
    """What the handler answers without asking the application."""

    status: int
    title: str
    detail: str


MISSING = Problem(
    400, "Idempotency-Key is missing", "This operation is executed once for each Idempotency-Key; send one."
)
MALFORMED = Problem(400, "Idempotency-Key is malformed", "{why}.")
NO_OWNER = Problem(
    400, "Idempotency-Key has no owner", "A key belongs to a user, and this request does not say whose it is; sign in."
)
TOO_LARGE = Problem(413, "The request is too large", "With an Idempotency-Key a request may have {size} bytes.")
IN_PROGRESS = Problem(
    409,
    "A request with this Idempotency-Key is in progress",
    "Its answer is not known yet; ask again, with the same key.",
)
ABANDONED = Problem(
    409,
    "The outcome of this Idempotency-Key is not known",
    "Its worker has not come back, so the request may or may not have been executed; find out before using another key.",
)
FAILED = Problem(
    409,
    ABANDONED.title,
    "The request ended with {status}, so it may or may not have been executed; find out before using another key.",
)
NOT_KEPT = Problem(
    409,
    "The answer for this Idempotency-Key was not kept",
    "The request was executed, and answered with {status}; that answer was too long to be repeated.",
)
EVICTED = Problem(
    409,
    NOT_KEPT.title,
    "The request has been answered before; that answer was dropped to make room for newer ones.",
)
UNREADABLE = Problem(
    409,
    "The answer for this Idempotency-Key cannot be read",
    "The request was executed; another program kept its answer.",
)
MISMATCH = Problem(
    422,
    "Idempotency-Key is already used",
    "The key was sent before, with another host, method, target or body; a new request needs a new key.",
)
UNAVAILABLE = Problem(
    503, "Idempotency keys cannot be checked", "The request was not executed; ask again, with the same key."
)
RAISED = Problem(500, "The application failed", "It was executed and ended with an error of its own.")


def problem(kind: Problem, documentation: str = "about:blank", retry_after_s: int = 0, detail: str = "") -> Answer:
    """Return the problem `kind` as a response.

    documentation   a URL where the operator explains the keys; it becomes the problem's type and a Link
    retry_after_s   0 omits Retry-After, for cases in which a retry would not help
    """
    title = kind.title
    detail = detail or kind.detail
    if documentation == "about:blank":  # RFC 9457 §4.2.1: then the title is the status's own
        detail = f"{title}. {detail}"
        title = HTTPStatus(kind.status).phrase
    members = {"type": documentation, "title": title, "status": kind.status, "detail": detail}
    body = json.dumps(members).encode()
    headers = [
        (b"content-type", b"application/problem+json"),
        (b"content-length", b"%d" % len(body)),
        (b"cache-control", b"no-store"),
    ]
    if documentation != "about:blank":
        headers.append((b"link", b'<%b>; rel="describedby"' % documentation.encode()))
    if retry_after_s:
        headers.append((b"retry-after", b"%d" % retry_after_s))
    return Answer(kind.status, headers, body)
