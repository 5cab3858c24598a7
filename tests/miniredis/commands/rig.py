"""What tests of lists, sets, hashes and SORT look at: replies in RESP2, encodings, events, the log."""

from copy import copy

from miniredis.command import find
from miniredis.values.streams import Stream
from tests.miniredis.engine_fixtures import Redis

WRONG_TYPE = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
SYNTAX = b"-ERR syntax error\r\n"
NOT_AN_INTEGER = b"-ERR value is not an integer or out of range\r\n"


def bulk(word: str | bytes) -> bytes:
    data = word if isinstance(word, bytes) else word.encode()
    return b"$%d\r\n%b\r\n" % (len(data), data)


def array(*words: str | bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(map(bulk, words))


def words(reply: bytes) -> list[bytes]:
    """Return the bulk strings of a flat array or set, in order.  They must not contain line ends."""
    return reply.split(b"\r\n")[2::2]


def encoding(redis: Redis, key: str) -> str:
    return redis("OBJECT", "ENCODING", key).split(b"\r\n")[1].decode()


def events(redis: Redis) -> list[tuple[str, bytes]]:
    """Return a list that collects the engine's keyspace events from now on, as (event, key)."""
    told: list[tuple[str, bytes]] = []

    def notify(event: str, key: bytes, database: int) -> None:
        if event not in ("keymiss", "new"):
            told.append((event, key))

    redis.engine.notifying = True
    redis.engine.notify = notify  # type: ignore[method-assign]
    return told


def logged(redis: Redis) -> list[list[bytes]]:
    """Return the requests logged since the last call, whatever unit they were in."""
    requests = [list(request) for unit in redis.written for _, request in unit]
    redis.written.clear()
    return requests


def data_of(redis):
    """Return each key with its expiry time and its value.  Of a stream, that includes the counters and the groups."""
    found = {}
    for key, value, at_ms in redis.client.database.items():
        if type(value) is Stream:
            counters = value.first_id, value.last_id, value.max_deleted_id, value.entries_added
            found[key] = at_ms, list(value.items()), counters, groups_of(redis, key)
        else:
            found[key] = at_ms, copy(value)
    return found


def filled(*pairs: str | int | float, key: str = "z", **settings) -> Redis:
    redis = Redis(**settings)
    redis("ZADD", key, *pairs)
    redis.written.clear()
    return redis


def scores(redis: Redis, key: str = "z") -> bytes:
    return redis("ZRANGE", key, 0, -1, "WITHSCORES")


def replayed(redis, into=None):
    """Return a server, by default a new one, that has loaded the log of `redis`."""
    again = into or Redis()
    again.advance((redis.clock.us - again.clock.us) // 1000)
    again.engine.loading = True
    for unit in redis.written:
        for _, request in unit:
            again.engine.call(again.client, find(request, again.engine.commands), request)
    again.engine.loading = False
    return again


def groups_of(redis, key):
    """Return the groups at `key`, without the times at which their consumers were seen."""
    stream = redis.client.database.values[key]
    return {
        group.name: (
            group.last_id,
            group.entries_read,
            sorted(group.consumers),
            {entry_id: (one.consumer.name, one.at_ms, one.count) for entry_id, one in group.pending.items()},
        )
        for group in getattr(stream, "groups", {}).values()
    }
