"""CLIENT TRACKING and CLIENT CACHING, by which a client asks for invalidations.  clients/tracking.py explains them.

Source: Redis 7.2 `networking.c`, clientCommand.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import TYPE_CHECKING

from miniredis.clients.tracking import Tracker
from miniredis.command import command
from miniredis.commands.clients import ANY_TIME, on_or_off
from miniredis.commands.options import named_options
from miniredis.errors import RedisError, SyntaxFault, printed_whole
from miniredis.numbers import integer
from miniredis.wire.replies import OK, Status

if TYPE_CHECKING:
    from miniredis.session import Session

SWITCHES = {b"BCAST": "broadcast", b"OPTIN": "opt_in", b"OPTOUT": "opt_out", b"NOLOOP": "no_loop"}
"""The options without a value, and the attribute of the Tracker that each sets."""

STOP_FIRST = "before disabling tracking for this client, and then re-enabling it with a different mode."


@command(
    "CLIENT TRACKING <ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
    ANY_TIME,
    since="6.0.0",
    group="connection",
)
def client_tracking(session: Session, switch: bytes, *words: bytes) -> Status:
    """Start or stop getting invalidations for the keys that this connection reads.  O(N log N) in the prefixes."""
    new = _parse(session, words)
    old = session.tracker
    if not on_or_off(switch):
        session.engine.tracking.stop(session)
        return OK
    _check_mode(new, old)
    if new.broadcast:
        existing = old.prefixes if old else []
        _check_prefixes(new.prefixes, existing)
        added = new.prefixes or [b""]  # without PREFIX, every key matches
        new.prefixes = sorted({*existing, *added})
    new.caching_said = old is not None and old.caching_said
    session.engine.tracking.start(session, new)
    return OK


def _parse(session: Session, words: Sequence[bytes]) -> Tracker:
    tracker = Tracker()
    for option, value in named_options(words, tuple(SWITCHES), with_value=(b"REDIRECT", b"PREFIX")):
        if option in SWITCHES:
            setattr(tracker, SWITCHES[option], True)
        elif option == b"PREFIX":
            tracker.prefixes.append(value)
        elif tracker.redirect:
            raise RedisError("ERR A client can only redirect to a single other client")
        else:
            tracker.redirect = integer(value)
            if tracker.redirect not in session.engine.sessions:
                raise RedisError("ERR The client ID you want redirect to does not exist")
    return tracker


def _check_mode(new: Tracker, old: Tracker | None) -> None:
    """Raise RedisError if the new options contradict each other, or the ones that are in force."""
    if new.prefixes and not new.broadcast:
        raise RedisError("ERR PREFIX option requires BCAST mode to be enabled")
    if old and old.broadcast != new.broadcast:
        raise RedisError(f"ERR You can't switch BCAST mode on/off {STOP_FIRST}")
    if new.broadcast and (new.opt_in or new.opt_out):
        raise RedisError("ERR OPTIN and OPTOUT are not compatible with BCAST")
    if new.opt_in and new.opt_out:
        raise RedisError("ERR You can't specify both OPTIN mode and OPTOUT mode")
    if old and ((new.opt_in and old.opt_out) or (new.opt_out and old.opt_in)):
        raise RedisError(f"ERR You can't switch OPTIN/OPTOUT mode {STOP_FIRST}")


def _check_prefixes(new: list[bytes], existing: list[bytes]) -> None:
    """Raise RedisError if a key could match a new prefix and another one, because it would be invalidated twice."""
    if b"" in existing:  # the empty prefix covers all others
        existing = [b""]
    prefixes = [*new, *existing]

    # In sorted order, a prefix is directly followed by one of those that begin with it, if there are any.
    positions = sorted(range(len(prefixes)), key=lambda position: prefixes[position])
    for shorter, longer in pairwise(positions):
        if prefixes[longer].startswith(prefixes[shorter]):
            first, second = sorted((shorter, longer))  # the error names a new prefix first
            origin = "another provided" if second < len(new) else "an existing"
            raise RedisError(
                f"ERR Prefix '{printed_whole(prefixes[first])}' overlaps with {origin} prefix "
                f"'{printed_whole(prefixes[second])}'. Prefixes for a single client must not overlap."
            )


@command("CLIENT CACHING <YES | NO>", ANY_TIME, since="6.0.0", group="connection")
def client_caching(session: Session, choice: bytes) -> Status:
    """Track the keys of the next command in OPTIN mode, or do not track them in OPTOUT mode.  O(1)."""
    tracker = session.tracker
    word = choice.upper()
    if tracker is None:
        raise RedisError(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
        )
    if word not in (b"YES", b"NO"):
        raise SyntaxFault
    mode = b"OPTIN" if word == b"YES" else b"OPTOUT"
    enabled = tracker.opt_in if word == b"YES" else tracker.opt_out
    if not enabled:
        raise RedisError(b"ERR CLIENT CACHING %b is only valid when tracking is enabled in %b mode." % (word, mode))
    tracker.caching_said = True
    return OK
