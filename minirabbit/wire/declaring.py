"""The vocabulary in which AMQP's methods are declared, and the class that all of them share.

A declaration reads like a row of the specification's table; annotations give the types of the arguments:

    @method(60, 80)
    class BasicAck(Method):
        delivery_tag: LongLong = 0
        multiple: Bit = False                 neighbouring bits share one byte

Next: compiling.py turns declarations into functions, methods.py is the table itself.
"""

import inspect
import re
from collections.abc import Callable
from typing import Any, ClassVar, Self, dataclass_transform

from minirabbit.wire import types
from minirabbit.wire.compiling import KINDS, compile_decoder, compile_encoder

type Octet = int
type Short = int
type Long = int
type LongLong = int
type Bit = bool
type ShortString = str
"""Up to 255 bytes: names, keys, tags.  UTF-8 with surrogateescape."""
type LongString = bytes
"""Up to 4 GiB that need not be text: passwords, lists of mechanisms."""
type Table = types.Table
EMPTY: Table = {}
"""Marks the default of a table argument; each instance gets a new empty table."""


class Method:
    """One method of the protocol, with its arguments as attributes.  It can be encoded and decoded."""

    ID: ClassVar[bytes]
    """The class and the method number, two bytes each: how every payload begins."""
    NAME: ClassVar[str]
    """The name in the specification, such as "queue.declare"."""
    CONTENT: ClassVar[bool]
    """Whether a content header and a body follow."""
    FIELDS: ClassVar[dict[str, str]]
    """The arguments in order: name and type."""
    DEFAULTS: ClassVar[dict[str, Any]]

    def __init__(self, *values: Any, **named: Any) -> None:
        """Take the arguments by position or by name.  Those that are left out get their defaults."""
        given = dict(zip(self.FIELDS, values, strict=False)) | named
        has_too_many = len(values) + len(named) != len(given)  # also if one is given twice
        unknown = given.keys() - self.FIELDS.keys()
        if has_too_many or unknown:
            raise TypeError(f"{type(self).__name__} has the arguments {', '.join(self.FIELDS)}, and not {given}")
        for name, default in self.DEFAULTS.items():
            self.__dict__[name] = {} if default is EMPTY else default
        self.__dict__.update(given)

    @classmethod
    def decode(cls, payload: bytes) -> Self:
        """Return the method in the payload of a frame.  The first call compiles a decoder, which replaces this function.

        Raises FrameError if the arguments do not fill the payload exactly, and SyntaxFault for a corrupt field table.
        """
        decode = compile_decoder(cls)
        cls.decode = staticmethod(decode)  # type: ignore[method-assign, assignment]
        result: Self = decode(payload)
        return result

    def encode(self) -> bytes:
        """Return the payload of the method's frame.  The first call compiles an encoder, which replaces this function."""
        encode = compile_encoder(type(self))
        type(self).encode = encode  # type: ignore[method-assign, assignment]
        result: bytes = encode(self)
        return result

    def frame(self, channel: int) -> bytes:
        """Return the whole frame: its kind, channel and size, the payload, and the end marker."""
        payload = self.encode()
        return b"\x01%b%b%b\xce" % (channel.to_bytes(2, "big"), len(payload).to_bytes(4, "big"), payload)

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and other.__dict__ == self.__dict__

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        arguments = ", ".join(f"{name}={getattr(self, name)!r}" for name in self.FIELDS)
        return f"{type(self).__name__}({arguments})"


@dataclass_transform()
def method[M: Method](class_id: int, method_id: int, *, content: bool = False) -> Callable[[type[M]], type[M]]:
    """Declares a method of the protocol by its two numbers; `content` says that a content header and a body follow."""

    def declared(cls: type[M]) -> type[M]:
        class_word, *method_words = re.findall("[A-Z][^A-Z]*", cls.__name__)
        cls.ID = class_id.to_bytes(2, "big") + method_id.to_bytes(2, "big")
        cls.NAME = f"{class_word}.{'-'.join(method_words)}".lower()  # QueueDeclareOk is queue.declare-ok
        cls.CONTENT = content
        cls.FIELDS = {name: alias.__name__ for name, alias in inspect.get_annotations(cls).items()}
        cls.DEFAULTS = {name: getattr(cls, name) for name in cls.FIELDS}
        assert all(kind in KINDS for kind in cls.FIELDS.values()), cls
        return cls

    return declared
