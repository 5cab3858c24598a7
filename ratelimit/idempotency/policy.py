"""The options of an idempotency handler, and their trade-offs."""

import re
from dataclasses import dataclass, field

from .field import Content, content_of

STATUSES = re.compile(r"[1-5](?:\d\d|xx)")


class PolicyError(ValueError):
    """An option is invalid.  The text says which."""


@dataclass(frozen=True, slots=True)
class Policy:
    """What is guarded, for how long, and what happens when things go wrong.

    methods           the guarded methods; GET, PUT and DELETE are idempotent by themselves
    required          paths below which a key must be sent, "/" for everywhere; elsewhere a request without one passes
    lease_ms          how long a dead worker blocks its key; the lease is renewed every third of this.  If it is short,
                      a pause of the process or the network lets a successor begin while the worker still runs
    hold_ms           how long the lease is renewed, so a worker that hangs is given up after `hold_ms + lease_ms`.  With 0
                      it is never renewed, and `lease_ms` must be longer than anything the application does
    takeover          whether another worker may begin when a lease has run out.  True: executed at least once, and twice
                      if the holder was still alive or died after its work; the fence lets the application notice.
                      False: executed at most once; the duplicates learn that the outcome is unknown
    release           statuses that are not stored, so that trying again executes again
    replay_status     the status of a replayed success; None keeps the original one
    answer_bytes      a longer answer is passed on but not kept: its duplicates learn only that it was executed
    request_bytes     a longer request with a key is refused, since it is held in memory for its fingerprint
    poll_ms           the longest Retry-After for a duplicate of a running request
    fail_open         when the store does not answer: False refuses with 503, True executes without any protection
    fingerprint       returns the part of a request's body that must be the same in a retry
    documentation     a URL for the type of the problems and their Link
    """

    methods: frozenset[str] = frozenset({"POST", "PATCH"})
    required: tuple[str, ...] = ("/",)
    lease_ms: int = 10_000
    hold_ms: int = 600_000
    takeover: bool = True
    release: str = "408 425 429 5xx"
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
        for name in ("methods", "required"):
            if isinstance(one := getattr(self, name), str):  # a bare string would be iterated letter by letter
                object.__setattr__(self, name, (one,))
        if wrong := [path for path in self.required if path and not path.startswith("/")]:
            raise PolicyError(f"required {wrong[0]!r}: a path begins with a slash")
        object.__setattr__(self, "methods", frozenset(method.upper() for method in self.methods))
        if not callable(self.fingerprint):
            raise PolicyError(f"fingerprint {self.fingerprint!r} is not a function of a request")
        object.__setattr__(self, "released", frozenset(statuses(self.release)))

    def requires(self, path: str) -> bool:
        """Return whether a request for `path` must bring a key."""
        return any(path == prefix.rstrip("/") or path.startswith(prefix.rstrip("/") + "/") for prefix in self.required)


def statuses(text: str) -> list[int]:
    """Return the statuses that a text like `408 5xx` lists.  Raises PolicyError."""
    numbers: list[int] = []
    for word in text.split():
        if not STATUSES.fullmatch(word):
            raise PolicyError(f"{word!r} is not a status: write one like 408, or a class like 5xx")
        first = int(word.replace("xx", "00"))
        numbers += range(first, first + 100) if word.endswith("xx") else [first]
    return numbers
