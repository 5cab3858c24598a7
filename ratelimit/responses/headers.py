"""The header fields that report limits: two of the IETF draft, Retry-After, and optionally the older ones.

    RateLimit-Policy: "burst";q=10;w=1, "daily";q=5000;w=86400     the quota; the same from response to response
    RateLimit: "burst";r=4;t=1, "daily";r=4711;t=83021             what is left, and for how many seconds it has to last
    Retry-After: 1                                                 on a 429 alone: when asking again makes sense

Both fields are Structured Fields Lists.  Names are quoted Strings, and numbers are Integers of at most fifteen digits.
Clients must ignore a malformed field, so an invalid name is an error here, and a larger number is capped.

`t` is the effective window: a client that uses at most `r` within `t` seconds keeps to the limit.  For a window
algorithm, `t` is the time until the window resets.  A bucket fills all the time, so its `t` is the time in which `r`
tokens come in.  For an empty bucket, `t` is the time until the next hit may pass, not until the bucket is full.

Revision 12 of the draft renames `r` to `a` and `t` to `w`.  Clients read the older names, so the newer ones are an
option.

Milliseconds are rounded up to seconds, because otherwise a client would come back too early and be denied again.  On a
denial `t` of the denying policy names the same moment as Retry-After.  A policy's partition key (`pk`) is never sent:
it would show clients with whom they share a limit.

Sources: draft-ietf-httpapi-ratelimit-headers-11 §3, §4, and -12 §3.1; RFC 9651 §4.1 (writing them); RFC 9110 §10.2.3;
the legacy fields are those of the drafts up to 07 (reset in seconds) and GitHub's (reset as epoch seconds).
"""

from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

from ..decision import Decision
from ..limit import BUCKETS, Limit

LARGEST_INTEGER = 999_999_999_999_999
"""RFC 9651 §3.3.1: fifteen digits, so that every language's doubles can hold one."""

Field = tuple[bytes, bytes]
"""Name in lower case and value, as ASGI has them."""

When = Literal["always", "denied", "never"]
Legacy = Literal["none", "ratelimit", "x-ratelimit"]
Draft = Literal[11, 12]


def string(text: str) -> str:
    """Return `text` as a Structured Fields String.  Raises ValueError unless it is printable ASCII."""
    if not text.isascii() or not text.isprintable():
        raise ValueError(f"{text!r} has characters other than printable ASCII")
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def integer(number: int) -> str:
    """Return a non-negative number as a Structured Fields Integer, capped at LARGEST_INTEGER."""
    assert number >= 0
    return str(min(number, LARGEST_INTEGER))


def seconds(ms: int) -> int:
    """Return `ms` in whole seconds, rounded up."""
    return -(-ms // 1000)


def retry_after(decision: Decision) -> int:
    """Return the value of Retry-After.  It is at least 1, since 0 would invite an immediate retry."""
    return max(1, seconds(decision.retry_after_ms))


def policy_item(name: str, limit: Limit) -> str:
    """Return one member of RateLimit-Policy.

    The draft allows only whole seconds in `w`, so it is left out for other periods.  If a bucket's capacity differs
    from its rate, it is given in a parameter of our own: `mini-burst`.
    """
    item = f"{string(name)};q={integer(limit.rate)}"
    if limit.per_ms % 1000 == 0:
        item += f";w={integer(limit.per_ms // 1000)}"
    if limit.burst is not None and limit.burst != limit.rate:
        item += f";mini-burst={integer(limit.burst)}"
    return item


class PolicyDecision(NamedTuple):
    """One policy and what it decided, ready to be written.

    prefix    `"name";r=`, computed once per policy
    """

    policy_item: str
    prefix: str
    limit: Limit
    decision: Decision


def limit_prefix(name: str) -> str:
    """Return the start of a policy's member of RateLimit: `"burst";r=`."""
    return f"{string(name)};r="


def window_ms(limit: Limit, decision: Decision) -> int:
    """Return the effective window.  On a denial it is the time until the same hit would pass, as in Retry-After."""
    allowed, remaining, retry_after_ms, reset_ms, _ = decision
    if not allowed:
        return retry_after_ms
    if limit.algorithm not in BUCKETS:
        return reset_ms
    if remaining:
        return (remaining * limit.per_ms + limit.rate - 1) // limit.rate  # rounded up

    # An empty bucket has its first token when only the others are still missing.
    other_tokens_ms = (limit.capacity - 1) * limit.per_ms // limit.rate
    return max(0, reset_ms - other_tokens_ms)


class HeaderWriter:
    """The fields of each response, as an operator wants them.

    when      on every response that a rule applied to, only on denials, or never (Retry-After stays)
    draft     which revision's names the parameters of RateLimit have: 11 (`r`, `t`) or 12 (`a`, `w`)
    legacy    also the fields of older drafts, for the strictest policy: "ratelimit" (seconds left) or "x-ratelimit"
              (epoch seconds, which takes a wall clock)
    """

    def __init__(self, when: When = "always", legacy: Legacy = "none", draft: Draft = 11) -> None:
        self.when = when
        self.legacy = legacy
        self.draft = draft
        self._policies: dict[tuple[str, ...], bytes] = {}  # caches the field for each combination of policies

    def fields(
        self, decisions: Sequence[PolicyDecision], strictest: PolicyDecision | None, epoch_ms: int = 0
    ) -> list[Field]:
        """Return name and value of each field, with names in lower case.  There are none if no rule applied.

        epoch_ms    the wall clock, for legacy="x-ratelimit" alone
        """
        if strictest is None:
            return []
        decision = strictest.decision
        denied = not decision.allowed
        fields: list[Field] = []
        if self.when == "always" or (denied and self.when == "denied"):
            if len(decisions) == 1:
                limit = self._limit_item(strictest.prefix, strictest.limit, decision)
                members: tuple[str, ...] = (strictest.policy_item,)
            else:
                limit = ", ".join([self._limit_item(one.prefix, one.limit, one.decision) for one in decisions])
                members = tuple([one.policy_item for one in decisions])
            policy = self._policies.get(members)
            if policy is None:
                policy = ", ".join(members).encode("ascii")
                self._policies[members] = policy
            fields = [(b"ratelimit-policy", policy), (b"ratelimit", limit.encode("ascii"))]
            if self.legacy != "none":
                fields += self._legacy_fields(strictest, epoch_ms)
        if denied:
            fields.append((b"retry-after", b"%d" % retry_after(decision)))
        return fields

    def _limit_item(self, prefix: str, limit: Limit, decision: Decision) -> str:
        """Return one policy's part of the RateLimit header: the quota that is left, and its window in seconds."""
        available = min(decision.remaining, LARGEST_INTEGER)
        seconds = (window_ms(limit, decision) + 999) // 1000  # rounded up
        window = min(seconds, LARGEST_INTEGER)
        if self.draft == 12:
            return f"{prefix[:-2]}a={available};w={window}"  # `a=` replaces the `r=` that ends the prefix
        return f"{prefix}{available};t={window}"

    def _legacy_fields(self, strictest: PolicyDecision, epoch_ms: int) -> list[Field]:
        decision = strictest.decision
        limit = strictest.limit
        reset = seconds(decision.reset_ms)
        prefix = b""
        if self.legacy == "x-ratelimit":
            prefix = b"x-"
            reset = seconds(epoch_ms + decision.reset_ms)
        return [
            (prefix + b"ratelimit-limit", b"%d" % limit.rate),
            (prefix + b"ratelimit-remaining", b"%d" % decision.remaining),
            (prefix + b"ratelimit-reset", b"%d" % reset),
        ]


def added(own: Iterable[Field], fields: Sequence[Field]) -> list[Field]:
    """Return the application's fields followed by ours.  If both have a field, the application's wins."""
    own = list(own)  # ASGI allows any iterable, and Sanic gives a generator
    if not fields:
        return own
    own_names = {name.lower() for name, _ in own}
    missing = [field for field in fields if field[0] not in own_names]
    return [*own, *missing]
