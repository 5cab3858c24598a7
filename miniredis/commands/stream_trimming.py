"""The options of XADD and XTRIM that remove the oldest entries of a stream.

An *approximate* trim (`~`) removes only whole blocks of entries, so it may leave more than was asked for.  The server that
replays the log may have other block sizes.  So the log gets the exact trim with the same result:

    XTRIM events MAXLEN ~ 1000      is logged as      XTRIM events MAXLEN = 1042

Since Redis 8.2, a trim may have one of the policies of stream_deleting.py.  With DELREF or ACKED it goes entry by entry,
and `~` only limits the work.  Older servers know no policy, so the log gets the effects: XACK, XTRIM and XDEL.

Source: Redis 7.2 `t_stream.c`; for the policies, the replies and events of redis-server 8.8.  Next: stream_groups.py.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from operator import eq
from typing import TYPE_CHECKING

from miniredis.commands.stream_deleting import POLICIES, forget_in_groups, log_with_ids
from miniredis.errors import RedisError
from miniredis.numbers import integer
from miniredis.values.stream_ids import ID_MAX, StreamId, format_id, parse_id
from miniredis.values.streams import ALL, Stream

if TYPE_CHECKING:
    from miniredis.database import Database

# Without LIMIT, an approximate trim removes only so much, so that one command does not hold up the server.
TRIM_BLOCKS = 100
TRIM_ENTRIES = 10_000  # if the number of entries in a block has no limit
TRIM_ENTRIES_MAX = 1_000_000


@dataclass(slots=True)
class Trimming:
    """What the options of XADD or XTRIM ask for.  Positions count the words after the key."""

    strategy: bytes = b""  # MAXLEN, MINID, or empty for no trimming
    threshold: int = 0  # a length or an id
    threshold_at: int = 0
    exact: bool = True
    limit: int | None = None
    policy: bytes = b""  # one of the POLICIES, if the request names one
    create: bool = True  # False after NOMKSTREAM
    end: int = 0  # the position of the first word that is not an option

    def check(self, db: Database, *, required: bool) -> None:
        """Raise RedisError if the options do not fit together, or if a strategy is `required` and missing."""
        if self.limit and not self.strategy:
            raise RedisError("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
        if required and not self.strategy:
            raise RedisError("ERR syntax error, XTRIM must be called with a trimming strategy")
        if self.limit is not None and self.exact and not db.engine.replaying:  # the log has `=` and keeps the LIMIT
            raise RedisError("ERR syntax error, LIMIT cannot be used without the special ~ option")

    def apply(self, db: Database, key: bytes, stream: Stream) -> int:
        """Trim `stream`, and return how many entries were removed.  With a policy, the effects are written to the log."""
        limit = self._entries_max(db)
        max_length = self.threshold if self.strategy == b"MAXLEN" else ALL
        min_id = self.threshold if self.strategy == b"MINID" else 0
        if self.policy in (b"", b"KEEPREF"):
            removed = stream.trim(max_length=max_length, min_id=min_id, exact=self.exact, limit=limit)
            if removed and self.policy:
                _log_length(db, key, stream)
            return removed

        ids = stream.excess_ids(max_length=max_length, min_id=min_id, limit=limit, skip_needed=self.policy == b"ACKED")
        if self.policy == b"DELREF":
            forget_in_groups(db, key, stream, ids)
        if ids:
            _remove(db, key, stream, ids)
        return len(ids)

    def _entries_max(self, db: Database) -> int:
        """Return how many entries this trim may remove."""
        if self.exact or self.limit == 0 or db.engine.replaying:
            return ALL
        if self.limit:
            return self.limit
        in_blocks = TRIM_BLOCKS * db.engine.settings.stream_node_max_entries
        return min(in_blocks or TRIM_ENTRIES, TRIM_ENTRIES_MAX)

    def for_the_log(self, words: Sequence[bytes], stream: Stream) -> list[bytes]:
        """Return `words`, with an approximate threshold replaced by the exact one that the trimmed `stream` has reached."""
        logged = list(words)
        if not self.exact:
            first_id = stream.blocks[0].first_id if stream.blocks else ID_MAX
            reached = b"%d" % stream.length if self.strategy == b"MAXLEN" else format_id(first_id)
            logged[self.threshold_at - 1] = b"="
            logged[self.threshold_at] = reached
        return logged


def _remove(db: Database, key: bytes, stream: Stream, ids: list[StreamId]) -> None:
    """Remove the entries with these ascending ids, and write that to the log."""
    # Those at the head of the stream are trimmed.
    oldest_ids, _ = stream.range(count=len(ids))
    head_length = sum(map(eq, ids, oldest_ids, strict=True))  # after the first difference, no pair is equal again
    if head_length:
        stream.trim(max_length=stream.length - head_length)
        _log_length(db, key, stream)

    # The others follow an entry that stays.  Only XDEL can leave such gaps, so they count for `max_deleted_id` too.
    behind_head = ids[head_length:]
    for entry_id in behind_head:
        stream.delete(entry_id)
    log_with_ids(db, (b"XDEL", key), behind_head)


def _log_length(db: Database, key: bytes, stream: Stream) -> None:
    db.engine.propagate_instead(db.index, (b"XTRIM", key, b"MAXLEN", b"%d" % stream.length))


def parse_trimming(words: Sequence[bytes], *, adding: bool) -> Trimming:
    """Read the options at the beginning of `words`.  NOMKSTREAM is one of them if `adding`.  Raises RedisError."""
    options = Trimming()
    at = 0
    while at < len(words):
        option = words[at].upper()
        words_left = len(words) - at - 1
        if option in (b"MAXLEN", b"MINID") and words_left:
            if options.strategy:
                raise RedisError("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
            at += 1
            if words_left > 1 and words[at] in (b"=", b"~"):
                options.exact = words[at] == b"="
                at += 1
            options.strategy = option
            options.threshold_at = at
            if option == b"MAXLEN":
                options.threshold = _not_negative(words[at], "MAXLEN")
            else:
                options.threshold = parse_id(words[at])
        elif option == b"LIMIT" and words_left:
            at += 1
            options.limit = _not_negative(words[at], "LIMIT")
        elif option in POLICIES and not options.policy:
            options.policy = option
        elif option == b"NOMKSTREAM" and adding:
            options.create = False
        else:
            break
        at += 1
    options.end = at
    return options


def _not_negative(text: bytes, option: str) -> int:
    number = integer(text)
    if number < 0:
        raise RedisError(f"ERR The {option} argument must be >= 0.")
    return number
