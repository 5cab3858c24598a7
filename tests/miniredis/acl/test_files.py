"""Users in redis.conf and in an ACL file: what is read, what refuses the start, and what is written back."""

import pytest

from miniredis.acl import selectors
from miniredis.settings.options import OPTIONS
from serving.config import SettingError
from serving.readers import read_redis_conf
from tests.miniredis.acl.rig import server_of
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.rig import started
from tests.oracles.real_redis import RawClient, real_redis
from tooling.processes.redis import mini_redis

RULES = "on >pw ~jobs:* %R~it's &news +@stream -xdel +select|1 (+get ~config:*)"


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


@pytest.mark.processes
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


@pytest.mark.processes
def test_a_missing_acl_file_refuses_the_start(tmp_path):
    code, output = started("--dir", str(tmp_path), "--aclfile", "users.acl")
    assert (code, "opening file 'users.acl': No such file or directory" in output) == (1, True)


@pytest.mark.processes
@pytest.mark.parametrize("save", ["CONFIG REWRITE", "ACL SAVE"])
@pytest.mark.parametrize(
    "rules", [["%R~*", "%W~*", "~foo"], ["(%RW~* ~foo)"], ["(~bar))"], ['("~it\'s" "&a\\"\\\\)" +select|1))']]
)
def test_unusual_rules_are_saved_so_that_both_servers_read_them(tmp_path, save, rules):
    path, users = tmp_path / "redis.conf", tmp_path / "users.acl"
    users.touch()
    path.write_text(f"aclfile {users}\n" if save == "ACL SAVE" else "")
    redis = server_of(path)
    assert (redis.ask("ACL SETUSER u", *rules), redis.ask(save)) == ("OK", "OK")
    assert server_of(path).engine.acl.users == redis.engine.acl.users
    with real_redis("--include", str(path)) as real:
        assert b"\r\nu\r\n" in real.call(b"ACL", b"USERS")


@pytest.mark.parametrize(
    ("password", "line", "first", "then"),
    [("", "nopass", "ACL SAVE", "CONFIG REWRITE"), ("old", ">old", "CONFIG REWRITE", "ACL SAVE")],
)
def test_a_password_is_not_saved_beside_an_open_default_user(tmp_path, caplog, password, line, first, then):
    config, users = tmp_path / "redis.conf", tmp_path / "users.acl"
    config.write_text(f'aclfile {users}\nrequirepass "{password}"\n')
    users.write_text(f"user default on {line} ~* &* +@all\n")
    before = config.read_text(), users.read_text()
    redis = server_of(config)
    redis.ask("AUTH default old")
    redis.ask("CONFIG SET requirepass", "" if password else "new")
    refusal = redis.ask(then)
    assert refusal.startswith("ERR ") and f"run {first} first" in refusal + caplog.text
    assert (config.read_text(), users.read_text()) == before
    assert (redis.ask(first), redis.ask(then)) == ("OK", "OK")
    assert server_of(config).engine.acl.lines() == redis.engine.acl.lines()


@pytest.mark.parametrize("included", [True, False])
@pytest.mark.parametrize("change", ["ACL SETUSER u off", "ACL DELUSER u"])
def test_a_user_that_is_defined_elsewhere_is_not_written_twice_and_may_not_change(tmp_path, included, change):
    path, arguments = tmp_path / "redis.conf", () if included else ("--user", "u", "on", ">x", "+get")
    (tmp_path / "users.conf").write_text("user u on >x +get\n" * included)
    path.write_text("include users.conf\n")
    redis = server_of(path, *arguments)
    assert (redis.ask("ACL SETUSER v on >x +get"), redis.ask("CONFIG REWRITE")) == ("OK", "OK")
    saved = redis.engine.acl.lines()
    redis.ask(change)
    assert "the user 'u' has changed" in redis.ask("CONFIG REWRITE")
    assert server_of(path, *arguments).engine.acl.lines() == saved


def test_an_acl_file_may_have_comments(tmp_path):
    config, users = tmp_path / "redis.conf", tmp_path / "users.acl"
    config.write_text(f"aclfile {users}\n")
    users.write_text("# the worker\n  #user old on\nuser bob on +module|load -module|unload +module|list\n")
    assert server_of(config).ask("ACL USERS") == ["bob", "default"]


def test_the_commands_of_a_category_are_looked_up_once_for_all_users(monkeypatch):
    redis = Redis()
    redis.ask("ACL SETUSER first +@read -@dangerous")
    monkeypatch.delattr(selectors, "commands_in")
    assert redis.ask("ACL SETUSER second ~* +@read -@dangerous") == "OK"
    assert [redis.ask(f"ACL DRYRUN second {line}") == "OK" for line in ("GET k", "KEYS *")] == [True, False]
