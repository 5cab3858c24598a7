"""A limit: how many hits may pass in which period, and which algorithm decides.

    Limit.parse("3 per minute")                        GCRA, a burst of 3
    Limit.parse("100 per 15 minutes burst 20")         20 at once, then one every 9 seconds
    Limit(5000, DAY_MS, algorithm="fixed_window")

The formulas use the usual letters: R is `rate`, P is `per_ms`, B is `burst`, T = P/R is the time from one hit to the
next.

All numbers are integers.  Time is whole milliseconds, and a fraction is kept as a remainder: in units of 1/R ms, or 1/P
of a token.  Python's integers never round, but in Redis the same decision is taken by Lua, whose doubles are exact only
up to 2^53.  So a limit whose products would exceed that is refused when the configuration is read.  Buckets need only
the quotient P/R, so `reduced_rate` first tries to cancel common factors.
"""

import re
from dataclasses import dataclass, fields

SECOND_MS = 1000
MINUTE_MS = 60 * SECOND_MS
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS

UNITS = {
    "ms": 1, "millisecond": 1, "s": SECOND_MS, "sec": SECOND_MS, "second": SECOND_MS, "m": MINUTE_MS, "min": MINUTE_MS,
    "minute": MINUTE_MS, "h": HOUR_MS, "hour": HOUR_MS, "d": DAY_MS, "day": DAY_MS, "week": 7 * DAY_MS,
    "month": 30 * DAY_MS, "year": 365 * DAY_MS,
}  # fmt: skip
"""The units after `per`, with or without a plural s.  A month has 30 days, since a calendar month needs a time zone."""

VARIANTS: dict[str, tuple[str, ...]] = {
    "gcra": ("burst", "start_full"),
    "token_bucket": ("burst", "start_full"),
    "leaking_bucket": ("burst", "start_full", "queue"),
    "fixed_window": ("aligned",),
    "sliding_window_log": ("log_denied",),
    "sliding_window_counter": ("aligned", "rounding"),
}
"""Which options each algorithm has; giving one to another is an error."""

BUCKETS = ("gcra", "token_bucket", "leaking_bucket")
ONLY_COUNT = ("fixed_window", "sliding_window_log")
"""Algorithms that multiply nothing, so their limits may be as large as a count can be."""

REMEMBERED_MS = DAY_MS
"""How long a bucket that started empty is kept after it is full.

A forgotten bucket starts empty again.  If it were forgotten at once, a slow caller would be denied every time.
"""

EXACT = 2**53
"""Doubles hold every integer up to here."""

_FIRST_OPTION = 4
"""The fields of a Limit from this position on are options.  They follow `rate`, `per_ms`, `burst` and `algorithm`."""

TEXT = re.compile(
    r"\s*(?P<rate>\d+)\s*(?:/|per)\s*(?P<count>\d+)?\s*(?P<unit>[a-z]+)(?:\s+burst\s+(?P<burst>\d+))?\s*",
    re.IGNORECASE,
)


def in_ms(unit: str) -> int | None:
    """Return the milliseconds of a unit, singular or plural, or None if it is unknown."""
    return UNITS.get(unit) or UNITS.get(unit.removesuffix("s"))


class LimitError(ValueError):
    """An invalid limit."""


@dataclass(frozen=True, slots=True)
class Limit:
    """R hits per P milliseconds.  Raises LimitError for invalid values."""

    rate: int
    """R, hits per period.  0 is allowed and lets nothing pass."""
    per_ms: int
    """P, the period, in milliseconds."""
    burst: int | None = None
    """B, how many may come at once (buckets and GCRA); None is R."""
    algorithm: str = "gcra"
    aligned: bool = True
    """Windows begin at multiples of P since 1970; otherwise the first hit opens one."""
    log_denied: bool = False
    """The log also records denied hits, so a client that keeps trying stays locked out."""
    rounding: str = "ceil"
    """What the sliding counter does with the fraction of a hit in the window before: `ceil` or `floor`."""
    queue: bool = False
    """Admitted hits of a leaking bucket wait for their turn (`Decision.delay_ms`)."""
    start_full: bool = True
    """A new key may spend its whole burst.  If False, it starts with nothing, and does so again after a day's pause."""

    def __post_init__(self) -> None:
        if self.algorithm not in VARIANTS:
            raise LimitError(f"unknown algorithm {self.algorithm!r}: expected one of {', '.join(VARIANTS)}")
        if self.rate < 0 or self.per_ms < 1:
            raise LimitError(f"{self.rate} per {self.per_ms} ms: a rate is 0 or more, a period 1 ms or more")
        if self.burst is not None and self.burst < 1:
            raise LimitError(f"a burst of {self.burst}: expected 1 or more")
        if self.rounding not in ("ceil", "floor"):
            raise LimitError(f"rounding {self.rounding!r}: expected ceil or floor")
        for field in fields(self)[_FIRST_OPTION:]:
            self._check_option_applies(field.name, field.default)
        self._check_option_applies("burst", None)
        rate, per_ms = self.reduced_rate
        if self._product(rate, per_ms) >= EXACT:
            raise LimitError(
                f"{self.capacity} times {per_ms} ms is more than a double can count exactly; fixed_window needs no product"
            )

    def __hash__(self) -> int:
        """Hash only the fields that usually differ, because stores look up a limit at every hit."""
        return hash((self.rate, self.per_ms, self.algorithm))

    def _check_option_applies(self, option: str, default: object) -> None:
        if getattr(self, option) != default and option not in VARIANTS[self.algorithm]:
            raise LimitError(f"{self.algorithm} has no {option}")

    def _product(self, rate: int, per_ms: int) -> int:
        """Return the largest number that occurs while a decision is computed."""
        if self.algorithm in ONLY_COUNT:
            return self.capacity + per_ms
        return 2 * (self.capacity + 1) * per_ms + rate

    @property
    def reduced_rate(self) -> tuple[int, int]:
        """The rate and the period as the algorithms use them.  Common factors are cancelled if they would be too large."""
        rate = self.rate
        per_ms = self.per_ms
        if self.algorithm in BUCKETS and rate:
            for factor in (2, 3, 5):  # the prime factors of the usual periods
                while self._product(rate, per_ms) >= EXACT and rate % factor == 0 and per_ms % factor == 0:
                    rate = rate // factor
                    per_ms = per_ms // factor
        return rate, per_ms

    @property
    def capacity(self) -> int:
        """The largest cost that can ever pass: B of a bucket, R of a window."""
        return self.rate if self.burst is None or not self.rate else self.burst

    @property
    def fingerprint(self) -> str:
        """A short text that differs between limits that decide differently.  It is part of every stored key.

        So a changed rule begins with fresh keys, and the old ones expire.  No state of one limit is read under another.
        The price is that everybody has the whole new limit just after the change.
        """
        options = [
            f",{field.name}={getattr(self, field.name)}"
            for field in fields(self)[_FIRST_OPTION:]
            if getattr(self, field.name) != field.default
        ]
        return f"{self.algorithm}:{self.rate}/{self.per_ms}:{self.capacity}{''.join(options)}"

    def still_counted(self, cost: int, reset_ms: int | None) -> int:
        """Return how much of a hit's `cost` still counts, rounded up.  Giving back more would undo later hits.

        reset_ms  the `reset_ms` of the hit's decision, less the time since then; None for a hit that has just been made
        """
        if reset_ms is None:
            return cost
        if reset_ms <= 0:
            return 0
        if self.algorithm in ONLY_COUNT:
            return cost
        restored_per_period = self.rate if self.algorithm in BUCKETS else cost  # a sliding counter's window fades
        not_restored = -(-reset_ms * restored_per_period // self.per_ms)  # rounded up
        return min(cost, not_restored)

    @classmethod
    def parse(cls, text: str, **options: object) -> Limit:
        """Parse `3 per minute`, `10/s` or `100 per 15 minutes burst 20`.  The options are this class's fields."""
        match = TEXT.fullmatch(text)
        unit_ms = in_ms(match["unit"].lower()) if match else None
        if match is None or unit_ms is None:
            if ";" in text:
                raise LimitError(f"{text!r} has several limits, but only one is allowed here")
            raise LimitError(f"{text!r} is not a limit: write `3 per minute`, `10/s`, `100 per 15 minutes burst 20`")
        if match["burst"] is not None:
            if options.get("burst") is not None:
                raise LimitError(f"{text!r} has a burst, and `burst` is given as well")
            options["burst"] = int(match["burst"])
        per_ms = int(match["count"] or 1) * unit_ms
        return cls(int(match["rate"]), per_ms, **options)  # type: ignore[arg-type]

    @classmethod
    def parse_all(cls, text: str, **options: object) -> tuple[Limit, ...]:
        """Parse several limits that all apply, such as `5/minute; 100/hour`."""
        return tuple(cls.parse(one, **dict(options)) for one in text.rstrip("; ").split(";"))

    def __str__(self) -> str:
        """Return the limit as `parse` reads it, in the largest unit that divides the period."""
        unit = next(name for name in ("day", "hour", "minute", "second", "ms") if self.per_ms % UNITS[name] == 0)
        count = self.per_ms // UNITS[unit]
        if count == 1:
            period = unit
        elif unit == "ms":
            period = f"{count} ms"
        else:
            period = f"{count} {unit}s"
        burst = "" if self.burst is None else f" burst {self.burst}"
        return f"{self.rate} per {period}{burst}"
