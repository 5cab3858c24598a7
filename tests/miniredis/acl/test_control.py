"""Permissions in cases that the comparer's single connection misses: other clients, pipelines, waiting, and the log."""

from random import Random

import pytest

from miniredis.command import COMMANDS, READONLY, WRITE
from miniredis.introspection.facts import keys_and_flags, names_keys
from miniredis.introspection.usage import arguments_of
from tests.miniredis.acl.rig import NO_KEY, alice
from tests.miniredis.engine_fixtures import NOTHING, Redis
from tests.miniredis.persistence.persistent_engine import killed_and_started, new_disk, started
from tests.oracles.generators import usage

NO_AUTH = "NOAUTH Authentication required."


@pytest.fixture
def redis():
    return Redis()


@pytest.mark.parametrize("change", [b"AUTH alice pw", b"ACL SETUSER default resetkeys"])
def test_a_change_holds_for_the_next_request_of_the_same_pipeline(redis, change):
    alice(redis, "+@all ~a")
    redis.client.run([[b"GET", b"k"], change.split(), [b"GET", b"k"], [b"gEt", b"k"]])
    assert redis.heard(redis.client) == (None, "OK", NO_KEY, NO_KEY)


@pytest.mark.parametrize("rule", [b"resetkeys", b"-set"])
def test_a_user_with_a_key_pattern_loses_a_permission_within_a_pipeline(redis, rule):
    client = alice(redis, "+@all ~app:*")
    client.run([[b"SET", b"app:1", b"old"], [b"ACL", b"SETUSER", b"alice", rule], [b"SET", b"app:1", b"new"]])
    assert redis.heard(client)[-1].startswith("NOPERM")
    assert redis.ask("GET app:1") == "old"


def test_only_the_refused_requests_of_a_user_with_a_key_pattern_take_the_plain_path(redis, monkeypatch):
    client = alice(redis, "+@all %W~app:*")
    checked = []
    monkeypatch.setattr("miniredis.clients.fast.run_checked", lambda _, request: checked.append(b" ".join(request)))
    allowed = [b"SET app:1 v", b"MSET app:1 v app:2 v"]
    refused = [b"SET other v", b"SET app:1 v GET", b"MSET app:1 v other v", b"SET", b"PUBLISH news v", b"NOSUCH"]
    client.run([line.split() for line in allowed + refused])
    assert checked == refused


def test_a_replica_refuses_a_write_that_the_key_pattern_allows(redis):
    client = alice(redis, "+@all ~app:*")
    assert redis.ask("REPLICAOF 127.0.0.1 1") == "OK"  # this engine has no sockets
    assert redis.ask("SET app:1 v", client=client).startswith("READONLY")


@pytest.mark.parametrize(("change", "heard"), [("SETUSER alice resetkeys", NO_KEY), ("DELUSER alice", NOTHING)])
def test_a_waiting_client_gets_nothing_after_it_has_lost_the_permission(redis, change, heard):
    client = alice(redis)
    redis.ask("BLPOP jobs 0", client=client)
    redis.ask(f"ACL {change}")
    redis.ask("RPUSH jobs wash")
    assert (redis.heard(client), redis.ask("LLEN jobs")) == (heard, 1)
    assert redis.engine.stats.commands["blpop"].rejected == (heard == NO_KEY)


def test_the_client_of_a_removed_user_does_not_become_a_new_user_of_that_name(redis):
    client = alice(redis)
    redis.ask("ACL DELUSER alice")
    alice(redis)
    redis.ask("SET k v", client=client)
    assert (client.closing, redis.ask("GET k")) == ("ACL", None)


@pytest.mark.parametrize(
    ("line", "closing"),
    [
        ("SUBSCRIBE news", None),
        ("SUBSCRIBE x", "ACL"),
        ("SSUBSCRIBE x", "ACL"),
        ("PSUBSCRIBE n*", None),
        ("PSUBSCRIBE *", "ACL"),
    ],
)
def test_a_subscriber_is_closed_when_its_channel_is_taken_away(redis, line, closing):
    client = alice(redis)
    redis.ask(line, client=client)
    redis.ask("ACL SETUSER alice resetchannels &n*")
    assert (client.closing, redis.ask("PUBLISH x secret")) == (closing, 0)


@pytest.mark.parametrize("rule", ["off", ">pw"])
def test_closing_the_default_user_concerns_new_and_reset_connections(redis, rule):
    redis.ask("ACL SETUSER default", rule)
    assert redis.ask("PING", client=redis.connect()) == NO_AUTH
    assert [redis.ask(line) for line in ("PING", "RESET", "PING")] == ["PONG", "RESET", NO_AUTH]


def test_a_config_set_that_fails_leaves_the_passwords_as_they_were(redis):
    def refuse(settings):
        if settings.port == 1:
            raise ValueError("taken")

    redis.engine.settings.on_change(refuse)
    redis.ask("ACL SETUSER default >pw")
    before = redis.ask("ACL LIST")
    assert redis.ask("CONFIG SET requirepass other port 1").endswith("taken")
    assert redis.ask("ACL LIST") == before


def test_a_function_has_the_permissions_of_its_caller(redis):
    redis.ask(
        "FUNCTION LOAD", "#!lua name=l\nredis.register_function('f', function() return redis.pcall('incr', 'n') end)"
    )
    assert (
        redis.ask("FCALL f 0", client=alice(redis, "+@all"))
        == "ERR ACL failure in script: No permissions to access a key"
    )
    assert redis.ask("FCALL f 0") == 1


def test_the_acl_log_shows_that_a_user_with_a_key_pattern_was_running_a_script(redis):
    redis.ask("EVAL", "return redis.call('get', 'other')", "0", client=alice(redis, "+@all ~app:*"))
    assert b" cmd=eval " in redis("ACL", "LOG")


def test_a_rule_holds_for_a_renamed_command():
    redis = Redis(rename_command=(("GET", "FETCH"),))
    reply = redis.ask("FETCH k", client=alice(redis, "+@all ~* -get"))
    assert reply == "NOPERM User alice has no permissions to run the 'get' command"


@pytest.mark.parametrize(
    "line",
    ["GEORADIUS a 0 0 1 km STORE a STORE b", "SORT a STORE a STORE b", "XREADGROUP NOACK GROUP a streams STREAMS b >"],
)
def test_a_repeated_keyword_hides_no_key(redis, line):
    assert redis.ask(line, client=alice(redis, "+@all ~a ~STREAMS")) == NO_KEY


@pytest.mark.heavy
def test_no_command_looks_at_a_key_that_access_control_does_not_see(redis):
    """SORT is left out, because it checks its patterns itself."""
    looked_at = set()

    class Watched(dict):
        def get(self, key):
            looked_at.add(key)
            return super().get(key)

    redis.client.database.values, redis.client.in_exec = Watched(), True  # inside EXEC no command waits
    random = Random(1)
    rows = {row.name: row for parent in COMMANDS.values() for row in (parent, *parent.subcommands.values())}
    for row in rows.values():
        if row.flags & (READONLY | WRITE) and "key" in row.usage.split() and not row.name.startswith("sort"):
            assert names_keys(row), f"The row of {row.name} in KEY_SPECS says that it has no key."
            for _ in range(30):
                request = usage.spoiled(random, row, arguments_of(row.usage, 1 + row.name.count("|")))
                looked_at.clear()
                if row.accepts(len(request)):
                    redis.client.carry_out(row, request)
                    assert looked_at <= {key for key, _ in keys_and_flags(row, request)}, request


async def test_the_log_is_replayed_whatever_the_default_user_may_do():
    server = await started(new_disk(), appendonly=True)
    for line in ("RPUSH ids 1", "SET name:1 Ada", "SORT ids GET name:* STORE names"):
        server.ask(line)
    server = await killed_and_started(server, appendonly=True, user=(("default", "off"),))
    assert list(server.data()[0][b"names"]) == [b"Ada"]


def test_the_acl_log_is_bounded_and_counts_repetitions_within_a_minute():
    redis = Redis(acllog_max_len=2)
    for name, pause_ms in (("a", 0), ("b", 60_000), ("b", 60_001), ("b", 0)):
        redis.ask(f"AUTH {name} wrong")
        redis.advance(pause_ms)
    assert [(entry[9], entry[1]) for entry in redis.ask("ACL LOG")] == [("b", 1), ("b", 2)]


def test_the_slow_log_shows_no_password():
    redis = Redis(slowlog_log_slower_than=0)
    redis.ask("ACL SETUSER alice >pw")
    assert redis.ask("SLOWLOG GET")[0][3] == ["ACL", "SETUSER", "(redacted)", "(redacted)"]


def test_generated_passwords_do_not_follow_from_the_seed_of_the_engine():
    assert Redis().ask("ACL GENPASS") != Redis().ask("ACL GENPASS")


def test_the_acl_log_names_the_command_that_started_a_denied_script():
    redis = Redis()
    redis.ask("ACL SETUSER default resetkeys ~app:*")
    redis.ask("PING")
    redis("EVAL", "return redis.call('GET', 'other')", 0)
    assert b" cmd=eval " in redis("ACL", "LOG")
