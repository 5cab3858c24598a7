"""The fast path for header blocks, beside the library that defines what a block means."""

from collections import Counter
from random import Random

import hpack
import pytest

from lb.fast.header_blocks import decode_block
from tests.effort import THOROUGH

NAMES = [b":path", b"cookie", b"accept", b"x-" + b"long" * 40, b""]
ODD_BYTES = [b"", b"\x00", b"\x20", b"\x3f", b"\x40", b"\x7f", b"\x80", b"\xff", b"\xff" * 4, b"\xff" * 12]


def draw_block(encoder, random):
    fields = [
        (
            random.choice([*NAMES, b"%d" % random.randrange(90)]),
            random.choice([b"", b"", b"text/html", random.randbytes(random.choice([1, 5, 200]))]),
            random.random() < 0.2,
        )
        for _ in range(random.randrange(30))
    ]
    if random.random() < 0.05:
        encoder.header_table_size = random.choice([0, 100, 4096])
    block = bytearray(encoder.encode(fields, huffman=random.random() < 0.7))
    if random.random() < 0.15:
        at = random.randrange(len(block) + 1)
        block[at : at + random.choice([0, 1, 1, 9999])] = random.choice([*ODD_BYTES, random.randbytes(1)])
    return bytes(block)


def outcome(decode, decoder, block):
    try:
        return decode(decoder, block), list(decoder.header_table.dynamic_entries)
    except hpack.OversizedHeaderListError:
        return "too long"
    except hpack.HPACKError:
        return "wrong"


def by_the_library(decoder, block):
    return decoder.decode(block, raw=True)


@pytest.mark.heavy
def test_valid_and_corrupt_blocks_decode_as_in_hpack():
    seen = Counter()
    for seed in range(2000 if THOROUGH else 200):
        random, encoder = Random(seed), hpack.Encoder()
        fast, plain = hpack.Decoder(2000), hpack.Decoder(2000)
        for _ in range(20):
            block = draw_block(encoder, random)
            expected = outcome(by_the_library, plain, block)
            assert outcome(decode_block, fast, block) == expected, seed
            seen[expected if isinstance(expected, str) else "fields"] += 1
            if isinstance(expected, str):  # the connection ends here
                break
    assert min(seen[kind] for kind in ("fields", "too long", "wrong")) >= 20, seen


def test_an_entry_far_back_in_the_table_is_found():
    encoder, decoder = hpack.Encoder(), hpack.Decoder()
    fields = [(b"%d" % number, b"v") for number in range(100)]  # hpack 4.1 finds no entry with an empty value
    assert decode_block(decoder, encoder.encode(fields)) == fields
    assert (block := encoder.encode(fields))[0] == 0xFF
    assert decode_block(decoder, block) == fields


@pytest.mark.heavy
def test_each_string_of_two_bytes_is_decoded_or_refused_as_by_the_library():
    decoder = hpack.Decoder()
    for code in range(2**16):
        block = b"\x04\x82" + code.to_bytes(2)
        assert outcome(decode_block, decoder, block) == outcome(by_the_library, decoder, block), code
