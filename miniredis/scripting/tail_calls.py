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

from mini_former import keep_former_names

HEADER = 12  # bytes: signature, version, format, byte order, sizes of int, size_t, instruction, number, integral
OPCODE = 0x3F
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
        at = self._string(at) + 4 + 4 + 4  # its source; first line, last line; upvalues, parameters, vararg, stack
        instructions = self._count(at)
        at += 4
        for offset in range(at, at + 4 * instructions, 4):
            if self.code[offset] & OPCODE == TAILCALL and (whole or self._of_a_library(at, offset)):
                self.code[offset] = self.code[offset] & ~OPCODE | CALL
        at += 4 * instructions

        # Skip the constants, change the nested functions, and skip the debug information.
        constants = self._count(at)
        at += 4
        for _ in range(constants):
            size = CONSTANT_SIZES.get(self.code[at])
            at = self._string(at + 1) if size is None else at + 1 + size
        functions = self._count(at)
        at += 4
        for _ in range(functions):
            at = self.function(at, whole=everywhere, everywhere=everywhere)
        at += 4 + 4 * self._count(at)  # the line of each instruction
        variables = self._count(at)
        at += 4
        for _ in range(variables):
            at = self._string(at) + 4 + 4  # name, from, to
        upvalues = self._count(at)
        at += 4
        for _ in range(upvalues):
            at = self._string(at)
        return at

    def _of_a_library(self, first: int, offset: int) -> bool:
        """Return whether the function that is called at `offset` was read from a global, or from a field of one."""
        register = self._register(offset)
        for before in range(offset - 4, first - 1, -4):
            if self._register(before) == register:  # the last value put there; arguments are in higher registers
                opcode = self.code[before] & OPCODE
                if opcode != GETTABLE or self._table(before) != register:
                    return opcode == GETGLOBAL
        return False

    def _register(self, offset: int) -> int:
        """Return the register in which the instruction at `offset` puts its result."""
        return self._count(offset) >> 6 & 0xFF

    def _table(self, offset: int) -> int:
        """Return the register of the table that GETTABLE reads."""
        return self._count(offset) >> 23

    def _count(self, at: int) -> int:
        return int.from_bytes(self.code[at : at + 4], "little")

    def _string(self, at: int) -> int:
        """Return the position after a string, which consists of an 8-byte size and that many bytes."""
        return at + 8 + int.from_bytes(self.code[at : at + 8], "little")


keep_former_names(globals())
