"""Generates the functions that encode a message.

A function collects pieces in `out` and joins them at the end.  `_run` holds neighbouring fields of fixed size that are
not in a piece yet.  A compact length joins the run if it fits in one byte, which is why such places have two branches.

The generated code keeps a length in `n`, and the bytes that follow it in `raw`.  An argument `source` is the expression
for the value to write.  show.py prints the result, which is the easiest way into this file.

Next: frame.py puts a header before the body.
"""

import struct

from minikafka.wire.source import Source, snake
from minikafka.wire.types import NEVER, STRING_BYTES_MAX, Field, StringTooLong, Struct, Wire
from minikafka.wire.varint import unsigned_varint

JOIN_BELOW = 2048
"""Records smaller than this are copied by `part_encoder`: cheaper than one more buffer for the kernel to gather."""
ERROR_TEXT = "error_message"
"""How the names of the fields end that explain an error.  Such a text may quote a long name, so it is cut to fit."""


class EncodeSource(Source):
    """The source of `encode(value) -> bytes`."""

    function_name = "encode"

    in_parts = False

    def __init__(self, cls: type[Struct], version: int) -> None:
        super().__init__(cls, version)
        self._run: list[tuple[str, str]] = []  # (expression, struct code): neighbours not yet written
        self._tag_functions: list[str] = []
        self.names |= {
            "varint": unsigned_varint,
            "join": b"".join,
            "pack": struct.pack,
            "shortened": shortened,
            "StringTooLong": StringTooLong,
        }
        root = self.variable(snake(cls.__name__))
        self.depth = 0
        self.line(f"def encode({root}):")
        self.depth = 1
        if self.in_parts:
            self.line("parts = []")
        self.line("out = []")
        self.line("push = out.append")
        self._struct(cls, root)
        self._flush()
        if self.in_parts:
            self.line("parts.append(join(out))")
            self.line("return parts")
        else:
            self.line("return join(out)")
        self.lines = [*self._tag_functions, *self.lines]

    def _write(self, expression: str, code: str) -> None:
        """Let the value be packed together with its neighbours; code "x" is a zero byte and has no value."""
        self._run.append((expression, code))

    def _packed(self, *more: tuple[str, str]) -> str:
        """Return an expression for the bytes of the run."""
        run = [*self._run, *more]
        codes = "".join(code for _, code in run)
        values = [expression for expression, code in run if code != "x"]
        if not values:
            return repr(bytes(len(run)))
        return f"{self.layout(codes, 'pack')}({', '.join(values)})"

    def _flush(self) -> None:
        """Emit one piece for all fields of the run."""
        if self._run:
            self.line(f"push({self._packed()})")
            self._run = []

    def _length(self, code: str) -> None:
        """Write `n`, which is a length (plus one in a flexible version), together with the run before it."""
        if not self.flexible:
            self._write("n", code)
            self._flush()
        elif self._run:
            self.line("if n < 128:")
            self.line(f"    push({self._packed(('n', 'B'))})")
            self.line("else:")
            self.line(f"    push({self._packed()})")
            self.line("    push(varint(n))")
            self._run = []
        else:
            self.line("push(varint(n))")

    def _struct(self, cls: type[Struct], name: str) -> None:
        """Emit the writing of all fields of the struct in the variable `name`."""
        for field in self.fields(cls):
            self._field(field, f"{name}.{field.name}")
        if self.flexible:
            self._tags(cls, name)

    def _field(self, field: Field, source: str) -> None:
        """Emit the writing of one field: an array, a plain value, or a struct."""
        may_be_null = self.version in field.nullable
        if field.nullable != NEVER and not may_be_null:
            empty = "[]" if field.is_array else "''"
            source = f"({source} or {empty})"  # null in other versions, empty in this one
        if field.is_array:
            self._array(field, source, may_be_null)
        elif isinstance(field.item, Wire):
            self._scalar(field.item, source, may_be_null, may_be_cut=field.name.endswith(ERROR_TEXT))
        else:
            inner = self.variable(field.name)
            if not may_be_null:
                self.line(f"{inner} = {source}")
                self._struct(field.struct, inner)
                return

            # A struct that may be null has a byte before it: -1 for null, and otherwise 1.
            self._flush()
            self.line(f"{inner} = {source}")
            self.line(f"if {inner} is None:")
            self.line('    push(b"\\xff")')
            self.line("else:")
            self.depth += 1
            self._write("1", "b")
            self._struct(field.struct, inner)
            self._flush()
            self.depth -= 1

    def _scalar(self, wire: Wire, source: str, may_be_null: bool, may_be_cut: bool = False) -> None:
        """Emit the writing of a value of fixed size, or of a string or bytes after their length."""
        if wire.code:
            self._write(source, wire.code)
            return

        is_string = wire.name == "string"
        plus_one = " + 1" if self.flexible else ""
        as_bytes = "shortened({})" if may_be_cut else "{}.encode()"
        if may_be_null:
            self.line(f"raw = {source}")
            self.line("if raw is None:")
            self.line('    raw = b""')
            self.line(f"    n = {0 if self.flexible else -1}")
            self.line("else:")
            if is_string:
                self.line(f"    raw = {as_bytes.format('raw')}")
            self.line(f"    n = len(raw){plus_one}")
        else:
            self.line(f"raw = {as_bytes.format(source) if is_string else source}")
            self.line(f"n = len(raw){plus_one}")
        if is_string and not self.flexible:
            self.line(f"if n > {STRING_BYTES_MAX}:")
            self.line("    raise StringTooLong")
        self._length("h" if is_string else "i")

        if wire.name == "records" and self.in_parts:
            self.line(f"if n < {JOIN_BELOW}:")
            self.line("    push(raw)")
            self.line("else:")
            self.line("    parts.append(join(out))")
            self.line("    parts.append(raw)")
            self.line("    out.clear()")
        else:
            self.line("push(raw)")

    def _array(self, field: Field, source: str, may_be_null: bool) -> None:
        """Emit the writing of an array: its length, and then its items."""
        items = self.variable(field.name)
        item = field.item
        self.line(f"{items} = {source}")
        length = f"len({items}) + 1" if self.flexible else f"len({items})"
        if may_be_null:
            null_length = 0 if self.flexible else -1
            self.line(f"n = {null_length} if {items} is None else {length}")
        else:
            self.line(f"n = {length}")
        self._length("i")

        if may_be_null:
            self.line(f"if {items}:")
            self.depth += 1
        if isinstance(item, Wire) and item.code:
            if item.code == "16s":  # uuids, which are bytes already
                self.line(f"push(join({items}))")
            else:
                self.line(f'push(pack(f">{{len({items})}}{item.code}", *{items}))')
        else:
            one_name = self.variable(snake(item.name if isinstance(item, Wire) else item.__name__))
            self.line(f"for {one_name} in {items}:")
            self.depth += 1
            if isinstance(item, Wire):
                self._scalar(item, one_name, may_be_null=False)
            else:
                self._struct(item, one_name)
            self._flush()
            self.depth -= 1
        if may_be_null:
            self.depth -= 1

    def _tags(self, cls: type[Struct], name: str) -> None:
        """Emit the tagged fields of a struct.  If all have their defaults, a zero byte says that there are none."""
        fields = self.tagged_fields(cls)
        if not fields:
            self._write("", "x")
            return
        self._flush()
        function = self._tag_function(cls, fields)
        differs = [self._differs(field, f"{name}.{field.name}") for field in fields]
        self.line(f"if {' or '.join(differs)}:")
        self.line(f"    {function}({name}, push)")
        self.line("else:")
        self.line('    push(b"\\x00")')

    def _differs(self, field: Field, source: str) -> str:
        """Return an expression that is true if the field does not have its default."""
        if field.default is None:
            return f"{source} is not None"
        if field.default == []:
            return source
        if isinstance(field.default, bytes) and field.default:
            return f"{source} != {self.constant('ZERO_UUID', field.default)}"
        return f"{source} != {field.default!r}"

    def _tag_function(self, cls: type[Struct], fields: list[Field]) -> str:
        """Generate a separate function for the tagged fields, which are rare, and return its name."""
        function = self.variable(f"encode_tags_of_{snake(cls.__name__)}")
        value = snake(cls.__name__)

        # Put the main function's lines aside until this one is complete.
        main_lines = self.lines
        main_depth = self.depth
        main_run = self._run
        self.lines = []
        self.depth = 0
        self._run = []

        self.line(f"def {function}({value}, push_outside):")
        self.depth = 1
        self.line("count = 0")
        self.line("section = []")
        for field in fields:
            self.line(f"if {self._differs(field, f'{value}.{field.name}')}:")
            self.depth = 2
            self.line("count += 1")
            self.line("out = []")
            self.line("push = out.append")
            self._field(field, f"{value}.{field.name}")
            self._flush()
            self.line("raw = join(out)")
            self.line(f"section += varint({field.tag}), varint(len(raw)), raw")
            self.depth = 1
        self.line("push_outside(varint(count))")
        self.line("push_outside(join(section))")
        self._tag_functions += [*self.lines, ""]

        self.lines = main_lines
        self.depth = main_depth
        self._run = main_run
        return function


class EncodePartsSource(EncodeSource):
    """The source of `encode(value) -> parts`.  Large Records become parts of their own instead of being copied."""

    in_parts = True


def shortened(text: str) -> bytes:
    """Return `text` in UTF-8, cut after the last whole character that fits into a string of every version."""
    raw = text.encode()
    if len(raw) <= STRING_BYTES_MAX:
        return raw
    return raw[:STRING_BYTES_MAX].decode(errors="ignore").encode()
