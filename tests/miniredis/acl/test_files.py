"""Users in redis.conf and in an ACL file: what is read, what refuses the start, and what is written back."""

import pytest

from lab.peers import mini_redis
from miniredis.machine import Machine
from miniredis.options import OPTIONS
from serving.config import SettingError
from serving.readers import read_redis_conf
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.test_main import started
from tests.oracles.real_redis import RawClient, real_redis

RULES = "on >pw ~jobs:* %R~it's &news +@stream -xdel +select|1 (+get ~config:*)"


def server_of(path):
    """Return an engine that has started from the configuration file at `path`."""
    loaded = OPTIONS.load(read_redis_conf(path.read_text()))
    redis = Redis(user=loaded.user, requirepass=loaded.requirepass, aclfile=loaded.aclfile)
    redis.engine.host = Machine(redis.engine.settings, str(path), lambda wish: False)
    if loaded.aclfile:
        redis.engine.acl.load_file()
    return redis


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ("user a on >secret +nope", "Unknown command or category"),
        ("user a on secret", "Syntax error"),
        ("user a (+get", "Unmatched parenthesis"),
        ('user "a b" on', "Spaces not allowed"),
        ("user a on\nuser a off", "Duplicate user found"),
        ("aclfile users.acl\nuser a on", "not in both places"),
        ("requirepass secret\nuser default on nopass ~* &* +@all", "takes it away"),
    ],
)
def test_a_wrong_user_line_refuses_the_start_and_shows_no_password(lines, reason):
    with pytest.raises(SettingError) as refused:
        OPTIONS.load(read_redis_conf(lines))
    assert reason in refused.value.reason and "secret" not in refused.value.reason
    assert (refused.value.where, refused.value.value) == (f"redis.conf, line {len(lines.splitlines())}", "(secret)")


@pytest.mark.parametrize("default", ["requirepass old", "user default on >old ~* &* +@all"])
@pytest.mark.parametrize(
    "change",
    [f"ACL SETUSER new {RULES}", "ACL DELUSER bob", "CONFIG SET requirepass new", "ACL SETUSER default nopass"],
)
def test_after_config_rewrite_the_next_start_has_the_same_users(tmp_path, default, change):
    path = tmp_path / "redis.conf"
    path.write_text(f"{default}\nUSER bob on >pw +psync +replconf\n")
    redis = server_of(path)
    before = redis.engine.acl.lines()
    assert [redis.ask(line) in ("OK", 1) for line in ("AUTH old", change, "CONFIG REWRITE")] == [True] * 3
    assert server_of(path).engine.acl.lines() == redis.engine.acl.lines() != before


def test_config_rewrite_leaves_unchanged_users_as_their_owner_wrote_them(tmp_path):
    path, text = tmp_path / "redis.conf", "# the worker\nuser bob on >pw allkeys\n# the end\n"
    path.write_text(text)
    assert (server_of(path).ask("CONFIG REWRITE"), path.read_text()) == ("OK", text)


def test_an_acl_file_travels_to_the_real_server_and_back(tmp_path):
    def answers(client):
        requests = [
            b"XLEN jobs:1",
            b"XDEL jobs:1 1",
            b"XLEN x",
            b"GET config:a",
            b"GET jobs:1",
            b"SELECT 1",
            b"SELECT 0",
        ]
        assert (client.call(b"ACL", b"SAVE"), client.call(b"AUTH", b"alice", b"pw")) == (b"+OK\r\n", b"+OK\r\n")
        return [not client.call(*request.split()).startswith(b"-NOPERM") for request in requests]

    path, allowed = tmp_path / "users.acl", [True, False, False, True, False, True, False]
    path.write_text(f"\ufeffuser alice  {RULES}\r\n\r\n")
    path.chmod(0o640)
    with mini_redis("--aclfile", str(path)) as peer:
        assert answers(RawClient(peer.port)) == allowed
    assert (path.stat().st_mode & 0o777, ">pw" in path.read_text()) == (0o640, False)
    with real_redis("--aclfile", str(path)) as real:
        assert answers(real) == allowed
    with mini_redis("--aclfile", str(path)) as peer:
        assert answers(RawClient(peer.port)) == allowed


def test_acl_load_takes_all_of_a_file_or_nothing_and_keeps_requirepass(tmp_path):
    config, path = tmp_path / "redis.conf", tmp_path / "users.acl"
    config.write_text(f"aclfile {path}\nrequirepass secret\n")
    path.write_text("user alice on nopass\n")
    redis = server_of(config)
    client = redis.connect()
    assert (redis.ask("AUTH secret"), redis.ask("AUTH alice x", client=client)) == ("OK", "OK")
    path.write_text("user bob on\nuser carol password\n")
    assert redis.ask("ACL LOAD").startswith(f"ERR {path}:2: Syntax error. ")
    assert (redis.ask("ACL USERS"), client.closing) == (["alice", "default"], None)
    path.write_text("user bob on\n")
    assert (redis.ask("ACL LOAD"), redis.ask("ACL USERS"), client.closing) == ("OK", ["bob", "default"], "ACL")
    assert redis.ask("PING", client=redis.connect()) == "NOAUTH Authentication required."


def test_a_missing_acl_file_refuses_the_start(tmp_path):
    code, output = started("--dir", str(tmp_path), "--aclfile", "users.acl")
    assert (code, "opening file 'users.acl': No such file or directory" in output) == (1, True)
