"""Each accepted setting has an effect, or is harmless and named in the log.  What a server saves, it can start on.

A setting has an effect if code that acts reads it (settings/reads.py).  settings/NAME.py says what is special about a
server, with the classes of settings/tables.py.
"""

import asyncio
import re
from importlib import import_module

import pytest
from click.testing import CliRunner

from chaos.planted import Change
from cli.main import main
from kvstore.api.buckets import set_properties
from mini_infra.servers import FIXTURES
from mini_infra.testing import ServerError
from minirabbit.settings.listening import tls_of
from serving.config import Given, SettingError
from tests.contracts.each_server import REQUIRED, ROWS, declared, each_server, started
from tests.contracts.settings.tables import excused, given_name, matching, options_of, other_text, other_values

PROTECTS = re.compile(
    r"auth|acl|login|pass(word)?\b|secret|credential|user|protect|secur|ssl|tls|sasl|cert|trust|cors"
    r"|limit|quota|max|throttl|sync|flush|checksum|sanitize|min.(isr|replicas)|replication.factor"
)
"""Words in the names of settings for authentication, TLS, rights, limits and durability."""

RUNNING = {
    f"{row.name}: {name}": (row, table)
    for row in ROWS
    for name, table in (declared(row, "RUNNING", "settings") or {}).items()
}


def about(row):
    return import_module(f"tests.contracts.settings.{row.name}")


def unread(source, reads):
    """Return the settings that no acting code reads.  `reads` has the ways in which each may be read."""
    return {name for name, ways in reads.items() if not any(source.uses(*way) for way in ways)}


def named_in(log):
    """Return the settings that a log calls without effect."""
    lists = re.findall(r"Without effect here.*: (.*)", log)
    return {name for names in lists for name in names.strip("'").split(", ")}


# Effect


def options_that_nobody_reads(row, changed=None):
    code = about(row).SOURCE
    source, options = code.source(changed), {each.name: each for each in options_of(row).options if each.effect}
    names = unread(source, {name: code.reads_of(option) for name, option in options.items()})
    excused(names, code.elsewhere)
    for patterns, file in code.elsewhere.items():
        for name in matching(patterns, names):
            words = options[name].attribute, re.sub(r"\.\$.*", "", name).rpartition(".")[2]
            if any(source.uses(word, f"{file}: .*") for word in words):
                names.remove(name)
    return names - excused(names, code.not_read)


@pytest.mark.heavy
@each_server
def test_each_setting_that_is_said_to_work_is_read(row):
    assert options_that_nobody_reads(row) == set()
    source = about(row).SOURCE.source()
    assert {(table, name) for table, reads in about(row).TABLES.items() for name in unread(source, reads)} == set()


@pytest.mark.processes
@each_server
def test_the_log_names_each_option_without_effect(row):
    table = options_of(row)
    values = other_values(
        table, [each for each in table.options if not (each.effect or each.lacking)], about(row).VALUES
    )
    with started(row, values) as server:
        assert named_in(server.log) == set(values)


# Protections


@each_server
def test_an_option_without_effect_protects_nothing(row):
    silent = [option.name for option in options_of(row).options if not (option.effect or option.lacking)]
    suspects = set(filter(PROTECTS.search, silent))
    assert suspects - excused(suspects, about(row).HARMLESS) == set()


@pytest.mark.processes
@each_server
def test_a_protection_that_is_missing_refuses_the_start_and_says_why(row):
    table = options_of(row)
    lacking = [(option, other_text(option, about(row).VALUES)) for option in table.options if option.lacking]
    for option, text in lacking:
        with pytest.raises(SettingError, match=re.escape(option.lacking)):
            table.load([Given(given_name(option), [text], "")])
    for option, text in lacking[:1]:  # the program does what its table says
        with pytest.raises(ServerError, match=re.escape(option.lacking)), started(row, {given_name(option): text}):
            pass


# Settings that change while the server runs, and what it saves


def wrongly_named(row, table, log):
    """Return the settings that are neither read nor named in the log, and those that are both."""
    names = unread(about(row).SOURCE.source(), table.reads)
    return (names - excused(names, table.not_read)) ^ named_in(log)


@each_server
def test_a_server_says_which_settings_its_clients_change(row):
    assert isinstance(about(row).RUNNING, dict)


@pytest.mark.processes
@pytest.mark.parametrize(("row", "table"), RUNNING.values(), ids=RUNNING)
def test_a_changed_setting_is_read_or_named_and_the_server_starts_on_what_it_saved(row, table):
    with (table.fixture or row.fixture)(REQUIRED.get(row.name)) as server:
        before = table.read_back(server)
        assert [name for name, is_refused in table.refusals(server) if not is_refused] == []
        table.change(server)
        changed = table.read_back(server)
        assert changed != before
        assert wrongly_named(row, table, server.log) == set()
        table.save(server)
        server.stop()
        server.restart()
        assert table.read_back(server) == changed
        assert "Traceback" not in server.log


@pytest.mark.processes
@each_server
def test_a_server_starts_on_the_example_that_it_prints(row):
    printed = CliRunner().invoke(main, [row.name, "example"])
    assert (printed.exit_code == 0) == hasattr(about(row), "on_example")
    if printed.exit_code == 0:
        with about(row).on_example(printed.stdout) as server:
            assert not re.search("warning|error|Without effect", server.log.partition("Ready to accept")[0])


# Planted bugs


def row_of(name):
    return next(row for row in ROWS if row.name == name)


@pytest.mark.heavy
def test_the_contract_notices_a_limit_that_is_only_logged():
    fault = Change(
        tls_of,
        'setting("depth") < DEPTH_MAX:\n        limit_depth(context, setting("depth"))',
        'True:\n    logger.info("The depth is %d", setting("depth"))',
    )
    path, _, _, text = fault.texts()
    groups = ("ssl_options", "management.ssl", "prometheus.ssl")
    assert options_that_nobody_reads(row_of("rabbit"), {path: text}) == {f"{group}.depth" for group in groups}


async def test_the_contract_notices_a_property_that_is_kept_silently(caplog):
    (row, table), server = RUNNING["kv: bucket properties"], FIXTURES["kv"]()
    caplog.set_level("INFO")
    with Change(set_properties, "name not in KNOWN", "False").applied():
        async with server.in_process():
            await asyncio.to_thread(table.change, server)
    assert "small_vclock" in wrongly_named(row, table, caplog.text)
