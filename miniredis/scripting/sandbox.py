"""The Python side of the sandbox: it starts Lua, and converts values between the two languages.

Lua itself (5.1, as in Redis) comes with `lupa`.  sandbox.lua decides what a script sees.  The libraries that Redis adds
are Lua programs too (cjson.lua, cmsgpack.lua, struct.lua, bit.lua).  That is faster, because Python needs 0.3 µs to
read one field of a Lua table.  It also means that Lua's stack, and not Python's, limits how deeply tables may be
nested.

Only numbers, bytes and tables are passed.  A reply is converted as in Redis, for the protocol that the script chose,
and the script's result becomes a reply (`script_lua.c`: redisProtocolToLuaType, luaReplyToRedisReply).  As in Redis,
tables are read without their metatables, because no code of the script may run while its reply is built.
"""

import struct
from collections.abc import Callable
from functools import cache
from pkgutil import get_data
from typing import Any

import lupa.lua51 as lua

from miniredis.errors import RedisError
from miniredis.numbers import INT64_MIN, format_float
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
UNPACKED_MAX = 4000  # values that are put on Lua's stack at once; it has room for 8000

TYPE_FIELDS = {b"err", b"ok", b"double", b"big_number", b"verbatim_string", b"map", b"set"}
"""A returned table with one of these fields is not an array, but a reply of that type."""


class Sandbox:
    """One Lua state in which scripts can run."""

    def __init__(self, functions: dict[str, Any], error_reply: Callable[[bytes, bool], Any]) -> None:
        """Start Lua and run sandbox.lua in it.

        functions    the Python functions that sandbox.lua may call, by name
        error_reply  builds the reply for a script's error, from its text and whether it has been counted already
        """
        self.error_reply = error_reply
        self.runtime = lua.LuaRuntime(
            encoding=None,
            unpack_returned_tuples=True,
            register_eval=False,
            register_builtins=False,
            attribute_filter=_deny,
        )
        self.table_from: Callable[[Any], Any] = self.runtime.table_from

        # These Lua functions are for Python's own use.
        loadstring = self.runtime.eval(b"loadstring")
        self._unpack: Callable[[Any, int, int], Any] = self.runtime.eval(b"unpack")
        minus_zero = b"function(t) return 1 / rawget(t, 'double') == -1 / 0 end"
        self.holds_minus_zero: Callable[[Any], bool] = self.runtime.eval(minus_zero)
        self.used_kib: Callable[[], float] = self.runtime.eval(b"function() return collectgarbage('count') end")

        # sandbox.lua gets the Python functions, and returns its four entry points.
        python = {
            "without_tail_calls": without_tail_calls,
            "float_bytes": _float_bytes,
            "float_number": _float_number,
            **functions,
        }
        python_table = self.table_from({name.encode(): value for name, value in python.items()})
        start_sandbox = loadstring(_program(b"sandbox"))
        self.compile: Callable[[bytes], Any]
        self.run: Callable[[Any, Any, Any], Any]
        self.load_library: Callable[[bytes, Callable[..., bytes | None]], bytes | None]
        self.call: Callable[[Any, Any, Any], Any]
        self.compile, self.run, self.load_library, self.call = start_sandbox(python_table, _program)

    def elements(self, table: Any, count: int) -> list[Any]:
        """Return the first `count` elements of a Lua table.  To read them one by one would take several times as long."""
        found: list[Any] = []
        for first in range(1, count + 1, UNPACKED_MAX):
            last = min(first + UNPACKED_MAX - 1, count)
            values = self._unpack(table, first, last)
            if type(values) is tuple:
                found += values
            else:  # a single result does not come in a tuple
                found.append(values)
        return found

    # -- a reply as a script sees it ------------------------------------------------------------------------------

    def from_reply(self, value: Any, protocol: int) -> Any:
        """Convert a command's reply to a Lua value.  `protocol` is the one that the script chose."""
        kind = type(value)
        if kind is bytes or kind is int:
            return value
        if value is None or value is NULL_ARRAY:
            return False if protocol == 2 else None
        if kind is list:
            return self.array(value, protocol)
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
        if protocol == 3:
            found = self._of_resp3(value)
            if found is not None:
                return found

        # RESP2 has only strings and arrays for the remaining types.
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
        return self.array(value, protocol)

    def array(self, values: Any, protocol: int) -> Any:
        """Convert the elements of a reply, and return them in a Lua table."""
        null = False if protocol == 2 else None
        elements: list[object] = []
        for value in values:
            if type(value) is bytes:
                elements.append(value)
            elif value is None:
                elements.append(null)
            else:
                elements.append(self.from_reply(value, protocol))
        return self.table_from(elements)

    def _of_resp3(self, value: Any) -> Any:
        """Convert a type that only RESP3 has to a table whose one field names the type.  Return None for other types."""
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
        """Convert a script's result to a reply.  `protocol` is the one that the script chose."""
        if isinstance(value, bytes):
            return value
        if value is None:
            return None
        if isinstance(value, bool):
            if protocol == 3:
                return value
            return 1 if value else None
        if isinstance(value, (int, float)):
            return _truncated(value)
        if lua.lua_type(value) != "table":
            return None
        if depth > DEPTH_MAX:
            return self.error_reply(b"ERR reached lua stack limit", False)

        fields = _fields(value)
        if not fields.keys().isdisjoint(TYPE_FIELDS):
            number = fields.get(b"double")
            # Lua's -0 reaches Python as the integer 0, so only Lua can tell its sign.
            is_zero = number == 0 and number is not False
            if is_zero and self.holds_minus_zero(value):
                fields[b"double"] = -0.0
            reply = self._of_named_field(fields, protocol, depth + 1)
            if reply is not None:
                return reply

        # Any other table is an array, which ends at the first nil.
        values: list[Any] = []
        for index in range(1, len(fields) + 1):
            item = fields.get(index)
            if item is None:
                break
            if type(item) not in (bytes, int):
                item = self.to_reply(item, protocol, depth + 1)
            values.append(item)
        return values

    def _of_named_field(self, fields: dict[Any, Any], protocol: int, depth: int) -> Any:
        """Return the reply of a table with a field that names its type, such as `err` or `map`; None for any other table."""
        error = fields.get(b"err")
        if isinstance(error, bytes):
            counted = fields.get(b"ignore_error_stats_update") is True
            error, _, _ = error.partition(b"\0")  # a string of C ends at its first zero byte
            return self.error_reply(error.rstrip(b"\r\n"), counted)

        status = fields.get(b"ok")
        if isinstance(status, bytes):
            status, _, _ = status.partition(b"\0")
            one_line = status.replace(b"\r", b" ").replace(b"\n", b" ")
            return Status(one_line.decode("utf-8", "surrogateescape"))

        number: Any = fields.get(b"double")
        if type(number) in (int, float):
            return float(number)

        digits = fields.get(b"big_number")
        if isinstance(digits, bytes):
            return BigNumber(digits.replace(b"\r", b" ").replace(b"\n", b" "))

        table: Any = fields.get(b"verbatim_string")
        if _is_table(table):
            parts = _fields(table)
            kind = parts.get(b"format")
            text = parts.get(b"string")
            if isinstance(kind, bytes) and isinstance(text, bytes):
                verbatim = Verbatim(text.decode("utf-8", "surrogateescape"))
                verbatim.kind = kind.decode("latin-1")[:3]
                return verbatim

        table = fields.get(b"map")
        if _is_table(table):
            items = table.items()
            return MapReply(
                (self.to_reply(key, protocol, depth), self.to_reply(item, protocol, depth)) for key, item in items
            )

        table = fields.get(b"set")
        if _is_table(table):
            return SetReply(self.to_reply(member, protocol, depth) for member in table)
        return None


def _fields(table: Any) -> dict[Any, Any]:
    """Return the fields of a Lua table, except the key `true`, which a Python dict would confuse with 1."""
    return {key: value for key, value in table.items() if key is not True}


def _is_table(value: Any) -> bool:
    if value is None or isinstance(value, (bytes, bool, int, float)):
        return False
    return bool(lua.lua_type(value) == "table")


def _truncated(number: float) -> int:
    """Convert a double to a 64-bit integer, as a cast in C does."""
    is_nan = number != number
    if is_nan or abs(number) >= 2**63:
        return INT64_MIN
    return int(number)


# -- what Lua asks of Python ------------------------------------------------------------------------------------------


@cache
def _program(name: bytes) -> bytes:
    """Compile one of our Lua programs.

    Its tail calls are removed, so that Lua's stack shows which function a script has called, and from which line.
    """
    text = get_data("miniredis.scripting", f"{name.decode()}.lua")  # importlib.resources would double the first call
    compiler = lua.LuaRuntime(encoding=None, register_eval=False, register_builtins=False)
    dump = compiler.eval(b"function(text) return string.dump(assert(loadstring(text, '=sandbox'))) end")
    return without_tail_calls(dump(text), everywhere=True)


def _float_bytes(letter: bytes, number: bytes) -> bytes:
    """Encode a number as an IEEE 754 float (f) or double (d).  It comes as text, so that -0 and -nan keep their sign."""
    value = float(number)
    try:
        return struct.pack(f">{letter.decode()}", value)
    except OverflowError:  # as C casts it
        return struct.pack(">f", float("inf") if value > 0 else float("-inf"))


def _float_number(letter: bytes, data: bytes) -> float:
    """Decode an IEEE 754 float (f) or double (d)."""
    value: float = struct.unpack(f">{letter.decode()}", data)[0]
    return value


def _deny(obj: object, name: object, setting: bool) -> object:
    """Refuse a script's access to any attribute of a Python object."""
    raise AttributeError("not for scripts")
