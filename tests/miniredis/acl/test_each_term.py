"""Cases in which one term of an access rule decides alone, and which the comparison with Redis does not meet."""

import pytest

from tests.miniredis.acl.rig import server_of
from tests.miniredis.engine_fixtures import Redis


def with_acl_file(tmp_path, users):
    config, path = tmp_path / "redis.conf", tmp_path / "users.acl"
    config.write_text(f"aclfile {path}\n")
    path.write_text(users)
    return server_of(config), config, path


def test_acl_load_takes_a_permission_from_the_open_connections_of_the_default_user(tmp_path):
    redis, _, path = with_acl_file(tmp_path, "user default on nopass ~* &* +@all\n")
    client = redis.connect()
    assert redis.ask("SET k v", client=client) == "OK"
    path.write_text("user default on nopass ~other &* +@all\n")
    assert (redis.ask("ACL LOAD"), redis.ask("GET k", client=client)) == ("OK", "NOPERM No permissions to access a key")


def test_config_rewrite_writes_no_users_beside_an_acl_file(tmp_path):
    redis, config, _ = with_acl_file(tmp_path, "user alice on nopass\n")
    assert (redis.ask("CONFIG REWRITE"), "alice" in config.read_text()) == ("OK", False)


def test_a_quote_in_a_selector_is_saved_so_that_it_can_be_read_back(tmp_path):
    redis, config, _ = with_acl_file(tmp_path, "")
    assert (redis.ask("ACL SETUSER alice", r'("~a\"b")'), redis.ask("ACL SAVE")) == ("OK", "OK")
    assert server_of(config).engine.acl.users == redis.engine.acl.users


def test_only_the_at_sign_names_a_category():
    assert Redis().ask("ACL SETUSER alice +xadmin").endswith("Unknown command or category name in ACL")


@pytest.mark.parametrize(
    ("rules", "unchecked"), [("", {"ping"}), ("allkeys", {"ping", "get"}), ("allchannels", {"ping", "publish"})]
)
def test_a_command_is_spared_the_check_exactly_if_no_argument_can_be_forbidden(rules, unchecked):
    redis = Redis()
    redis.ask(f"ACL SETUSER alice +@all {rules}")
    table = redis.engine.acl.unchecked_commands(redis.engine.acl.users[b"alice"])
    assert {row.name for row in table.values()} & {"ping", "get", "publish"} == unchecked
