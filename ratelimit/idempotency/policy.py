"""The options of an idempotency handler, and their trade-offs."""

import logging
import re
from dataclasses import dataclass, field

from ..matching.paths import METHODS, if_ambiguous, path_of, readings
from .field import Content, Request, content_of

RELEASE = "401 407 408 411 417 421 425 426 428 429 431 503"
STATUSES = re.compile(r"[1-5](?:\d\d|xx)")

logger = logging.getLogger("ratelimit.idempotency")


class PolicyError(ValueError):
    """An option is invalid.  The text says which."""


@dataclass(frozen=True, slots=True)
class Policy:
    """What is guarded, for how long, and what happens when things go wrong.

    methods        The guarded methods.  GET, PUT and DELETE are idempotent by themselves.
    required       A request for one of these paths, or for a path below it, must have a key.  "/" means all paths.
                   Any other request may pass without a key.
    lease_ms       How long a dead worker blocks its key.  A living worker renews its lease three times in this time.
                   If the lease is short, a pause can let a second worker begin while the first still runs.
    hold_ms        How long a worker goes on renewing its lease.  So one that hangs is given up after
                   `hold_ms + lease_ms`.  With 0 there is no renewal, and every request must end within `lease_ms`.
    takeover       Whether another worker may begin when a lease has run out.
                   If False, a request is executed at most once, and duplicates are told that the outcome is unknown.
                   If True, it is executed twice if the first worker was only slow, or died after its work.  So the
                   application must detect that, by the key or by the fence.
    release        A response with one of these statuses is not stored, so a retry is executed again.  The default
                   has those that ask for the same request later, with other header fields, or on another connection.
                   After any other 5xx the work may have been done, so a retry is told that the outcome is unknown.
                   With a list of your own, every response that is not on it is replayed, a 5xx too.
    replay_status  The status of a replayed success.  None keeps the original status.
    answer_bytes   A longer response is sent but not stored.  Duplicates learn only that the request was executed.
    request_bytes  A longer request with a key is refused, since its body is held in memory for the fingerprint.
    poll_ms        The longest Retry-After for a duplicate of a running request.
    fail_open      What happens if the store is down.  False refuses with 503, and True executes without protection.
    fingerprint    Returns the part of a request's body that must be the same in a retry.
    documentation  The URL of a page that explains your keys.  Error responses name it as their `type` and in a Link.
    """

    methods: frozenset[str] = frozenset({"POST", "PATCH"})
    required: tuple[str, ...] = ("/",)
    lease_ms: int = 10_000
    hold_ms: int = 600_000
    takeover: bool = False
    release: str = RELEASE
    replay_status: int | None = None
    answer_bytes: int = 2**20
    request_bytes: int = 2**20
    poll_ms: int = 1000
    fail_open: bool = False
    documentation: str = "about:blank"
    fingerprint: Content = content_of
    released: frozenset[int] = field(init=False)

    def __post_init__(self) -> None:
        if self.lease_ms < 3 or self.hold_ms < 0 or self.poll_ms < 1:
            raise PolicyError("lease_ms must be 3 or more, poll_ms 1 or more, hold_ms 0 or more")
        if self.answer_bytes < 0 or self.request_bytes < 0:
            raise PolicyError("answer_bytes and request_bytes must be 0 or more")
        if self.replay_status is not None and not 200 <= self.replay_status < 300:
            raise PolicyError(f"replay_status {self.replay_status} must be 2xx, since it applies to successes")

        # The class is frozen, so its fields are normalised through `object.__setattr__`.
        for name in ("methods", "required"):
            value = getattr(self, name)
            if isinstance(value, str):  # a bare string would be iterated letter by letter
                object.__setattr__(self, name, (value,))
        if wrong := [path for path in self.required if path and not path.startswith("/")]:
            raise PolicyError(f"required {wrong[0]!r}: a path begins with a slash")
        object.__setattr__(self, "methods", frozenset(method.upper() for method in self.methods))
        if not callable(self.fingerprint):
            raise PolicyError(f"fingerprint {self.fingerprint!r} is not a function of a request")
        object.__setattr__(self, "released", frozenset(statuses(self.release)))

        if unknown := sorted(self.methods - METHODS):
            logger.warning("Policy: methods has %s, which no usual request has; list each method by its name", unknown)
        if patterns := [path for path in self.required if re.search(r"[*{<?]|/:", path)]:
            logger.warning("Policy: required takes plain prefixes, so %s matches only these very characters", patterns)

    def replays(self, status: int) -> bool:
        """Return whether a retry gets a stored response with this status, and does not only learn of it."""
        # Clients retry a server error, and would get it forever.  An own `release` says that the other statuses are final.
        return status < 500 or self.released != frozenset(statuses(RELEASE))

    def requires_key(self, request: Request) -> bool:
        """Return whether `request` must bring a key.

        Servers disagree about which page a target such as `/a/%2e%2e/b` means, and a page has several spellings.  A key is
        required if any of them requires one.
        """
        target = request.target.decode("latin-1")
        pages = readings(path_of(target), request.root, if_ambiguous(target))
        return any(self.requires(path) for spellings in pages for path in spellings)

    def requires(self, path: str) -> bool:
        """Return whether a request for `path` must bring a key."""
        for required in self.required:
            prefix = required.rstrip("/")
            if path == prefix or path.startswith(prefix + "/"):
                return True
        return False


def statuses(text: str) -> list[int]:
    """Return the statuses that a text like `408 5xx` lists.  Raises PolicyError."""
    numbers: list[int] = []
    for word in text.split():
        if not STATUSES.fullmatch(word):
            raise PolicyError(f"{word!r} is not a status: write one like 408, or a class like 5xx")
        first = int(word.replace("xx", "00"))
        numbers += range(first, first + 100) if word.endswith("xx") else [first]
    return numbers
