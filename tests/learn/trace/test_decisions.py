"""Which steps are open, and at which call.  The scripts hold calls of the servers' own functions."""

import inspect
import linecache
from contextlib import suppress
from unittest.mock import Mock

import msgpack
import pytest

from kvstore.wire.peer import ANY_RING, PING_REQ, encode_frame
from lab.dashboard.definitions import find_lines
from mini_infra.learn.trace import decisions
from mini_infra.learn.trace.book import EXPLAINED
from mini_infra.learn.trace.record.calls import ROOT
from mini_infra.learn.trace.show.text import open_rows
from minikafka.replication.rules import is_lagging, must_wait
from minirabbit.routing.topics import fits
from miniredis.commands.strings import get, set_
from miniredis.errors import RedisError
from miniredis.wire.requests import RequestReader
from ratelimit import Limit
from ratelimit.algorithms import ALGORITHMS
from tests.learn.trace.scripted import Script, labels, recorded


def deciding_calls(page):
    """Return the call at which each open row opens."""
    by_number = {call.number: call for call in page.code.shown.values()}
    return [by_number[page.details[row.id]["deciding"]] for row in open_rows(page.diagram.rows)]


def calls_of_get(value):
    return recorded(get, Mock(**{"string.return_value": value}), b"a")


def test_each_named_function_is_linked_by_the_book_and_has_its_deciding_line():
    for name in {*decisions.DECIDING, *decisions.ON_EVERY_PATH, *decisions.ALWAYS_NEW}:
        files = [file for file, function in EXPLAINED if function == name and not file.startswith("learn/")]
        assert len(files) == 1, name
        words = decisions.DECIDING.get(name, "").replace(decisions.YES, "return")
        assert find_lines((ROOT / files[0]).read_text(), name, words)
        assert find_lines((ROOT / files[0]).read_text(), name, decisions.FINDINGS.get(name, ""))


@pytest.mark.parametrize(
    ("options", "words"),
    [([], "db.store("), ([b"XX"], "_put("), ([b"NX"], "and exists"), ([b"IFEQ", b"other"], "_holds(")],
)
def test_a_set_has_a_deciding_line_whether_it_stores_or_not(options, words):
    script = Script()
    database = Mock(**{"string.return_value": b"old"})
    script.ask(b"SET a b\r\n", calls=recorded(set_, database, b"a", b"b", *options))
    (call,) = deciding_calls(script.page())
    assert words in linecache.getline(inspect.getfile(set_), call.deciding_line)


def test_a_periodic_check_gets_a_row_when_it_first_finds_something():
    script = Script()
    for now_ms in (10, 20, 40, 50):
        script.step("a", None, calls=recorded(is_lagging, 1, 2, 0, now_ms, 30))
    page = script.page()
    (call,) = deciding_calls(page)
    assert labels(page) == ["timer is_lagging"]
    assert (call.arguments["now_ms"], [call.deciding_line]) == ("40", call.lines)


def test_a_routine_message_opens_without_its_chain_if_a_function_of_the_book_gives_a_new_answer():
    script = Script()
    script.ask(b"GET a\r\n")
    for number, acks in enumerate((1, 1, -1, -1)):
        _, asked = script.ask(b"PING %d\r\n" % number, calls=recorded(must_wait, acks, 5, 0))
        script.step("a", "write", 1, text="log", after=asked)
    assert labels(script.page()) == ["GET a", "PING 0", "PING 2"]


def kv_frame(*fields):
    packed = msgpack.packb(fields)
    return encode_frame(0.0, [packed], len(packed))


def test_a_probe_that_leaves_with_the_batch_of_a_routine_turn_is_open_if_its_reply_decides_something_new():
    script = Script()
    script.step("a", "dial", 1, 40001, 5000)
    script.step("b", "accept", 1, 40001, 5000)
    for number in (1, 2):
        request = kv_frame(number, PING_REQ.name, ANY_RING, [f"node-{number}"])
        reply = kv_frame(number, None, False)
        script.step("a", "send", 1, data=request)
        asked = script.step("b", "receive", 1, data=request)
        script.step("b", "send", 1, data=reply, after=asked)
        answered = script.step("a", "receive", 1, data=reply, calls=recorded(must_wait, -1, 5, 0))
        script.step("a", "event", text=f"a suspects node-{number}", after=answered)
    assert labels(script.page()) == [
        "ping-req member=node-1",
        "ok result=False",
        "a suspects node-1",
        "a suspects node-2",
    ]


def test_the_parser_opens_no_routine_message():
    script = Script()
    request = b"*1\r\n$4\r\nPING\r\n"
    script.ask(request, calls=recorded(RequestReader().receive, request))
    script.ask(b"GET a\r\n")
    assert labels(script.page()) == ["GET a"]


def test_an_error_to_a_client_is_open_with_its_request():
    script = Script()
    script.ask(b"GET a\r\n")
    script.ask(b"SELECT 1\r\nSELECT 99\r\n", b"+OK\r\n-ERR out of range\r\n")
    assert labels(script.page()) == ["GET a", "SELECT 99", "ERR out of range"]


def test_a_request_that_takes_another_course_is_no_repetition():
    script = Script()
    for _ in range(3):
        script.ask(b"GET a\r\n", calls=calls_of_get(b"1"))
    script.ask(b"GET nothing\r\n", calls=calls_of_get(None))
    assert labels(script.page()) == ["GET a", "GET a", "More of the same: GET a", "GET nothing"]


def test_each_request_of_a_pipeline_opens_at_its_own_handler():
    script = Script()
    calls = recorded(set_, Mock(), b"a", b"1") + calls_of_get(b"1") + recorded(set_, Mock(), b"b", b"1")
    script.ask(b"SET a 1\r\nGET a\r\nSET b 1\r\n", calls=calls)
    shown = [f"{call.arguments['key']} {call.outcome}" for call in deciding_calls(script.page())]
    assert shown == ['"a" → "OK"', '"a" → "1"', '"b" → "OK"']


def test_a_row_opens_at_the_pattern_that_fits():
    script = Script()
    script.ask(b"GET a\r\n", calls=recorded(fits, ["us"], ["eu"]) + recorded(fits, ["*"], ["eu"]))
    assert [call.arguments["pattern"] for call in deciding_calls(script.page())] == ['["*"]']


@pytest.mark.parametrize("algorithm", ALGORITHMS.values(), ids=ALGORITHMS)
def test_a_denied_request_opens_at_the_algorithm_of_the_rule_that_denies_it(algorithm):
    other = ALGORITHMS["token_bucket"](Limit(5, 1000))
    denying = algorithm(Limit(1, 1000))
    state, _ = denying.take(None, 0)
    script = Script()
    script.ask(b"GET a\r\n", calls=recorded(other.take, None, 0) + recorded(denying.take, state, 0))
    page = script.page()
    (call,) = deciding_calls(page)
    assert page.code.sources[call.source]["name"] == algorithm.take.__qualname__
    assert "allowed=False" in call.outcome


def test_a_prefetch_limit_has_an_open_row():
    frame = b"\x01\x00\x01\x00\x00\x00\x0b" + b"\x00\x3c\x00\x0a" + b"\x00\x00\x00\x00\x00\x02\x00" + b"\xce"
    script = Script()
    script.ask(b"GET a\r\n")
    script.ask(b"AMQP\x00\x00\x09\x01" + frame)
    assert labels(script.page()) == ["GET a", "basic.qos prefetch_count=2"]


def test_the_first_success_after_an_error_is_no_repetition():
    script = Script()
    for reply in (b"+OK", b"+OK", b"-OOM", b"+OK"):
        script.ask(b"SET a 1\r\n", reply + b"\r\n")
    assert labels(script.page())[1::2] == ["OK", "OK", "OOM", "OK"]


def test_housekeeping_is_folded_and_a_fault_needs_no_client():
    script = Script()
    script.step("lab", "fault", text="Killed b")
    noticed = script.step("a", "event", text="b is dead")
    script.step("a", "write", 1, text="a/node.state.new", after=noticed)
    script.step("a", "fsync folder", text="a", after=noticed)
    synced = script.step("a", "fsync starts", text="a/bitcask/1.data")
    script.step("a", "write", 1, text="a/bitcask/reserve", after=synced)
    script.step("a", "rename to", text="a/orders-0/partition.metadata")
    script.step("a", "event", text="Messages dead-lettered: 2")
    page = script.page()
    assert (labels(page), list(page.trace.warnings())) == (["Killed b", "b is dead"], [])


def test_an_error_opens_at_the_function_that_has_raised_it():
    def fail():
        with suppress(RedisError):
            set_(Mock(), b"a", b"1", b"EX", b"soon")

    script = Script()
    script.ask(b"SET a 1 EX soon\r\n", b"-ERR not an integer\r\n", calls=recorded(fail))
    request, reply = deciding_calls(script.page())
    assert request is reply
    assert request.outcome.startswith("raises")
    assert not any(child.outcome.startswith("raises") for child in request.children)
