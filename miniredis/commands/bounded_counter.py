"""INCREX, which came with Redis 8.8: count, check a bound, and set a time to live, all in one step.

That is a rate limiter with a fixed window.  This request allows 100 calls in a minute:

    INCREX calls:ann UBOUND 100 EX 60 ENX

The reply has the counter and what was added to it.  So a 0 in second place means that the call is refused.
ENX sets the time to live only if there is none, so that later calls do not prolong the window.

The log gets a SET of the result, as in Redis.

Source: the replies, events and log of redis-server 8.8.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from miniredis.command import DENYOOM, FAST, WRITE, command
from miniredis.commands.options import EXPIRY_UNITS, expiry_at_ms, named_options
from miniredis.errors import NotAFloat, RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, INT64_MIN, integer
from miniredis.values.long_double import INFINITIES, LARGEST, SMALLEST, format_units, parse_units, round_units
from miniredis.wire.replies import PrintedDouble

if TYPE_CHECKING:
    from miniredis.database import Database

FLAGS = (b"SATURATE", b"ENX", b"PERSIST")
WITH_VALUE = (b"UBOUND", b"LBOUND", b"BYINT", b"BYFLOAT", *EXPIRY_UNITS)
RIVALS = {
    b"BYINT": {b"BYFLOAT"},
    b"BYFLOAT": {b"BYINT"},
    b"ENX": {b"PERSIST"},
    b"PERSIST": {*EXPIRY_UNITS, b"ENX"},
    **{unit: {*EXPIRY_UNITS, b"PERSIST"} for unit in EXPIRY_UNITS},
}
"""An option -> those that may not be in the same request."""


@dataclass(slots=True)
class Increment:
    """What INCREX is asked to add, and the bounds of the result.  With BYFLOAT, all count the units of long_double.py."""

    amount: int = 1
    lowest: int = INT64_MIN
    highest: int = INT64_MAX
    saturate: bool = False  # stop at a bound instead of refusing
    in_floats: bool = False

    def apply(self, old: int) -> tuple[int, int] | None:
        """Return the new number and what was added, or None if a bound refuses that.  Raises RedisError."""
        new = old + self.amount
        if self.in_floats:
            new = round_units(new)
        if not self.lowest <= new <= self.highest or new in INFINITIES:
            if not self.saturate:
                return None
            new = min(max(new, self.lowest), self.highest)

        # The reply must be able to hold the difference, too.
        added = new - old
        if self.in_floats:
            added = round_units(added)
            if added in INFINITIES:
                raise RedisError("ERR applied increment would be Infinity")
        elif not INT64_MIN <= added <= INT64_MAX:
            raise RedisError("ERR applied increment would overflow")
        return new, added


@command(
    "INCREX key [BYFLOAT float | BYINT integer] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] [EX seconds | "
    "PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]",
    WRITE | DENYOOM | FAST,
    since="8.8.0",
    group="strings",
)
def increx(db: Database, key: bytes, *words: bytes) -> list[int] | list[PrintedDouble]:
    """Add to a number unless that passes a bound.  Return the number and what was added.  O(1)."""
    increment, options = _parse(words)
    at_ms = _expiry(db, options)

    stored = db.string_to_write(key)
    old_text = b"0" if stored is None else bytes(stored)
    old = _finite(old_text, "value", NotAFloat.text) if increment.in_floats else integer(old_text)
    result = increment.apply(old)
    new, added = result or (old, 0)
    text = format_units(new) if increment.in_floats else b"%d" % new

    if result is not None:
        if b"ENX" in options and db.expires_at(key) is not None:
            at_ms = None
        if at_ms is None or at_ms > db.now_ms or db.engine.replaying:
            event = "incrbyfloat" if increment.in_floats else "incrby"
            _store(db, key, text, event, at_ms, persist=b"PERSIST" in options)
        else:  # the time has passed, so the new number expires at once
            db.engine.expired_keys += 1
            if stored is not None:
                db.let_expire(key, at_ms)

    if increment.in_floats:
        return [PrintedDouble(text), PrintedDouble(format_units(added))]
    return [new, added]


def _store(db: Database, key: bytes, text: bytes, event: str, at_ms: int | None, *, persist: bool) -> None:
    """Store the new number.  Its time to live stays, unless `at_ms` or `persist` is given."""
    db.store(key, text, keep_ttl=True)
    db.changed(key, event)
    logged_expiry = [b"KEEPTTL"]
    if persist:
        logged_expiry = []
        if db.persist(key):
            db.changed(key, "persist", 0)  # a second event, but no further change
    elif at_ms is not None:
        logged_expiry = [b"PXAT", b"%d" % at_ms]
        db.set_expiry(key, at_ms)
        db.changed(key, "expire", 0)
    db.engine.propagate_instead(db.index, (b"SET", key, text, *logged_expiry))


# -- the options, whose errors come in the same order as in Redis -----------------------------------------------------


def _parse(words: Sequence[bytes]) -> tuple[Increment, dict[bytes, bytes]]:
    """Return the increment, and each option with its value.  Raises RedisError."""
    increment = Increment()
    options: dict[bytes, bytes] = {}
    for option, value in named_options(words, FLAGS, WITH_VALUE):
        has_rival = option in RIVALS and not RIVALS[option].isdisjoint(options)
        if has_rival or option in options:
            raise SyntaxFault
        options[option] = value
        if option == b"BYINT":
            increment.amount = integer(value, "ERR Increment is not an integer or out of range")
        elif option == b"BYFLOAT":
            amount = _finite(value, "BYFLOAT increment", "ERR Increment is not a valid float")
            increment = Increment(amount, SMALLEST, LARGEST, in_floats=True)

    # The bounds come last, because they have the type of the amount.
    increment.saturate = b"SATURATE" in options
    if b"LBOUND" in options:
        increment.lowest = _bound(options[b"LBOUND"], "LBOUND", increment.in_floats)
    if b"UBOUND" in options:
        increment.highest = _bound(options[b"UBOUND"], "UBOUND", increment.in_floats)
    if increment.lowest > increment.highest:
        raise RedisError("ERR LBOUND can't be greater than UBOUND")
    return increment, options


def _bound(text: bytes, name: str, in_floats: bool) -> int:
    if in_floats:
        return _float(text, f"ERR {name} is not a valid float")
    return integer(text, f"ERR {name} is not an integer or out of range")


def _expiry(db: Database, options: dict[bytes, bytes]) -> int | None:
    """Return the expiry time that the options ask for, in ms since 1970.  Raises RedisError."""
    for option, value in options.items():
        if option in EXPIRY_UNITS:
            return expiry_at_ms(db, "increx", option, value)
    if b"ENX" in options:
        raise RedisError("ERR ENX flag requires an expiration")
    return None


def _float(text: bytes, error: str) -> int:
    try:
        return parse_units(text)
    except NotAFloat:
        raise RedisError(error) from None


def _finite(text: bytes, name: str, error: str) -> int:
    number = _float(text, error)
    if number in INFINITIES:
        raise RedisError(f"ERR {name} cannot be Infinity")
    return number
