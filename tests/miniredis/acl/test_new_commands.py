"""A new command is safe before it has its rows in the tables that access control reads, and a test names each row."""

from copy import copy
from random import Random

import pytest

from miniredis.acl.selectors import CHANNEL_ARGUMENTS
from miniredis.command import COMMANDS, WRITE, command
from miniredis.commands.options import counted_keys
from miniredis.introspection import facts
from miniredis.introspection.usage import arguments_of
from tests.miniredis.acl.rig import NO_KEY, alice
from tests.miniredis.engine_fixtures import NOTHING, Redis
from tests.oracles.generators.usage import spoiled

ROWS = {row.name: row for parent in COMMANDS.values() for row in (parent, *parent.subcommands.values())}


# -- the rows of our commands


def check_key_specs(rows):
    listed = " ".join(facts.KEY_SPECS.values()).split()
    for row in rows:
        assert row.name in listed or not facts.names_keys(row), (
            f"Add `{row.name}` to KEY_SPECS in miniredis/introspection/facts.py, in the row that says where its keys are "
            f'and what it does to them (redis-server shows that for COMMAND INFO), or in the row "" if it has no keys.  '
            f'Until then it is checked as "{facts.default_key_spec(row)}".'
        )


def test_every_command_that_uses_data_has_a_key_specification():
    check_key_specs(ROWS.values())


def test_every_command_with_keys_is_in_the_category_of_its_type():
    """Otherwise a rule such as -@hash would not forbid it."""
    groups = {*facts.GROUP_CATEGORIES, "server"}
    lost = [name for name, row in ROWS.items() if facts.names_keys(row) and facts.group(row) not in groups]
    assert not lost, f"Pass `group=` for {lost}, or add their module to GROUPS in miniredis/introspection/facts.py."


def test_every_command_that_publishes_or_subscribes_has_its_channels_checked():
    with_channels = [name for name, row in ROWS.items() if "channel" in row.usage]
    lost = [name for name in with_channels if name not in CHANNEL_ARGUMENTS and "unsubscribe" not in name]
    lost = [name for name in lost if not name.startswith("pubsub|")]
    assert not lost, f"Add {lost} to CHANNEL_ARGUMENTS in miniredis/acl/selectors.py."


# -- a command without a row


@pytest.fixture
def declare(monkeypatch):
    """Return a function that declares the command NEW for one test, and returns a server that has it."""

    def declare(usage, handler=lambda db, *words: "ran", **options):
        for name in (b"NEW", b"new"):
            monkeypatch.setitem(COMMANDS, name, None)
        command(usage, WRITE, **options)(handler)
        return Redis()

    return declare


def test_the_test_of_the_table_says_what_to_add_and_where(declare):
    declare("NEW key field")
    with pytest.raises(AssertionError, match=r'Add `new` to KEY_SPECS in miniredis/.*facts\.py.*"1 RW access update"'):
        check_key_specs([COMMANDS[b"NEW"]])


@pytest.mark.parametrize(
    ("usage", "line", "keys"),
    [
        ("NEW key FIELDS numfields field [field ...]", "a FIELDS 1 f", "a"),
        ("NEW source count destination [NX]", "a 1 b NX", "a b"),
        ("NEW key [key ...] timeout", "a b c 0", "a b c"),
        ("NEW destination key value [key value ...]", "a b 1 c 2", "a b c"),
        ("NEW numkeys key [key ...]", "2 a b", "a b"),
        # Where the usage line does not give the positions, every word that may be a key counts.
        ("NEW key count [STORE destination]", "a 1 STORE b", "a STORE b"),
        ("NEW [NX] key", "NX a", "NX a"),
        ("NEW field [field ...] key", "f g a", "f g a"),
        ("NEW key [key ...] [LIMIT limit]", "a b LIMIT 1", "a b LIMIT 1"),
        ("NEW name value", "a 1", "a 1"),
    ],
)
def test_the_keys_come_from_the_usage_line(declare, usage, line, keys):
    found = declare(usage).ask(f"COMMAND GETKEYSANDFLAGS NEW {line}")
    assert found == [[key, ["RW", "access", "update"]] for key in keys.split()]


def test_the_keys_come_from_the_function_that_finds_them(declare):
    redis = declare("NEW key numkeys key [key ...] [NX]", keys=lambda words: [words[1], *counted_keys(2)(words)])
    assert redis.ask("COMMAND GETKEYS NEW a 2 b c NX") == ["a", "b", "c"]


def test_a_copy_of_any_of_our_commands_is_checked_on_the_keys_of_the_original():
    random = Random(1)
    for row in ROWS.values():
        if facts.names_keys(row) and row.find_keys is None:
            new, arguments = copy(row), arguments_of(row.usage, 1 + row.name.count("|"))
            new.name = "new"
            for request in (spoiled(random, row, arguments) for _ in range(10)):
                known, guessed = ({key for key, _ in facts.keys_and_flags(each, request)} for each in (row, new))
                assert known == guessed, request


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [("~a ~b", True), ("~x (+new ~a ~b)", True), ("~a", False), ("~b", False), ("~a %R~b", False), ("~a %W~b", False),
     ("~a (+new ~b)", False)],
)  # fmt: skip
def test_each_way_to_call_it_needs_the_permission_to_read_and_write_all_keys(declare, rules, allowed):
    redis = declare("NEW source destination value")
    client = alice(redis, f"+@all {rules}")
    assert redis.ask("NEW a b 1", client=client) == ("ran" if allowed else NO_KEY)
    assert (redis.ask("ACL DRYRUN alice NEW a b 1") == "OK") == allowed
    called = redis.ask("EVAL", "return redis.call('new', 'a', 'b', 1)", "0", client=client)
    assert called.startswith("ran" if allowed else "ERR ACL failure in script")
    assert redis.ask("EVAL", "return redis.acl_check_cmd('new', 'a', 'b', 1)", "0", client=client) == (allowed or None)
    queued = [redis.ask(line, client=client) for line in ("MULTI", "NEW a b 1")]
    assert queued == ["OK", "QUEUED" if allowed else NO_KEY]


def test_exec_checks_its_keys_again(declare):
    redis = declare("NEW key")
    client = alice(redis, "+@all ~a")
    assert [redis.ask(line, client=client) for line in ("MULTI", "NEW a")] == ["OK", "QUEUED"]
    redis.ask("ACL SETUSER alice resetkeys %R~a")
    assert redis.ask("EXEC", client=client)[0].endswith("no permission to touch the specified keys")


def test_its_keys_are_checked_again_when_it_is_woken(declare):
    redis = declare("NEW key [key ...] timeout", COMMANDS[b"BLPOP"].handler)
    client = alice(redis, "+@all ~a ~b")
    assert redis.ask("NEW a b 0", client=client) == NOTHING
    redis.ask("ACL SETUSER alice resetkeys ~a")
    redis.ask("RPUSH b 1")
    assert (redis.heard(client), redis.ask("LLEN b")) == (NO_KEY, 1)
