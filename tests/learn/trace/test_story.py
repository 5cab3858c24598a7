"""How recordings become rows: connections, order, folding and limits."""

from hypothesis import given
from hypothesis import strategies as st

from chaos.rabbit.wire import frame, method
from mini_infra.learn.trace.decode import decode
from mini_infra.learn.trace.record import folder
from mini_infra.learn.trace.show import diagram
from mini_infra.learn.trace.show.text import as_text, open_rows
from tests.learn.trace.scripted import Script, labels


def test_overlapping_requests_are_one_section_in_order_of_time():
    script = Script()
    waiting, _ = script.ask(b"BLPOP jobs 0\r\n")
    _, pushed = script.ask(b"RPUSH jobs x\r\n", b":1\r\n")
    script.step("a", "send", waiting, data=b"$1\r\nx\r\n", after=pushed)
    script.ask(b"LLEN jobs\r\n", b":0\r\n")
    page = script.page()
    assert [row.text for row in page.diagram.rows] == ["BLPOP, RPUSH", "LLEN jobs"]
    assert labels(page) == ["BLPOP jobs 0", "RPUSH jobs x", "reply 1", "reply x", "LLEN jobs", "reply 0"]


def test_a_confirm_from_another_chain_is_in_the_section_of_its_publish():
    script = Script()
    socket, _ = script.ask(b"AMQP\0\0\x09\x01" + frame(1, 1, method("basic.publish", 0, "", "jobs", False, False)))
    script.step("a", "send", socket, data=frame(1, 1, method("basic.ack", 1, False)))
    _set_up, section = script.page().diagram.rows
    assert [row.text for row in section.rows] == ["basic.publish", "basic.ack"]


def test_bytes_are_followed_through_a_relay_and_those_that_never_arrive_are_lost():
    script = Script()
    script.step("a", "dial", 1, 40001, 5000)
    script.step("lab", "dial", 1, 40002, 6380, 40001, 5000)
    script.step("b", "accept", 1, 40002, 6380)
    script.step("a", "send", 1, data=b"SET x 1\r\nSET y 2\r\n")
    script.step("b", "receive", 1, data=b"SET x")
    script.step("b", "receive", 1, data=b" 1\r\n")
    drawn = script.page().diagram
    assert as_text(drawn.lanes, list(open_rows(drawn.rows)), 80) == [
        "a     b",
        "  ├────▶│  SET x 1",
        "  ├────×│  SET y 2 (never read)",
    ]


def test_a_client_on_the_port_of_an_earlier_probe_is_a_client():
    script = Script()
    script.step("lab", "dial", 1, 40001, 6379)
    script.step("a", "accept", 1, 40001, 6379)
    script.step("a", "receive", 1, data=b"GET probe\r\n")
    script.step("lab", "dial", 2, 40001, 6379)  # this one is refused
    script.now += 5
    script.step("a", "accept", 2, 40001, 6379)
    script.step("a", "receive", 2, data=b"GET mine\r\n")
    assert labels(script.page()) == ["GET mine"]


def test_set_up_is_folded_unless_there_is_nothing_else():
    script = Script()
    script.ask(b"PING\r\n", b"+PONG\r\n")
    assert labels(script.page()) == ["PING", "PONG"]
    script.ask(b"GET a\r\n", b"$-1\r\n")
    assert labels(script.page()) == ["GET a", "reply (nil)"]


def test_a_flood_is_folded_and_cut_and_leaves_room_for_what_follows(monkeypatch):
    monkeypatch.setattr(diagram, "PATH_ROWS_MAX", 26)
    script = Script()
    for _ in range(100):
        script.ask(b"SET a 1\r\n", b"+OK\r\n")
    script.ask(b"GET a\r\n", b"$1\r\n1\r\n")
    page = script.page()
    assert labels(page) == ["SET a 1", "OK", "SET a 1", "OK", "More of the same: 98 × SET", "GET a", "reply 1"]
    assert "176 rows are left out" in page.html()


def test_a_full_recording_ends_and_the_page_says_so(tmp_path, monkeypatch):
    monkeypatch.setattr(folder, "MEGABYTES_MAX", 0)
    recording = folder.Folder(tmp_path)
    folder.Output(recording, "a").write("anything")
    assert recording.has(folder.ENDED)
    script = Script()
    script.files[folder.FULL] = (recording.path / folder.FULL).read_bytes()
    assert "The recording stopped" in script.page().html()


BEGINNINGS = [
    b"",
    b"*1\r\n",
    b"PING\r\n",
    b"AMQP\0\0\x09\x01",
    b"GET / HTTP/1.1\r\n",
    b"RCmb",
    b"\0\0\0\x10\0\x03\0\x01",
]


@given(st.sampled_from(BEGINNINGS), st.binary(), st.binary())
def test_any_bytes_are_covered_by_fields_or_are_said_to_be_undecoded(beginning, request, reply):
    streams = (beginning + request, reply)
    for stream, messages in zip(streams, decode(*streams), strict=True):
        pieces = [piece for each in messages for piece in (each.fields if each.is_understood else [each])]
        assert b"".join(stream[piece.start : piece.end] for piece in pieces) == stream
