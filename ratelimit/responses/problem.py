"""The body of a denial: a problem document that names the exceeded policies, for programs and for people.

    HTTP/1.1 429 Too Many Requests
    Content-Type: application/problem+json

    {"type": "https://iana.org/assignments/http-problem-types#quota-exceeded",
     "title": "Request cannot be satisfied as assigned quota has been exceeded",
     "status": 429, "detail": "Ask again in 12 s.", "violated-policies": ["burst"]}

Sources: RFC 9457 (problem details), RFC 6585 §4 (429; caches must not store it), draft-ietf-httpapi-ratelimit-headers-11
§5 (the types and their member `violated-policies`).
"""

import json
from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from ..decision import Decision
from ..matching.rules import RuleSet
from ..matching.verdicts import Verdict
from .headers import Field, retry_after

CONTENT_TYPE = "application/problem+json"
TYPES = "https://iana.org/assignments/http-problem-types#"

FIELDS: list[Field] = [(b"content-type", CONTENT_TYPE.encode()), (b"cache-control", b"no-store")]
"""The header fields of every response whose body is a problem document."""


def document(status: int, title: str, detail: str, kind: str = "about:blank", **members: Any) -> dict[str, Any]:
    """Return a problem document of RFC 9457.  `members` are extensions, which follow the standard members.

    A problem without a type gets the phrase of its status as title (§4.2.1), so `detail` must say everything.
    """
    if kind == "about:blank":
        title = HTTPStatus(status).phrase
    return {"type": kind, "title": title, "status": status, "detail": detail} | members


def quota_exceeded(violated: Sequence[str], strictest: Decision) -> dict[str, Any]:
    """Return the problem for a 429: the caller has used up the `violated` policies."""
    wait = retry_after(strictest)
    return document(
        429,
        "Request cannot be satisfied as assigned quota has been exceeded",
        f"Ask again in {wait} s.",
        TYPES + "quota-exceeded",
    ) | {"violated-policies": list(violated)}


def reduced_capacity(violated: Sequence[str]) -> dict[str, Any]:
    """Return the problem for a 503: the store does not answer, and the rule fails closed."""
    return document(
        503,
        "Request cannot be satisfied due to temporary server capacity constraints",
        "The limits cannot be checked now.",
        TYPES + "temporary-reduced-capacity",
    ) | {"violated-policies": list(violated)}


def never(reason: str) -> dict[str, Any]:
    """Return the problem for a 400: the request costs more than a policy ever admits, so a retry would not help."""
    return document(400, "Request costs more than its quota can ever admit", reason)


def body(problem: Mapping[str, Any]) -> bytes:
    """Encode a problem document as JSON."""
    return json.dumps(problem, ensure_ascii=False, separators=(",", ":")).encode("utf-8", "replace")


class Denial(NamedTuple):
    """A whole response: the length of the body is among the fields."""

    status: int
    fields: list[Field]
    body: bytes

    @property
    def limits(self) -> Sequence[Field]:
        """The header fields that tell about limits; they do not depend on the body."""
        return self.fields[len(FIELDS) + 1 :]  # `answer` puts them after FIELDS and Content-Length


def denial(rules: RuleSet, verdict: Verdict, now_ms: Callable[[], int], **members: Any) -> Denial:
    """Return the response to a denied request.  `members` are extensions of its problem document."""
    assert verdict.decision is not None
    if verdict.blind:
        content = reduced_capacity(verdict.violated)
        fields: list[Field] = [(b"retry-after", b"%d" % retry_after(verdict.decision))]
    else:
        content = quota_exceeded(verdict.violated, verdict.decision)
        fields = rules.fields(verdict, now_ms)
    return answer(content | members, fields)


def answer(content: Mapping[str, Any], fields: Sequence[Field] = ()) -> Denial:
    """Return a whole response with the problem document `content` and the extra header `fields`."""
    written = body(content)
    content_length = (b"content-length", b"%d" % len(written))
    return Denial(content["status"], [*FIELDS, content_length, *fields], written)
