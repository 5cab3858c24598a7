"""The sandbox seen from Python: Lua is opened for scripts, and values cross its border.

Lua itself (5.1, as in Redis) comes with `lupa`.  What a script sees of it is the program sandbox.lua; the libraries that
Redis adds are Lua programs too (cjson.lua, cmsgpack.lua, struct.lua, bit.lua).  They are faster that way, since Python
needs 0.3 µs to read one field of a Lua table, and a table may be nested as deep as Lua's stack allows, not Python's.

What crosses is plain: numbers, bytes, tables.  A reply becomes what Redis makes of it by the protocol that the script
chose, and what a script returns becomes a reply (`script_lua.c`: redisProtocolToLuaType, luaReplyToRedisReply).  Tables
are read without their metatables, as there: a program of the script's must not run while its reply is made.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import cache
from importlib import resources
from typing import Any

import lupa.lua51 as lua

from miniredis.errors import RedisError
from miniredis.numbers import format_float
from miniredis.scripting.tail_calls import without_tail_calls
from miniredis.wire.replies import (
    NULL_ARRAY,
    Attributed,
    BigNumber,
    Encoded,
    LongDouble,
    MapReply,
    NestedMap,
    Pairs,
    SetReply,
    Status,
    Verbatim,
    decode_nested,
)

DEPTH_MAX = 200  # of a table returned as a reply

TYPE_FIELDS = {b"err", b"ok", b"double", b"big_number", b"verbatim_string", b"map", b"set"}
"""A returned table with one of these fields is no array, but a reply of that type."""


class Sandbox:
    """One Lua, with nothing in it yet."""

    def __init__(self, functions: dict[str, Any], error_reply: Callable[[bytes, bool], Any]) -> None:
        """`functions`: what sandbox.lua may call of Python, by name.  `error_reply` makes an error that a script returns, and
        is told whether it has been counted already."""
        self.error_reply = error_reply
        self.runtime = lua.LuaRuntime(
            encoding=None,
            unpack_returned_tuples=True,
            register_eval=False,
            register_builtins=False,
            attribute_filter=_deny,
        )
        python = {
            "without_tail_calls": without_tail_calls,
            "float_bytes": _float_bytes,
            "float_number": _float_number,
            **functions,
        }
        load = self.runtime.eval(b"loadstring")
        self.table_from: Callable[[Any], Any] = self.runtime.table_from
        self.compile: Callable[[bytes], Any]
        self.run: Callable[[Any, Any, Any], Any]
        self.load_library: Callable[[bytes, Callable[..., bytes | None]], bytes | None]
        self.call: Callable[[Any, Any, Any], Any]
        minus_zero = b"function(t) return 1 / rawget(t, 'double') == -1 / 0 end"
        self.holds_minus_zero: Callable[[Any], bool] = self.runtime.eval(minus_zero)
        self.used_kib: Callable[[], float] = self.runtime.eval(b"function() return collectgarbage('count') end")
        table = self.table_from({name.encode(): value for name, value in python.items()})
        self.compile, self.run, self.load_library, self.call = load(_program(b"sandbox"))(table, _program)

    # -- a reply as a script sees it ------------------------------------------------------------------------------

    def from_reply(self, value: Any, protocol: int) -> Any:
        """A command's reply as a Lua value; `protocol` is the one that the script chose."""
        kind = type(value)
        if kind is bytes or kind is int:
            return value
        if value is None or value is NULL_ARRAY:
            return False if protocol == 2 else None
        if kind is list:
            return self._array(value, protocol)
        if kind is Status:
            return self.table_from({b"ok": value.encode()})
        if kind is bool:
            return value if protocol == 3 else int(value)
        if kind is bytearray:
            return bytes(value)
        if isinstance(value, RedisError):
            return self.table_from({b"err": value.text.encode("latin-1", "replace")})
        if kind is Encoded:
            return self.from_reply(decode_nested(value), protocol)
        if kind is Attributed:
            return self.from_reply(value.value, protocol)
        if protocol == 3 and (found := self._of_resp3(value)) is not None:
            return found
        if isinstance(value, float):
            return value.printed() if isinstance(value, LongDouble) else format_float(value)
        if kind is BigNumber:
            return bytes(value)
        if isinstance(value, str):
            return value.encode("utf-8", "surrogateescape")
        if kind is dict:
            value = [item for pair in value.items() for item in pair]
        elif kind is Pairs and protocol == 2:
            value = [item for pair in value for item in pair]
        return self._array(value, protocol)

    def _array(self, values: Any, protocol: int) -> Any:
        if not set(map(type, values)) <= {bytes, int}:
            values = [self.from_reply(value, protocol) for value in values]
        return self.table_from(values)

    def _of_resp3(self, value: Any) -> Any:
        """What only RESP3 tells apart: a table with one field, named after the type.  None for anything else."""
        kind = type(value)
        if isinstance(value, float):
            return self.table_from({b"double": float(value)})
        if kind is dict or kind is NestedMap:
            pairs = {self.from_reply(key, 3): self.from_reply(item, 3) for key, item in dict(value).items()}
            return self.table_from({b"map": self.table_from(pairs)})
        if kind is SetReply:
            members = dict.fromkeys((self.from_reply(member, 3) for member in value), True)
            return self.table_from({b"set": self.table_from(members)})
        if kind is BigNumber:
            return self.table_from({b"big_number": bytes(value)})
        if kind is Verbatim:
            parts = {b"string": value.encode("utf-8", "surrogateescape"), b"format": value.kind.encode()}
            return self.table_from({b"verbatim_string": self.table_from(parts)})
        return None

    # -- what a script returns, as a reply ------------------------------------------------------------------------

    def to_reply(self, value: Any, protocol: int, depth: int = 0) -> Any:
        """Make a reply of a value that a script has returned; `protocol` is the one that the script chose."""
        if isinstance(value, bytes):
            return value
        if value is None:
            return None
        if isinstance(value, bool):
            return value if protocol == 3 else 1 if value else None
        if isinstance(value, (int, float)):
            return _truncated(value)
        if lua.lua_type(value) != "table":
            return None
        if depth > DEPTH_MAX:
            return self.error_reply(b"ERR reached lua stack limit", False)
        fields = _fields(value)
        if not fields.keys().isdisjoint(TYPE_FIELDS):
            number = fields.get(b"double")
            if number == 0 and number is not False and self.holds_minus_zero(value):  # Python is given the integer 0
                fields[b"double"] = -0.0
            reply = self._of_named_field(fields, protocol, depth + 1)
            if reply is not None:
                return reply
        values: list[Any] = []
        for index in range(1, len(fields) + 1):
            item = fields.get(index)
            if item is None:
                break
            values.append(item if type(item) in (bytes, int) else self.to_reply(item, protocol, depth + 1))
        return values

    def _of_named_field(self, fields: dict[Any, Any], protocol: int, depth: int) -> Any:
        """The reply of a table with a field that names its type, such as `err` or `map`; None for any other table."""
        table: Any
        number: Any
        if isinstance(text := fields.get(b"err"), bytes):
            counted = fields.get(b"ignore_error_stats_update") is True
            return self.error_reply(text.partition(b"\0")[0].rstrip(b"\r\n"), counted)
        if isinstance(text := fields.get(b"ok"), bytes):
            text = text.partition(b"\0")[0]
            return Status(text.decode("utf-8", "surrogateescape").replace("\r", " ").replace("\n", " "))
        if type(number := fields.get(b"double")) in (int, float):
            return float(number)
        if isinstance(digits := fields.get(b"big_number"), bytes):
            return BigNumber(digits.replace(b"\r", b" ").replace(b"\n", b" "))
        if _is_table(table := fields.get(b"verbatim_string")):
            parts = _fields(table)
            kind, text = parts.get(b"format"), parts.get(b"string")
            if isinstance(kind, bytes) and isinstance(text, bytes):
                verbatim = Verbatim(text.decode("utf-8", "surrogateescape"))
                verbatim.kind = kind.decode("latin-1")[:3]
                return verbatim
        if _is_table(table := fields.get(b"map")):
            items = table.items()
            return MapReply(
                (self.to_reply(key, protocol, depth), self.to_reply(item, protocol, depth)) for key, item in items
            )
        if _is_table(table := fields.get(b"set")):
            return SetReply(self.to_reply(member, protocol, depth) for member in table)
        return None


def _fields(table: Any) -> dict[Any, Any]:
    """The fields of a Lua table, which does not take `true` for 1 as Python does."""
    return {key: value for key, value in table.items() if key is not True}


def _is_table(value: Any) -> bool:
    return value is not None and not isinstance(value, (bytes, bool, int, float)) and lua.lua_type(value) == "table"


def _truncated(number: float) -> int:
    """As C casts a double to a 64-bit integer."""
    if number != number or abs(number) >= 2**63:
        return -(2**63)
    return int(number)


# -- what Lua asks of Python ------------------------------------------------------------------------------------------


@cache
def _program(name: bytes) -> bytes:
    """One of our Lua programs, compiled.  It has no tail calls, so that Lua's stack shows which function a script has
    called, and from which line."""
    text = resources.files("miniredis.scripting").joinpath(f"{name.decode()}.lua").read_bytes()
    compiler = lua.LuaRuntime(encoding=None, register_eval=False, register_builtins=False)
    dump = compiler.eval(b"function(text) return string.dump(assert(loadstring(text, '=sandbox'))) end")
    return without_tail_calls(dump(text), everywhere=True)


def _float_bytes(letter: bytes, number: bytes) -> bytes:
    """A number, given as text so that -0 and -nan keep their sign, as a float (f) or a double (d) of IEEE 754."""
    value = float(number)
    try:
        return struct.pack(f">{letter.decode()}", value)
    except OverflowError:  # as C casts it
        return struct.pack(">f", float("inf") if value > 0 else float("-inf"))


def _float_number(letter: bytes, data: bytes) -> float:
    value: float = struct.unpack(f">{letter.decode()}", data)[0]
    return value


def _deny(obj: object, name: object, setting: bool) -> object:
    """No attribute of any Python object is a script's business."""
    raise AttributeError("not for scripts")
