"""`mini bench redis-commands` covers the data commands, and notices a wrong reply.  Its figures are not judged here."""

import json
import os
from collections import Counter
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import miniredis.commands  # noqa: F401  fills the table
from bench.redis.commands import cells, report, sweep
from bench.redis.commands.cells import CELLS, Cell, Row
from bench.redis.commands.data import ARGUMENTS, LARGE, SMALL, STORED, Data
from bench.redis.commands.replies import any_order, difference, exact, only_type
from bench.redis.connection import Replies
from cli.main import main
from miniredis.command import COMMANDS
from tests.systems import only_linux
from tooling.processes.redis import mini_redis, redis_server, redis_server_binary

WITHOUT_A_CELL = {
    "Redis 7.4 does not have it": "DELEX DIGEST HGETDEL HGETEX HSETEX",
    "it is for debugging": "PFDEBUG PFSELFTEST LOLWUT MONITOR",
    "a child process does the work of SAVE": "BGSAVE BGREWRITEAOF",
    "`mini bench redis-data` measures it": "MIGRATE RESTORE-ASKING",
    "it is for replication": "REPLICAOF SLAVEOF PSYNC SYNC REPLCONF ROLE WAIT WAITAOF",
    "it is for a cluster": "CLUSTER ASKING READONLY READWRITE",
    "it touches no data": "ACL AUTH COMMAND FUNCTION LASTSAVE LATENCY MODULE QUIT RESET SHUTDOWN",
}
BY_NAME = {cell.name: cell for cell in CELLS}


def test_each_command_has_a_cell_or_a_reason():
    timed = {command for cell in CELLS for command in cell.commands}
    excused = {command for names in WITHOUT_A_CELL.values() for command in names.split()}
    assert {command.name.upper() for command in COMMANDS.values()} - timed == excused


def test_each_cell_has_its_own_name():
    assert [name for name, times in Counter(cell.name for cell in CELLS).items() if times > 1] == []


def test_a_row_is_marked_only_at_sizes_that_it_has():
    assert [cell.name for cell in CELLS if not {*cell.row.daily, *cell.row.exception} <= {*cell.row.sizes}] == []


def test_the_templates_use_exactly_the_words_that_are_defined():
    used = {word for cell in CELLS for word in cell.row.words if word.islower()}
    assert used == {*STORED, *ARGUMENTS}


def test_the_data_follows_from_the_seed_and_has_unequal_lengths():
    def filling(seed):
        return list(Data(SMALL, seed).filling("hash"))

    assert filling("1") == filling("1") != filling("2")
    assert len({len(member) for member in Data(SMALL, "1").members}) > 3
    assert len(Data(LARGE, "1").text(LARGE.text_bytes)) == LARGE.text_bytes


def test_the_requests_of_a_repetition_share_their_arguments_and_its_key_is_deleted():
    repetition = sweep.draw(Row("GETDEL key", before="SET key 1"), Data(SMALL, "1"))
    key = repetition.timed[0][1]
    assert repetition == ([(b"SET", key, b"1")], [(b"GETDEL", key)], [(b"DEL", key)])


@pytest.mark.parametrize(
    ("comparison", "theirs", "ours", "text"),
    [
        (exact, [b"a", b"b"], [b"b", b"a"], "b'b' instead of b'a'"),
        (exact, [b"a"], [], "0 elements instead of 1"),
        (exact, b"1.5", b"1.50", "b'1.50' instead of b'1.5'"),
        (exact, b"1.7600053434970331e+9", b"1760005343.497033", None),
        (exact, b"1.7600053434970331e+9", b"1760005343.497034", "b'1760005343.497034' instead of b'1760005343.497033'"),
        (any_order, [b"a", b"b"], [b"b", b"a"], None),
        (any_order, [b"a", b"b"], [b"c", b"a"], "b'c' instead of b'b'"),
        (only_type, 1, 2, None),
        (only_type, 1, b"1", "<class 'bytes'> instead of <class 'int'>"),
    ],
)
def test_replies_are_compared(comparison, theirs, ours, text):
    assert difference(Replies(b"theirs", [theirs]), Replies(b"ours", [ours]), comparison) == text


def test_a_status_differs_from_a_string_with_the_same_text():
    assert difference(Replies(b"+OK\r\n", [b"OK"]), Replies(b"$2\r\nOK\r\n", [b"OK"]), exact)


def test_the_report_has_the_geometric_mean_and_the_worst_cells_of_each_kind():
    results = sweep.Results(5, 1, {"small": SMALL})
    for name, our_us in (("PING, small", 5.0), ("LCS paragraphs, small", 2.0), ("SAVE streams, small", 100.0)):
        results.cpu_us[BY_NAME[name]] = {"redis-server": 1.0, "mini": our_us}
    rows = [[text.strip() for text in line.split("|")[1:-1]] for line in report.lines(results)]
    assert ["all", "3", "0.100", "1", "0", "1", "0", "1", "0"] in rows
    assert ["PING, small", "1.00", "5.00", "0.200", "daily", "rate >=0.25 of redis-server SHORT"] in rows
    assert ["LCS paragraphs, small", "1.00", "2.00", "0.500", "rate >=0.1 of redis-server ok"] in rows
    assert ["SAVE streams, small", "1.00", "100", "0.010", "exception"] in rows


def bench(*options):
    return CliRunner().invoke(main, ["bench", "redis-commands", "--rounds", "2", "--scale", "0.2", *options])


@pytest.mark.processes
@only_linux
def test_some_cells_are_measured_on_both_servers(tmp_path):
    cores = os.sched_getaffinity(0)
    file = tmp_path / "figures.json"
    chosen = "^(GET string|RESTORE hash|PUBLISH to a subscriber|ZREMRANGEBYSCORE zset lower_half),"
    result = bench("--cells", chosen, "--all", "--json", str(file))
    assert result.exit_code == 0, result.output
    measured = json.loads(file.read_text())["cells"]
    assert len(measured) == 8
    assert all(cell["cpu_us"][name] > 0 for cell in measured.values() for name in ("redis-server", "mini"))
    assert all(f"| {name}" in result.output for name in measured)
    assert os.sched_getaffinity(0) == cores


@pytest.mark.processes
@only_linux
def test_a_wrong_reply_and_an_error_are_faults_and_a_missing_command_is_named(monkeypatch):
    rows = (Row("CONFIG GET PORT"), Row("INCR string"), Row("TELEPORT"), Row("PING"))
    monkeypatch.setattr(cells, "CELLS", [Cell("server", row, "small") for row in rows])
    monkeypatch.setitem(sweep.SERVERS, "mini", redis_server)
    result = bench()
    assert result.exit_code == 1
    assert "- FAULT: CONFIG GET PORT, small: mini has replied" in result.output
    assert "- FAULT: INCR string, small: a request has failed: ERR value is not an integer" in result.output
    assert "lacks TELEPORT" in result.output
    assert "| PING, small" in result.output


@pytest.mark.processes
def test_another_mini_does_not_import_our_packages(tmp_path):
    other = tmp_path / "mini"
    record = tmp_path / "path"
    other.write_text(f'#!/bin/sh\necho "[$PYTHONPATH]" > {record}\nshift 2\nexec {redis_server_binary()} "$@"\n')
    other.chmod(0o755)
    with mini_redis(mini=str(other)):
        assert record.read_text() == "[]\n"


@pytest.mark.parametrize(("pattern", "text"), [("(", "not a regular expression"), ("NOTHING", "no cell matches")])
def test_a_pattern_must_match_a_cell(pattern, text):
    result = bench("--cells", pattern)
    assert result.exit_code == 2
    assert text in result.output


def test_a_system_that_cannot_pin_a_process_is_refused(monkeypatch):
    monkeypatch.setattr(sweep, "sys", SimpleNamespace(platform="darwin"))
    result = bench()
    assert result.exit_code == 1
    assert "this benchmark needs Linux" in result.output
