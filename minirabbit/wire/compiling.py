"""Generates an encoder and a decoder for each AMQP method from its declaration.

Walking the declaration for each method would ask the same questions again and again.  Here they are asked once: the first
use of a method writes the function that a patient person would write by hand, and compiles it.  For Queue.Purge:

    def decode(payload):                                      def encode(value):
        try:                                                      queue = encode_text(value.queue)
            value = new(cls)                                      return b"".join((
            value.ticket, size = unpack_HB(payload, 4)                pack_4sHB(ID, value.ticket, len(queue)),
            start = 7                                                 queue,
            end = start + size                                        pack_B(value.no_wait),
            value.queue = payload[start:end].decode(...)          ))
            bits, = unpack_B(payload, end)
            value.no_wait = bits & 1 != 0
            ...

Neighbours of fixed size, with the length of the string that follows them, share one call of `struct`.  A length that is too
large leads beyond the end, so one check after the last argument is enough.  `source_of` shows what was written.
"""

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from minirabbit.errors import FrameError
from minirabbit.wire.types import decode_entries, encode_table

if TYPE_CHECKING:
    from minirabbit.wire.declaring import Method

FIXED = {"Octet": "B", "Short": "H", "Long": "I", "LongLong": "Q"}
"""Types of fixed size, with their letter in the `struct` module."""
LENGTHS = {"ShortString": "B", "LongString": "I", "Table": "I"}
"""Types that begin with their length, with its letter."""
DECODED = {
    "ShortString": "payload[start:end].decode('utf-8', 'surrogateescape')",
    "LongString": "payload[start:end]",
    "Table": "decode_entries(payload[start:end])",
}
"""The expression that decodes each type that begins with its length."""
KINDS = {*FIXED, *LENGTHS, "Bit"}


def compile_decoder(cls: type[Method]) -> Callable[[bytes], Any]:
    """The function from a payload to an instance of the class; it raises FrameError."""
    names: dict[str, Any] = {
        "new": cls.__new__,
        "cls": cls,
        "decode_entries": decode_entries,
        "refuse": _refuse,
        "Error": struct.error,
    }
    decode: Callable[[bytes], Any] = _compiled("decode", cls, _decoder_source(cls), names)
    return decode


def compile_encoder(cls: type[Method]) -> Callable[[Any], bytes]:
    """The function from an instance to the payload of its frame; it raises ValueError for what cannot be written."""
    names: dict[str, Any] = {"ID": cls.ID, "encode_table": encode_table, "encode_text": encode_text}
    encode: Callable[[Any], bytes] = _compiled("encode", cls, _encoder_source(cls), names)
    return encode


def source_of(cls: type[Method]) -> str:
    """The text of both functions, for readers."""
    return f"{_decoder_source(cls)}\n\n{_encoder_source(cls)}"


def encode_text(text: str) -> bytes:
    """The bytes of a short string without their length.  Raises ValueError for more than 255."""
    raw = text.encode("utf-8", "surrogateescape")
    if len(raw) > 255:
        raise ValueError(f"a short string holds 255 octets, and {text[:20]!r}... has {len(raw)}")
    return raw


def _decoder_source(cls: type[Method]) -> str:
    """Writes `decode(payload)`."""
    lines = ["def decode(payload):", "    try:", "        value = new(cls)"]
    base = ""  # the next byte to read is `offset` bytes after this variable, or after the start if there is none
    offset = 4
    run: list[str] = []  # the targets of neighbouring fields of fixed size that no line reads yet
    letters = ""  # their format for `struct`

    def position() -> str:
        """Return the expression for the next byte to read."""
        if base and offset:
            return f"{base} + {offset}"
        return base or str(offset)

    def read_run() -> None:
        """Write the line that reads all fields of `run`."""
        nonlocal run, letters, offset
        if run:
            targets = ", ".join(run)
            if len(run) == 1:
                targets += ","  # `unpack` returns a tuple
            lines.append(f"        {targets} = unpack_{letters}(payload, {position()})")
            offset += struct.calcsize(">" + letters)
            run = []
            letters = ""

    # Collect fields of fixed size into one `unpack`.  A bit or a field of variable size ends the run.
    bits = 0  # bits of the last byte that are read
    for name, kind in cls.FIELDS.items():
        if kind == "Bit":
            if not bits:
                run.append("bits")
                letters += "B"
                read_run()
            lines.append(f"        value.{name} = bits & {1 << bits} != 0")
            bits += 1
            continue
        bits = 0
        if kind in FIXED:
            run.append(f"value.{name}")
            letters += FIXED[kind]
        else:
            run.append("size")
            letters += LENGTHS[kind]
            read_run()
            lines += [f"        start = {position()}", "        end = start + size"]
            lines.append(f"        value.{name} = {DECODED[kind]}")
            base = "end"
            offset = 0
    read_run()

    # Refuse a payload that is too short or too long.
    lines += ["    except Error:", "        refuse(cls, payload)"]
    lines += [f"    if {position()} != len(payload):", "        refuse(cls, payload)", "    return value"]
    return "\n".join(lines) + "\n"


def _encoder_source(cls: type[Method]) -> str:
    """Writes `encode(value)`: first the strings, whose lengths are needed, then one join."""
    strings = []
    parts = []
    run = ["ID"]  # the values of neighbouring fields of fixed size that no part holds yet
    letters = "4s"  # their format for `struct`
    bits: list[str] = []

    def end_bits() -> None:
        nonlocal letters, bits
        if bits:
            shifted = [f"{bit} << {shift}" if shift else bit for shift, bit in enumerate(bits)]
            run.append(" | ".join(shifted))
            letters += "B"
            bits = []

    def end_run() -> None:
        nonlocal run, letters
        if run:
            parts.append(f"pack_{letters}({', '.join(run)})")
            run = []
            letters = ""

    # Neighbouring bits share one byte, and neighbouring fields of fixed size share one `pack`.
    for name, kind in cls.FIELDS.items():
        if kind == "Bit":
            bits.append(f"value.{name}")
            continue
        end_bits()
        if kind in FIXED:
            run.append(f"value.{name}")
            letters += FIXED[kind]
        elif kind == "Table":
            end_run()
            parts.append(f"encode_table(value.{name})")
        else:
            raw = f"encode_text(value.{name})" if kind == "ShortString" else f"value.{name}"
            strings.append(f"    {name} = {raw}")
            run.append(f"len({name})")
            letters += LENGTHS[kind]
            end_run()
            parts.append(name)

    # Finish the last run, and put the function together.
    end_bits()
    end_run()
    joined = [f"        {part}," for part in parts]
    return "\n".join(["def encode(value):", *strings, '    return b"".join((', *joined, "    ))"]) + "\n"


def _compiled(name: str, cls: type[Method], source: str, names: dict[str, Any]) -> Any:
    """Compile the source and return its function.  Names such as pack_HB and unpack_HB are bound to `struct` functions."""
    code = compile(source, f"<{name} {cls.NAME}>", "exec")
    function_code = code.co_consts[0]
    for used in function_code.co_names:
        direction, _, letters = used.partition("_")
        if direction in ("pack", "unpack"):
            packing = struct.Struct(">" + letters)
            names[used] = packing.pack if direction == "pack" else packing.unpack_from
    exec(code, names)
    function: Any = names[name]
    return function


def _refuse(cls: type[Method], payload: bytes) -> None:
    """Raise FrameError for arguments that do not fit the method; the text shows them as RabbitMQ does."""
    first_bytes = payload[4:104]  # after the id of the method
    shown = ",".join(map(str, first_bytes))
    raise FrameError(f"cannot decode <<{shown}>>")
