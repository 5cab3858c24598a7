"""The side effects of a request on both servers: events, entries in the log, and the counters of INFO.

They can be wrong although the reply is right.  For example, a SET of an expired key answers OK whether or not the
expiry is published.  `Witnesses.look` compares them after each request.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import hiredis

from tests.oracles.real_redis import RawClient

if TYPE_CHECKING:
    from tests.miniredis.engine_fixtures import Redis

OPTIONS = ("--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0",
           "--enable-debug-command", "yes")  # fmt: skip
"""What the real server needs so that its log can be read: the changes of each turn are written before the replies leave."""

EVENTS = (b"PSUBSCRIBE", b"__keyevent@*")
END = b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"

CLOCK_MS = 1_500_000_000_000
"""A number above this is a moment in milliseconds since 1970, and two servers may differ in it by up to a second."""

COUNTERS = ("keyspace_hits", "keyspace_misses", "expired_keys", "expired_subkeys", "total_error_replies",
            "unexpected_error_replies", "rdb_changes_since_last_save")  # fmt: skip
SINCE_BEFORE = {"rdb_changes_since_last_save"}
"""Counters that CONFIG RESETSTAT leaves alone."""


ONLY_OURS = re.compile(rb"\d+ XGROUP CREATECONSUMER .*|\d+ XCLAIM .* RETRYCOUNT \d+ JUSTID", re.DOTALL)

OWN = {"config", "debug", "info", "ping", "psubscribe"}
"""Commands that the witnesses call themselves, at one server more often than at the other."""


class Witnesses:
    """Both servers, watched over connections of their own, so that the client under test may be in any state."""

    def __init__(self, real: RawClient, ours: Redis) -> None:
        self.ours = ours
        self.names = set[str]()  # of the commands seen so far
        self.control, self.listener = RawClient(real.port), RawClient(real.port)
        self.control.call(b"CONFIG", b"SET", b"notify-keyspace-events", b"EAmn")
        self.control.call(b"CONFIG", b"RESETSTAT")
        self.listener.call(*EVENTS)
        folder = parsed(self.control.call(b"CONFIG", b"GET", b"dir"))[0][1]
        (path,) = Path(folder.decode()).glob("appendonlydir/*.incr.aof")
        self.log = path.open("rb")
        self.log.seek(0, 2)
        self.database = 0  # the database that the real log has selected, by the caller's FLUSHALL

        self.our_control, self.our_listener = ours.connect(), ours.connect()
        ours("CONFIG", "SET", "notify-keyspace-events", "EAmn", client=self.our_control)
        ours("CONFIG", "RESETSTAT", client=self.our_control)
        ours(*EVENTS, client=self.our_listener)
        ours.said(self.our_listener)
        ours.written.clear()
        self.before = [self._figures(text) for text in self._both(b"INFO", b"persistence")]

    def look(self, name: bytes, *, unordered: bool, counters: bool, log: bool = True) -> tuple[object, object] | None:
        """Return the effects of the command `name` on the real server and on ours, or None if they are equal.

        The effects are its events, with `log` its entries in the log, and, with `counters`, the figures of INFO.

        `unordered` says that the command meets keys in the order of a hash table.  Then the order does not count; nor does
        MULTI, which Redis leaves out of the log if such a command finds several expired keys.
        """
        self.names.add(name.decode("latin-1").lower())
        arranged = unwrapped if unordered else list[bytes]
        for real, ours in list(zip(self.real_effects(), self.our_effects(), strict=True))[: 2 if log else 1]:
            theirs, mine = arranged(real), arranged(ours)
            if not alike(theirs, mine):
                return theirs, mine
        return self._counted_differently() if counters else None

    def real_effects(self) -> tuple[list[bytes], list[bytes]]:
        """Return the events and the entries of the log that the real server has made since it was last asked."""
        self.listener.send([b"PING"])
        return events(b"".join(iter(self.listener.reply, END))), in_both_logs(list(self._real_log()))

    def our_effects(self) -> tuple[list[bytes], list[bytes]]:
        return events(self.ours.said(self.our_listener)), in_both_logs(list(log_of(self.ours)))

    def _counted_differently(self) -> tuple[dict[str, str], dict[str, str]] | None:
        """The figures that differ: hits, misses, expired keys, errors, changes, keys, and calls of the commands seen."""
        theirs, mine = (self._figures(text) for text in self._both(b"INFO", b"everything"))
        for figures, before in zip((theirs, mine), self.before, strict=True):
            for name in SINCE_BEFORE:
                figures[name] = str(int(figures[name]) - int(before[name]))
        different = [name for name in theirs | mine if theirs.get(name) != mine.get(name) and self._matters(name)]
        if not different:
            return None
        return {name: theirs.get(name, "") for name in different}, {name: mine.get(name, "") for name in different}

    def _matters(self, field: str) -> bool:
        """Whether both servers must show the same in this field of INFO."""
        if field.startswith("cmdstat_"):
            return field.removeprefix("cmdstat_").partition("|")[0] in self.names - OWN
        return field in COUNTERS or re.fullmatch(r"errorstat_.*|db\d+", field) is not None

    def close(self) -> None:
        self.log.close()
        self.listener.close()
        self.control.close()

    def _both(self, *words: bytes) -> tuple[bytes, bytes]:
        return self.control.call(*words), self.ours(*words, client=self.our_control)

    @staticmethod
    def _figures(info: bytes) -> dict[str, str]:
        """INFO as a table, without what depends on the time that something took.

        `subexpiry` is left out too.  Redis counts a hash there until its first deadline, even if that was taken away.
        """
        text = re.sub(r"usec=[^,]*,usec_per_call=[^,]*,|,avg_ttl=\d+|,subexpiry=\d+", "", info.decode())
        return dict(line.split(":", 1) for line in text.split("\r\n") if ":" in line)

    def _real_log(self) -> Iterator[bytes]:
        for words in parsed(self.log.read()):
            if words[0].upper() == b"SELECT":
                self.database = int(words[1])
            else:
                yield entry(self.database, words)


def log_of(ours: Redis) -> Iterator[bytes]:
    """Yield the entries that our server has written to its log since it was last asked."""
    units, ours.written[:] = ours.written[:], []
    for unit in units:
        entries = [entry(database, words) for database, words in unit]
        yield from entries if len(entries) == 1 else [b"MULTI", *entries, b"EXEC"]


def in_both_logs(log: Sequence[bytes]) -> list[bytes]:
    """Return the entries of one request without those that only we write: a new consumer, a repeated delivery, and the
    position of a group after a claim.

    Redis 7.2 gets these wrong after a crash.  tests/miniredis/commands/test_stream_log.py checks what is left out here.
    """
    kept = [one for one in log if not ONLY_OURS.fullmatch(one)]
    if any(b" XCLAIM " in one for one in kept):
        kept = [one for one in kept if b" XGROUP SETID " not in one]
    return kept[1:-1] if len(kept) < len(log) and kept[:1] == [b"MULTI"] and len(kept) <= 3 else kept


def parsed(data: bytes) -> list[list[bytes]]:
    """Every value in `data`."""
    reader = hiredis.Reader()
    reader.feed(data)
    return list(iter(reader.gets, False))


def events(told: bytes) -> list[bytes]:
    """The messages of __keyevent channels in `told`, as `0__:expired key`."""
    return [b"%b %b" % (channel.partition(b"@")[2], key) for _, _, channel, key in parsed(told)]


def entry(database: int, words: Sequence[bytes]) -> bytes:
    """One command of a log; its name may be spelled in any way."""
    name = words[0].upper()
    return name if name in (b"MULTI", b"EXEC") else b" ".join([b"%d" % database, name, *words[1:]])


def unwrapped(entries: Iterable[bytes]) -> list[bytes]:
    """Return `entries` sorted, without MULTI and EXEC."""
    return sorted(one for one in entries if one not in (b"MULTI", b"EXEC"))


def alike(theirs: Sequence[bytes], mine: Sequence[bytes]) -> bool:
    """Whether two lists are equal; moments in them may be up to a second apart."""
    return theirs == mine or (
        len(theirs) == len(mine) and all(same_words(*pair) for pair in zip(theirs, mine, strict=True))
    )


def same_words(theirs: bytes, mine: bytes) -> bool:
    """Whether two entries of a log are equal; moments in them may be up to a second apart."""
    pairs = zip(theirs.split(b" "), mine.split(b" "), strict=False)
    return theirs.count(b" ") == mine.count(b" ") and all(
        one == other
        or (one.isdigit() and other.isdigit() and int(one) > CLOCK_MS and abs(int(one) - int(other)) < 1000)
        for one, other in pairs
    )
