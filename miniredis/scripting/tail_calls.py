"""Removing tail calls, so that an error in `return redis.call(...)` can name its line.

Redis names the line of a script in which a command failed.  In Redis, `redis.call` is a C function, and Lua keeps the
caller's frame while C runs.  Ours is a Lua function, so the very common `return redis.call(...)` is a tail call.  The
caller's frame, and with it the line, is gone before the call begins.

So this module turns a tail call into an ordinary call if Redis has the function in C.  That changes one opcode of the
compiled program.  These calls are easy to find: a script cannot create globals, so a function that it reads from a
global (`tostring`, `redis.call`) belongs to a library.  In the main chunk every tail call is changed, because scripts
often begin with `local call = redis.call`.  Calls between a script's own functions stay tail calls, so they can recurse
without limit.

Source: Lua 5.1 `lopcodes.h` (the instructions), `ldump.c` (the layout of a compiled chunk).
"""

HEADER = 12  # bytes: signature, version, format, byte order, sizes of int, size_t, instruction, number, integral
INT_BYTES = 4
SIZE_T_BYTES = 8
INSTRUCTION_BYTES = 4

# From its lowest bit on, an instruction has the opcode (6 bits) and the operands A (8), C (9) and B (9).
OPCODE = 0x3F
A_SHIFT = 6
B_SHIFT = 23

GETGLOBAL = 5
GETTABLE = 6
CALL = 28
TAILCALL = 29
CONSTANT_SIZES = {0: 0, 1: 1, 3: 8}  # nil, boolean, number; a string (4) begins with its size


def without_tail_calls(chunk: bytes, everywhere: bool = False) -> bytes:
    """Return `chunk`, a result of string.dump, with ordinary calls in place of tail calls.

    Only calls in the main function and calls to library functions are changed, unless `everywhere` is true.
    """
    walker = _Walker(chunk)
    walker.function(HEADER, whole=True, everywhere=everywhere)
    return bytes(walker.code)


class _Walker:
    """Goes through the functions of a compiled chunk, each of which holds those defined in it."""

    def __init__(self, chunk: bytes) -> None:
        self.code = bytearray(chunk)

    def function(self, at: int, *, whole: bool, everywhere: bool) -> int:
        """Change the tail calls of the function at `at`, all of them if `whole`.  Return the position after it."""
        at = self._after_string(at)  # the name of its source
        at += 2 * INT_BYTES  # its first and last line
        at += 4  # a byte each for upvalues, parameters, vararg and stack size

        instruction_count = self._integer(at)
        first = at + INT_BYTES
        at = first + instruction_count * INSTRUCTION_BYTES
        for offset in range(first, at, INSTRUCTION_BYTES):
            opcode = self.code[offset] & OPCODE
            if opcode == TAILCALL and (whole or self._of_a_library(first, offset)):
                self.code[offset] = (self.code[offset] & ~OPCODE) | CALL

        at = self._after_constants(at)
        nested_count = self._integer(at)
        at += INT_BYTES
        for _ in range(nested_count):
            at = self.function(at, whole=everywhere, everywhere=everywhere)
        return self._after_debug_information(at)

    def _after_constants(self, at: int) -> int:
        constant_count = self._integer(at)
        at += INT_BYTES
        for _ in range(constant_count):
            constant_type = self.code[at]
            at += 1
            if constant_type in CONSTANT_SIZES:
                at += CONSTANT_SIZES[constant_type]
            else:
                at = self._after_string(at)
        return at

    def _after_debug_information(self, at: int) -> int:
        line_count = self._integer(at)  # each instruction has a line number
        at += INT_BYTES + line_count * INT_BYTES

        variable_count = self._integer(at)
        at += INT_BYTES
        for _ in range(variable_count):
            at = self._after_string(at) + 2 * INT_BYTES  # its name, and where its scope begins and ends

        upvalue_count = self._integer(at)
        at += INT_BYTES
        for _ in range(upvalue_count):
            at = self._after_string(at)
        return at

    def _of_a_library(self, first: int, offset: int) -> bool:
        """Return whether the function that is called at `offset` was read from a global, or from a field of one."""
        register = self._register(offset)
        for before in reversed(range(first, offset, INSTRUCTION_BYTES)):
            if self._register(before) == register:  # the last value put there; arguments are in higher registers
                opcode = self.code[before] & OPCODE
                reads_field = opcode == GETTABLE and self._table(before) == register
                if not reads_field:  # otherwise the search goes on, for the origin of the table
                    return opcode == GETGLOBAL
        return False

    def _register(self, offset: int) -> int:
        """Return the register in which the instruction at `offset` puts its result."""
        return (self._integer(offset) >> A_SHIFT) & 0xFF

    def _table(self, offset: int) -> int:
        """Return the register of the table that GETTABLE reads."""
        return self._integer(offset) >> B_SHIFT

    def _integer(self, at: int) -> int:
        return int.from_bytes(self.code[at : at + INT_BYTES], "little")

    def _after_string(self, at: int) -> int:
        """Return the position after a string, which consists of its size and that many bytes."""
        size = int.from_bytes(self.code[at : at + SIZE_T_BYTES], "little")
        return at + SIZE_T_BYTES + size
