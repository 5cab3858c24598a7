"""Every method of the table, held against pamqp, a codec by other people, in both directions."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pamqp import commands

from minirabbit.errors import FrameError, SyntaxFault
from minirabbit.wire.declaring import KINDS, Method
from minirabbit.wire.methods import (
    METHODS,
    AccessRequest,
    AccessRequestOk,
    BasicAck,
    ChannelCloseOk,
    ConnectionStartOk,
    QueueBind,
    QueueDeclare,
)

THEIRS = {index.to_bytes(4, "big"): cls for index, cls in commands.INDEX_MAPPING.items()}

NAMES = st.text(max_size=60)  # up to 240 octets
VALUES = {
    "Octet": st.integers(0, 2**8 - 1),
    "Short": st.integers(0, 2**16 - 1),
    "Long": st.integers(0, 2**32 - 1),
    "LongLong": st.integers(0, 2**63 - 1),  # pamqp reads them as signed
    "Bit": st.booleans(),
    "ShortString": NAMES,
    "LongString": st.text(max_size=300).map(str.encode),
    "Table": st.dictionaries(st.text(max_size=30), st.booleans() | NAMES, max_size=4).map(
        lambda table: dict(sorted(table.items()))  # pamqp sorts the keys
    ),
}


def name_of(cls: type[Method]) -> str:
    return cls.NAME


@pytest.fixture(autouse=True)
def pamqp_without_opinions(monkeypatch):
    """pamqp refuses names that RabbitMQ takes, such as those outside ASCII."""
    for cls in THEIRS.values():
        monkeypatch.setattr(cls, "validate", lambda self: None)


def test_pamqp_knows_every_method_but_the_obsolete_two():
    assert METHODS.keys() - THEIRS.keys() == {AccessRequest.ID, AccessRequestOk.ID}
    assert THEIRS.keys() - METHODS.keys() == set()


def test_each_type_of_the_declarations_is_tried_here():
    assert VALUES.keys() == KINDS


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore:This command is deprecated")
@pytest.mark.parametrize("cls", [cls for index, cls in METHODS.items() if index in THEIRS], ids=name_of)
def test_pamqp_writes_and_reads_the_same_octets(cls):
    theirs = THEIRS[cls.ID]

    @settings(max_examples=20, deadline=None)
    @given(st.tuples(*(VALUES[kind] for kind in cls.FIELDS.values())))
    def compare(values: tuple[Any, ...]) -> None:
        ours = cls(*values)
        texts = [value.decode() if isinstance(value, bytes) else value for value in values]  # pamqp needs strings
        other = theirs()
        for name, value in zip(theirs.attributes(), texts, strict=True):
            setattr(other, name, value)
        octets = cls.ID + other.marshal()
        assert (cls.decode(octets), ours.encode()) == (ours, octets)

        read = theirs()
        read.unmarshal(octets[4:])
        assert [getattr(read, name) for name in theirs.attributes()] == texts

    compare()


@pytest.mark.parametrize("cls", METHODS.values(), ids=name_of)
def test_a_method_that_is_too_short_or_too_long_is_refused(cls):
    payload = cls().encode()
    for corrupt in [payload[:length] for length in range(4, len(payload))] + [payload + b"\x00"]:
        with pytest.raises((FrameError, SyntaxFault)):
            cls.decode(corrupt)


def test_the_refusal_shows_the_octets_as_rabbitmq_does():
    with pytest.raises(FrameError, match="cannot decode <<0,0,0,1>>"):
        BasicAck.decode(BasicAck.ID + b"\x00\x00\x00\x01")


def test_the_obsolete_access_request_is_read():
    payload = b"\x00\x1e\x00\x0a\x05/data\x1d"
    assert AccessRequest.decode(payload) == AccessRequest("/data", exclusive=True, active=True, write=True, read=True)


def test_a_frame_is_the_payload_between_its_header_and_the_end_mark():
    assert BasicAck(5, multiple=True).frame(channel=258) == (
        b"\x01\x01\x02\x00\x00\x00\x0d\x00\x3c\x00\x50\x00\x00\x00\x00\x00\x00\x00\x05\x01\xce"
    )


def test_names_that_are_no_text_survive():
    payload = (
        QueueDeclare()
        .encode()
        .replace(b"\x00\x00\x00\x00\x00\x00\x00\x00", b"\x00\x00\x02\xff\xfe\x00\x00\x00\x00\x00")
    )
    method = QueueDeclare.decode(payload)
    assert (method.queue.encode("utf-8", "surrogateescape"), method.encode()) == (b"\xff\xfe", payload)


def test_a_name_of_more_than_255_octets_cannot_be_written():
    with pytest.raises(ValueError, match="a short string holds 255 octets, and 'qqq"):
        QueueDeclare(queue="q" * 256).encode()


def test_arguments_can_be_given_in_order_or_by_name():
    assert QueueBind(0, "jobs", "e", "k") == QueueBind(queue="jobs", exchange="e", routing_key="k")


@pytest.mark.parametrize(
    "wrong", [lambda: BasicAck(tag=1), lambda: BasicAck(1, delivery_tag=1), lambda: ChannelCloseOk(1)]
)
def test_an_argument_that_does_not_exist_is_an_error_of_the_caller(wrong):
    with pytest.raises(TypeError):
        wrong()


def test_no_two_methods_share_a_default_table():
    first, second = ConnectionStartOk(), ConnectionStartOk()
    first.client_properties["product"] = "one"
    assert second.client_properties == {}


def test_a_method_prints_itself():
    assert repr(BasicAck(7)) == "BasicAck(delivery_tag=7, multiple=False)"
