"""The code that is written for a method is the one that a person would write."""

from minirabbit.wire.compiling import source_of
from minirabbit.wire.methods import BasicQos, QueuePurge

PURGE = """\
def decode(payload):
    try:
        value = new(cls)
        value.ticket, size = unpack_HB(payload, 4)
        start = 7
        end = start + size
        value.queue = payload[start:end].decode('utf-8', 'surrogateescape')
        bits, = unpack_B(payload, end)
        value.no_wait = bits & 1 != 0
    except Error:
        refuse(cls, payload)
    if end + 1 != len(payload):
        refuse(cls, payload)
    return value


def encode(value):
    queue = encode_text(value.queue)
    return b"".join((
        pack_4sHB(ID, value.ticket, len(queue)),
        queue,
        pack_B(value.no_wait),
    ))
"""


def test_a_method_becomes_two_straight_functions():
    assert source_of(QueuePurge) == PURGE


def test_neighbours_of_fixed_size_share_one_call():
    assert "value.prefetch_size, value.prefetch_count, bits = unpack_IHB(payload, 4)" in source_of(BasicQos)
