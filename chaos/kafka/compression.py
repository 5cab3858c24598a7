"""The codecs of Kafka's batches, for the scenario's clients.  As in wire.py, nothing is shared with the broker.

Source: Kafka's protocol guide, "Record Batch"; snappy-java's SnappyOutputStream.
"""

import cramjam

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
"""The position of a codec is its number in the attributes of a batch."""
CODEC_MASK = 0x07
XERIAL_MAGIC = b"\x82SNAPPY\0"
XERIAL_HEADER_SIZE = 16


def pack(codec: int, data: bytes) -> bytes:
    """Return the records of a batch in compressed form.  Snappy has no frame, as with librdkafka."""
    name = CODECS[codec]
    if name == "none":
        return data
    return bytes(cramjam.snappy.compress_raw(data) if name == "snappy" else getattr(cramjam, name).compress(data))


def unpack(codec: int, data: bytes) -> bytes:
    """Return the records of a batch in plain form."""
    name = CODECS[codec]
    if name == "none":
        return data
    if name != "snappy":
        return bytes(getattr(cramjam, name).decompress(data))
    if not data.startswith(XERIAL_MAGIC):
        return bytes(cramjam.snappy.decompress_raw(data))
    plain = b""
    position = XERIAL_HEADER_SIZE
    while position < len(data):  # Java's frame: blocks, each with its length in front
        end = position + 4 + int.from_bytes(data[position : position + 4], "big")
        plain += bytes(cramjam.snappy.decompress_raw(data[position + 4 : end]))
        position = end
    return plain
