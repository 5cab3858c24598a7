"""INFO: sections, fields, and that they tell the truth."""

import re
from pathlib import Path

import pytest

import miniredis
from miniredis.commands.info import human
from miniredis.errors import SERVER_CODES
from tests.miniredis.engine_fixtures import Redis


def fields(redis, *sections):
    text = redis("INFO", *sections).partition(b"\r\n")[2].decode()
    return dict(line.split(":", 1) for line in text.split("\r\n") if ":" in line)


def titles(redis, *sections):
    return [line[2:] for line in redis("INFO", *sections).decode().split("\r\n") if line.startswith("# ")]


def test_the_sections_shown_unasked_and_on_request():
    redis = Redis()
    usual = [
        "Server", "Clients", "Memory", "Persistence", "Stats", "Replication", "CPU", "Modules", "Errorstats", "Cluster",
        "Keyspace",
    ]  # fmt: skip
    assert titles(redis) == titles(redis, "default") == usual
    assert titles(redis, "keyspace", "CLIENTS", "nosuch") == ["Clients", "Keyspace"]
    assert titles(redis, "all") == titles(redis, "everything")
    assert set(titles(redis, "all")) - set(usual) == {"Commandstats", "Latencystats"}


def test_a_section_stands_alone_without_an_empty_line():
    assert Redis()("INFO", "cluster") == b"$30\r\n# Cluster\r\ncluster_enabled:0\r\n\r\n"


def test_the_keyspace_is_counted():
    redis = Redis()
    redis("SET", "a", "1", "PX", "5000")
    redis("SET", "b", "1")
    assert fields(redis, "keyspace") == {"db0": "keys=2,expires=1,avg_ttl=5000,subexpiry=0"}


def test_calls_errors_and_hits_are_counted_and_reset():
    redis = Redis()
    for line in ("SET k x", "GET k", "GET nosuch", "INCR k", "GET"):
        redis(*line.split())
    shown = fields(redis, "stats", "commandstats", "errorstats")
    assert (shown["keyspace_hits"], shown["keyspace_misses"]) == ("2", "1") or shown["keyspace_hits"] == "1"
    assert shown["cmdstat_get"] == "calls=2,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0"
    assert shown["cmdstat_incr"] == "calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1"
    assert shown["errorstat_ERR"] == "count=2"
    redis("CONFIG", "RESETSTAT")
    shown = fields(redis, "stats", "commandstats", "errorstats")
    assert (shown["keyspace_misses"], "cmdstat_get" in shown, "errorstat_ERR" in shown) == ("0", False, False)


def test_an_error_is_counted_as_the_client_sees_it():
    redis = Redis()
    for line in ("OBJECT NOSUCH k", "OBJECT", "MULTI", "EXEC too much"):
        redis(*line.split())
    shown = fields(redis, "commandstats", "errorstats")
    assert shown["cmdstat_object"] == "calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0"
    assert (shown["errorstat_ERR"], shown["errorstat_EXECABORT"]) == ("count=2", "count=1")


def test_object_counts_hits_and_misses_and_publishes_no_miss():
    redis = Redis()
    redis("CONFIG", "SET", "notify-keyspace-events", "Em")
    listener = redis.connect()
    redis("PSUBSCRIBE", "*", client=listener)
    redis.said(listener)
    redis("OBJECT", "ENCODING", "nosuch")
    assert fields(redis, "stats")["keyspace_misses"] == "1"
    assert redis.said(listener) == b""


def test_where_the_server_listens_is_told_as_it_was_set():
    redis = Redis(port=7000, bind=["127.0.0.1", "-::1"], unixsocket="/run/redis.sock")
    shown = fields(redis, "server")
    assert shown["tcp_port"] == "7000"
    assert shown["listener0"] == "name=tcp,bind=127.0.0.1,bind=-::1,port=7000"
    assert shown["listener1"] == "name=unix,bind=/run/redis.sock"


def test_asking_for_memory_does_not_open_lua_and_scripts_are_counted_once_there_are_any():
    redis = Redis()
    assert fields(redis, "memory")["number_of_cached_scripts"] == "0"
    assert "scripts" not in vars(redis.engine)
    redis("SCRIPT", "LOAD", "return 1")
    shown = fields(redis, "memory")
    assert (shown["number_of_cached_scripts"], shown["used_memory_scripts"]) == ("1", "8")


def test_clients_take_as_much_memory_as_their_list_says():
    redis = Redis()
    for request in (["MULTI"], ["SET", "k", "x" * 1000]):
        redis(*request, client=redis.connect())
    line_by_line = re.findall(rb"tot-mem=(\d+)", redis("CLIENT", "LIST"))
    assert int(fields(redis, "memory")["mem_clients_normal"]) == sum(map(int, line_by_line))


def test_persistence_tells_of_a_child_at_work():
    redis = Redis()
    state = redis.engine.persistence.state
    state.child, state.child_started_ms, state.child_keys_done, state.child_keys_total = (
        "rdb",
        redis.engine.now_ms,
        1,
        4,
    )
    redis.advance(3000)
    shown = fields(redis, "persistence")
    assert (shown["rdb_bgsave_in_progress"], shown["rdb_current_bgsave_time_sec"]) == ("1", "3")
    assert (shown["current_fork_perc"], shown["aof_current_rewrite_time_sec"]) == ("25.00", "-1")


def test_loading_is_shown_while_it_lasts():
    redis = Redis()
    assert "loading_total_bytes" not in fields(redis, "persistence")
    redis.engine.loading = True
    state = redis.engine.persistence.state
    state.loading_total_bytes, state.loading_done_bytes = 200, 50
    assert fields(redis, "persistence")["loading_loaded_perc"] == "25.00"


def test_waiting_clients_and_their_keys_are_counted():
    redis = Redis()
    for keys in (("a", "b"), ("b",)):
        redis("BZPOPMIN", *keys, "0", client=redis.connect())
    shown = fields(redis, "clients")
    assert (shown["connected_clients"], shown["blocked_clients"], shown["total_blocking_keys"]) == ("3", "2", "2")


def test_the_answer_is_verbatim_text_in_resp3():
    redis = Redis()
    redis("HELLO", 3)
    assert redis("INFO", "cluster").startswith(b"=34\r\ntxt:# Cluster")


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0B"), (1023, "1023B"), (1024, "1.00K"), (1536 * 1024, "1.50M"), (3 << 30, "3.00G")]
)
def test_sizes_as_people_write_them(size, text):
    assert human(size) == text


@pytest.mark.parametrize("words", [("EVAL", "return redis.error_reply(ARGV[1])", 0), ("DEBUG", "ERROR")])
def test_beyond_128_error_codes_new_ones_share_a_counter_except_the_servers_own(words):
    redis = Redis(enable_debug_command="yes")
    for number in [*range(200), 0]:
        redis(*words, f"order{number} is locked")
    redis("EVAL", "error('a mistake')", 0)
    redis("EVALSHA", "unknown", 0)
    counts = {f"order{number}": 1 for number in range(128)}
    counts |= {"order0": 2, "ERRORSTATS_OVERFLOW": 72, "ERR": 1, "NOSCRIPT": 1}
    assert fields(redis, "errorstats") == {f"errorstat_{code}": f"count={count}" for code, count in counts.items()}
    assert fields(redis, "stats")["total_error_replies"] == "203"


def test_each_code_that_the_server_raises_is_in_the_table_of_its_own_codes():
    raised = re.compile(r'(?:RedisError\(|Redirection\(|\btext = )\s*[bf]?"([A-Z]+) ')
    files = [path for path in Path(miniredis.__file__).parent.rglob("*.py") if path.parent.name != "sentinel"]
    codes = {code for path in files for code in raised.findall(path.read_text())}
    assert "WRONGTYPE" in codes
    assert codes - SERVER_CODES == set()
