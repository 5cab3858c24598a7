"""Generates the functions that decode a message.

    show("Heartbeat", 0)  begins:      def decode(data, position):
                                           try:
                                               heartbeat_request = new(HeartbeatRequest)
                                               heartbeat_request.group_instance_id = None
                                               n, = unpack_h(data, position)
                                               ...

`_run` holds neighbouring fields of fixed size whose read is not generated yet.  Code that needs them, or `position`,
calls `_flush` first.  Running out of data raises struct.error or IndexError, which one `try` catches for the whole
function.

The generated code keeps a length in `n`.  An argument `target` is the variable or attribute that gets a value, and a `code`
is a format letter of the `struct` module.  compile.py shows the layouts of the older and the flexible versions.

Next: encode_source.py.
"""

import struct

from minikafka.wire.source import Source, snake
from minikafka.wire.types import Field, Struct, Wire
from minikafka.wire.varint import read_unsigned_varint


class DecodeSource(Source):
    """The source of `decode(data, position) -> (value, end)`."""

    function_name = "decode"

    def __init__(self, cls: type[Struct], version: int) -> None:
        super().__init__(cls, version)
        self._run: list[tuple[str, str]] = []  # (what is assigned, struct code): neighbours not yet read
        self.names |= {
            "new": object.__new__,
            "read_varint": read_unsigned_varint,
            "skip_tags": skip_tags,
            "unpack_from": struct.unpack_from,
            "iter_unpack": struct.iter_unpack,
            "malformed": (struct.error, IndexError),
        }
        self.depth = 0
        self.line("def decode(data, position):")
        self.depth = 1
        self.line("try:")
        self.depth = 2
        root = self.variable(snake(cls.__name__))
        self._struct(cls, root)
        self._flush()
        self.depth = 1
        self.line("except malformed as error:")
        self.line(f'    raise WireError("{cls.__name__} v{version}: cut short") from error')
        self.line("if position > len(data):")
        self.line(f'    raise WireError("{cls.__name__} v{version}: a length reaches beyond the end")')
        self.line(f"return {root}, position")

    def _read(self, target: str, code: str) -> None:
        """Let `target` be read together with its neighbours."""
        self._run.append((target, code))

    def _flush(self) -> None:
        """Emit one read for all fields of the run."""
        if not self._run:
            return
        targets, codes = zip(*self._run, strict=True)
        self._run = []
        if codes == ("B",):
            self.line(f"{targets[0]} = data[position]")
            self.line("position += 1")
            return
        layout = "".join(codes)
        comma = "," if len(targets) == 1 else ""
        self.line(f"{', '.join(targets)}{comma} = {self.layout(layout, 'unpack')}(data, position)")
        self.line(f"position += {struct.calcsize('>' + layout)}")

    def _length(self, of: str, target: str, may_be_null: bool, name: str) -> str:
        """Emit the read of a length or count into `n`, and open the not-null branch.  Return the length's expression.

        of   what has this length: "string", "bytes", "records" or "array"
        """
        if self.flexible:
            self._read("n", "B")  # the first byte of a varint
        elif of == "string":
            self._read("n", "h")
        else:
            self._read("n", "i")
        self._flush()

        if self.flexible:
            self.line("if n > 127:")  # the top bit says that the varint has more bytes
            if of == "records":  # inline the two-byte length of a small batch: this saves a twentieth of a Produce
                self.line("    if data[position] < 128:")
                # The second byte counts 128 times.  Taking 1 from it cancels the top bit of the first byte.
                self.line("        n += data[position] - 1 << 7")
                self.line("        position += 1")
                self.line("    else:")
                self.line("        n, position = read_varint(data, position - 1)")
            else:
                self.line("    n, position = read_varint(data, position - 1)")
        if of == "array":
            self._check_count(name)

        # A flexible version sends the length plus one, so that 0 can mean null.
        self.line("if n == 0:" if self.flexible else "if n < 0:")
        if may_be_null:
            self.line(f"    {target} = None")
        else:
            self.line(f'    raise WireError("{self.cls.__name__} v{self.version}: {name} is null")')
        self.line("else:")
        return "n - 1" if self.flexible else "n"

    def _check_count(self, name: str) -> None:
        """Emit a check that the data has a byte for each item of a large count.  A small wrong count soon fails anyway."""
        error = f'raise WireError("{self.cls.__name__} v{self.version}: {name} has more items than bytes")'
        if self.flexible:  # inside the branch for a length of several bytes
            self.line("    if n - 1 > len(data) - position:")
            self.line(f"        {error}")
        else:
            self.line("if n > 127 and n > len(data) - position:")
            self.line(f"    {error}")

    def _struct(self, cls: type[Struct], name: str) -> None:
        """Emit the reading of a struct into the variable `name`."""
        class_name = self.constant(cls.__name__, cls)
        self.line(f"{name} = new({class_name})")
        for field in cls.__fields__:
            if self.version not in field.versions or field.tag is not None:
                self._absent(field, f"{name}.{field.name}")
        for field in self.fields(cls):
            self._field(field, f"{name}.{field.name}")
        if self.flexible:
            self._tags(cls, name)

    def _absent(self, field: Field, target: str) -> None:
        """Emit the default of a field that is not on the wire."""
        default = field.default
        if default == []:
            self.line(f"{target} = []")
        elif isinstance(default, (int, float, str, type(None))):
            self.line(f"{target} = {default!r}")
        elif isinstance(default, bytes):
            value = self.constant("ZERO_UUID", default) if len(default) == 16 else repr(default)
            self.line(f"{target} = {value}")
        else:  # a struct, of which each message needs its own
            self.line(f"{target} = {self.constant(f'Fresh_{field.name}', field.item)}()")

    def _field(self, field: Field, target: str) -> None:
        """Emit the reading of one field into `target`: an array, a plain value, or a struct."""
        may_be_null = self.version in field.nullable
        if field.is_array:
            self._array(field, target, may_be_null)
        elif isinstance(field.item, Wire):
            self._scalar(field.item, target, may_be_null, field.name)
        elif may_be_null:  # a byte before the struct says whether it is there
            self._read("n", "b")
            self._flush()
            self.line("if n < 0:")
            self.line(f"    {target} = None")
            self.line("else:")
            self.depth += 1
            self._nested(field, target)
            self._flush()
            self.depth -= 1
        else:
            self._nested(field, target)

    def _nested(self, field: Field, target: str) -> None:
        """Emit the reading of a field that is a struct."""
        self._flush()
        inner = self.variable(field.name)
        self._struct(field.struct, inner)
        self._flush()
        self.line(f"{target} = {inner}")

    def _scalar(self, wire: Wire, target: str, may_be_null: bool, name: str) -> None:
        """Emit the reading of a value of fixed size, or of a string or bytes after their length."""
        if wire.code:
            self._read(target, wire.code)
            return
        length = self._length(wire.name, target, may_be_null, name)
        self.line(f"    end = position + {length}")
        self.line(f"    {target} = {self._slice(wire)}")
        self.line("    position = end")

    @staticmethod
    def _slice(wire: Wire) -> str:
        """Return the expression for the value between `position` and `end`.  Records are not copied."""
        if wire.name == "string":
            return 'data[position:end].decode("utf-8", "replace")'
        return "memoryview(data)[position:end]" if wire.name == "records" else "bytes(data[position:end])"

    def _array(self, field: Field, target: str, may_be_null: bool) -> None:
        """Emit the reading of an array: its length, and then its items."""
        count = self._length("array", target, may_be_null, field.name)
        self.depth += 1
        item = field.item
        if isinstance(item, Wire) and item.code:
            # Items of fixed size are read in one call.  Other items need a loop.
            self.line(f"n = {count}")
            self.line(f"end = position + n * {item.size}")
            self.line("if end > len(data):")
            self.line(
                f'    raise WireError("{self.cls.__name__} v{self.version}: {field.name} has more items than bytes")'
            )
            if item.code == "16s":  # uuids
                self.line(f'{target} = [uuid for uuid, in iter_unpack("16s", data[position:end])]')
            else:
                self.line(f'{target} = list(unpack_from(f">{{n}}{item.code}", data, position))')
            self.line("position = end")
        elif isinstance(item, Wire):
            items = self.variable(field.name)
            self.line(f"{items} = {target} = []")
            self.line(f"for _ in range({count}):")
            self.depth += 1
            self._scalar(item, "item", may_be_null=False, name=field.name)
            self.line(f"{items}.append(item)")
            self.depth -= 1
        else:
            items = self.variable(field.name)
            one = self.variable(snake(item.__name__))
            self.line(f"{items} = {target} = []")
            self.line(f"for _ in range({count}):")
            self.depth += 1
            self._struct(item, one)
            self._flush()
            self.line(f"{items}.append({one})")
            self.depth -= 1
        self.depth -= 1

    def _tags(self, cls: type[Struct], name: str) -> None:
        """Emit the reading of the tagged fields at the end of a struct."""
        fields = self.tagged_fields(cls)

        # Read the number of tags, with the fields before it if there are any.  It is usually 0.
        alone = not self._run
        if alone:
            self.line("if data[position] == 0:")
            self.line("    position += 1")
            self.line("else:")
        else:
            self._read("tags", "B")
            self._flush()
            self.line("if tags:")
        begin = "position" if alone else "position - 1"  # where the number of tags begins
        if not fields:
            self.line(f"    position = skip_tags(data, {begin})")
            return

        # Decode the known tags, and skip the others by their size.
        self.depth += 1
        count = self.variable("tag_count")
        after = self.variable("after_tag")
        self.line(f"{count}, position = read_varint(data, {begin})")
        self.line(f"for _ in range({count}):")
        self.depth += 1
        self.line("tag, position = read_varint(data, position)")
        self.line("size, position = read_varint(data, position)")
        self.line(f"{after} = position + size")
        for number, field in enumerate(fields):
            self.line(f"{'elif' if number else 'if'} tag == {field.tag}:")
            self.depth += 1
            self._field(field, f"{name}.{field.name}")
            self._flush()
            self.depth -= 1
        self.line("else:")
        self.line(f"    position = {after}")
        self.line(f"if position != {after}:")
        self.line(f'    raise WireError("{self.cls.__name__} v{self.version}: a tag has the wrong size")')
        self.depth -= 2


def skip_tags(data: bytes | bytearray, position: int) -> int:
    """Skip the tagged fields whose count is at `position`, and return where they end."""
    count, position = read_unsigned_varint(data, position)
    for _ in range(count):
        _, position = read_unsigned_varint(data, position)
        size, position = read_unsigned_varint(data, position)
        position += size
    return position
