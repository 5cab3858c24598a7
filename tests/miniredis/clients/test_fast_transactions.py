"""The fast path queues the commands of a transaction.  Replies, counters and the log are those of the plain path."""

from unittest.mock import Mock

import pytest

from miniredis.clients import fast
from miniredis.clients.plain_path import UNQUEUED
from miniredis.command import COMMANDS, Flag
from tests.miniredis.cluster.bench import Bench
from tests.miniredis.engine_fixtures import Redis

REVOKED = "-NOPERM ACLs rules changed"
ABORTED = "-EXECABORT Transaction discarded because of"

# The lines that begin with `!` come from another client.  Each story ends with a part of the reply to its last line.
STORIES = {
    "no error": ("MULTI; SET a 1; incr a; GeT a; PING; SELECT 1; GET a; EXEC", "*6\r\n+OK\r\n:2\r\n$1\r\n2\r\n+PONG"),
    "only data commands": ("MULTI; SET a 1; INCR a; EXPIRE a 9; LRANGE l 0 1; EXEC", "*4\r\n+OK\r\n:2\r\n:1\r\n*0"),
    "empty": ("MULTI; EXEC", "*0"),
    "discarded": ("MULTI; SET a 1; DISCARD; GET a", "$-1"),
    "reset": ("MULTI; SET a 1; RESET; GET a", "$-1"),
    "a command fails": ("MULTI; SET a x; INCR a; LPUSH a 1; SET b 1; EXEC", "kind of value\r\n+OK"),
    "too few arguments": ("MULTI; SET a 1; GET; SET b 1; EXEC", ABORTED),
    "an unknown command": ("MULTI; SET a 1; NONSENSE; EXEC", ABORTED),
    "a command that may not be queued": ("MULTI; SET a 1; SAVE; EXEC", ABORTED),
    "nested": ("MULTI; MULTI; WATCH a; SET a 1; EXEC", "*1\r\n+OK"),
    "a watched key changes": ("WATCH a; MULTI; SET b 1; !SET a 1; SET c 1; EXEC", "*-1"),
    "a command would block": ("MULTI; BLPOP l 0; EXEC", "*1\r\n*-1"),
    "a client is woken": ("!BLPOP l 0; MULTI; RPUSH l 1 2; LLEN l; EXEC", "*2\r\n:2\r\n:2"),
    "a forbidden key": ("ACL SETUSER app resetkeys ~a; MULTI; SET a 1; SET b 1; EXEC", ABORTED),
    "a command is revoked": ("MULTI; SET a 1; !ACL SETUSER app -set; EXEC", REVOKED),
    "a command is revoked while queueing": ("MULTI; SET a 1; !ACL SETUSER app -set; SET b 1; EXEC", ABORTED),
    "a key is revoked": ("MULTI; SET a 1; SET b 1; !ACL SETUSER app resetkeys ~a; EXEC", f"+OK\r\n{REVOKED}"),
    "a channel is revoked": ("MULTI; PUBLISH c 1; !ACL SETUSER app resetchannels; EXEC", REVOKED),
    "the transaction revokes a command": ("MULTI; SET a 1; ACL SETUSER app -set; SET b 1; EXEC", REVOKED),
    "the transaction changes the user": ("ACL SETUSER b on nopass; MULTI; AUTH b x; SET a 1; EXEC", REVOKED),
    "memory becomes full": ("MULTI; SET a 1; !CONFIG SET maxmemory 1; EXEC", f"{ABORTED}: OOM"),
    "memory is full while queueing": ("MULTI; GET a; !CONFIG SET maxmemory 1; GET b", "-OOM"),
    "a failover": ("MULTI; SET a 1; !REPLICAOF 127.0.0.1 1; EXEC", f"{ABORTED}: READONLY"),
    "a failover while queueing": ("MULTI; GET a; !REPLICAOF 127.0.0.1 1; GET b; SET a 1", "-READONLY"),
    "too few replicas": ("MULTI; SET a 1; !CONFIG SET min-replicas-to-write 1; EXEC", f"{ABORTED}: NOREPLICAS"),
    "a pause": ("MULTI; SET a 1; !CLIENT PAUSE 1000 WRITE; SET b 1; EXEC; !CLIENT UNPAUSE; GET b", "$1\r\n1"),
    "a monitor": ("MULTI; SET a 1; !MONITOR; SET b 1; EXEC", "*2\r\n+OK\r\n+OK"),
}


def outcome(story, fast_paths):
    """Return the replies from the last to the first, the log, and what the server tells of itself."""
    redis = Redis(fast_paths=fast_paths)
    other = redis.connect()
    observer = redis.connect()
    redis.ask("ACL SETUSER app on nopass ~* &* +@all")
    redis.ask("AUTH app x")
    seen = []
    for line in story.split("; "):
        client = other if line.startswith("!") else redis.client
        reply = redis(*line.removeprefix("!").split(), client=client)
        seen += [redis.said(other), redis.client.last_command, reply]
    counters = redis.ask("INFO stats commandstats errorstats latencystats keyspace clients", client=observer)
    return *reversed(seen), redis.written, sorted(counters.splitlines()), redis.ask("ACL LOG", client=observer)


@pytest.mark.heavy
@pytest.mark.parametrize(("story", "expected"), STORIES.values(), ids=STORIES)
def test_a_transaction_has_the_same_outcome_on_both_paths(story, expected):
    on_fast_path = outcome(story, True)
    assert on_fast_path == outcome(story, False)
    assert expected in on_fast_path[0].decode()


@pytest.mark.parametrize("fast_paths", [True, False])
@pytest.mark.parametrize("last", ["EXEC", "SET foo 2"])
def test_a_slot_that_moves_after_multi_redirects_the_transaction(fast_paths, last):
    node = Bench("e", fast_paths=fast_paths)
    node.wait(3000)
    redis = node.redis
    slot = redis.ask("CLUSTER KEYSLOT foo")
    assert [redis.ask(line) for line in ("MULTI", "SET foo 1")] == ["OK", "QUEUED"]
    assert redis.ask(f"CLUSTER SETSLOT {slot} NODE {'a' * 40}", client=redis.connect()) == "OK"
    assert (redis.ask(last), len(redis.engine.databases[0])) == ("MOVED 12182 127.0.0.1:97", 0)


@pytest.mark.parametrize(("read", "checks"), [("GET a", 0), ("BLPOP l 0", 1)])
def test_only_an_unusual_exec_takes_the_plain_path_and_is_checked(monkeypatch, read, checks):
    redis = Redis()
    monkeypatch.setattr(fast, "run_checked", Mock(wraps=fast.run_checked))
    redis.engine.acl.check = Mock(wraps=redis.engine.acl.check)
    assert [redis.ask(line) for line in ("MULTI", "SET a 1", read, "EXEC")][-1][0] == "OK"
    assert (fast.run_checked.call_count, redis.engine.acl.check.call_count) == (checks, checks)


def test_each_command_that_must_not_be_queued_needs_the_session():
    """The fast path recognises these commands by that."""
    special = [row for row in COMMANDS.values() if row.name in UNQUEUED or Flag.NO_MULTI in row.flags]
    assert special and [row.name for row in special if not row.takes_session] == []


def test_a_transaction_on_the_fast_path_is_one_unit_at_one_time(monkeypatch):
    """Each reading of the clock takes a second here, so an ordinary pipeline would be cut, and the key would expire."""
    redis = Redis()
    redis.client.connection = Mock()
    for line in ("MULTI", "SET a 1 PX 10", *["INCR n"] * 10, "GET a"):
        redis.ask(line)

    def slow_clock():
        redis.clock.us += 1_000_000
        return redis.clock.us

    monkeypatch.setattr(redis.clock, "monotonic_us", slow_clock)
    assert redis.ask("EXEC") == ["OK", *range(1, 11), "1"]
    assert [len(unit) for unit in redis.written] == [11]
