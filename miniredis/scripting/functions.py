"""Functions: Lua programs that have names and are part of the data.

A script belongs to its client: the server only caches it, and forgets it at a restart.  A *library* of functions belongs
to the server: it is written to the log and to snapshots, and clients call its functions by name.

    #!lua name=counters
    redis.register_function('bump', function(keys, args) return redis.call('INCRBY', keys[1], args[1]) end)

Only the text of a library is saved.  Loading runs the text, which can do little else than register functions.  A call is
run by scripts.py, as a script is.  The sandbox is the same too, but in a second instance, so that SCRIPT FLUSH does not
affect it.

Source: Redis 7.2 `functions.c`.  Next: registration.lua.
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from miniredis.errors import RedisError
from miniredis.scripting.shebang import FLAGS
from serving.shrinking import shrink
from serving.words import split_bytes

if TYPE_CHECKING:
    from miniredis.engine import Engine
    from miniredis.scripting.sandbox import Sandbox

LOAD_TIMEOUT_US = 500_000
BAD_NAME = (
    b"ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
)


@dataclass(frozen=True, slots=True)
class Function:
    """A function that a library has registered."""

    name: bytes
    library: bytes
    callback: Any  # a Lua function
    declared: frozenset[bytes]  # of FLAGS
    description: bytes | None


@dataclass(frozen=True, slots=True)
class Library:
    """A text, and the functions that it registers."""

    name: bytes
    code: bytes
    functions: dict[bytes, Function]  # by name in lower case


class Functions:
    """The libraries of one server.  A change that fails leaves all of them as they were."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.libraries: dict[bytes, Library] = {}
        self.by_name: dict[bytes, Function] = {}  # in lower case: FCALL ignores the case
        self.size = 0  # the bytes of their texts, which `maxmemory` counts
        self._sandbox: Sandbox | None = None
        self._deadline_us: int | None = None  # while a client's library is being run

    @property
    def sandbox(self) -> Sandbox:
        """The Lua state of all libraries, which is created on first use."""
        if self._sandbox is None:
            self._sandbox = self.engine.scripts.new_sandbox()
        return self._sandbox

    def lua_bytes(self) -> int:
        """Return how much memory the Lua of the libraries uses now."""
        return 0 if self._sandbox is None else int(self._sandbox.used_kib() * 1024)

    def codes(self) -> list[bytes]:
        """Return the text of each library, which is all that a snapshot holds of it."""
        return [library.code for library in self.libraries.values()]

    def load(self, code: bytes, *, replace: bool = False) -> Library:
        """Add the library with the text `code`, and return it.  Raises RedisError."""
        library = self._compile(code, taken=() if replace else self.libraries)
        self._install({library.name: library}, leaving={library.name})
        return library

    def restore(self, codes: Iterable[bytes], policy: bytes) -> None:
        """Add several libraries.  Raises RedisError.

        `policy` says what happens to the present ones: FLUSH removes all, REPLACE those of the same name, APPEND none.
        """
        new: dict[bytes, Library] = {}
        for code in codes:
            library = self._compile(code, taken=new)
            new[library.name] = library

        duplicates = new.keys() & self.libraries.keys()
        if policy == b"APPEND" and duplicates:
            raise RedisError(b"ERR Library %b already exists" % min(duplicates))
        leaving = set(self.libraries) if policy == b"FLUSH" else set(new)
        self._install(new, leaving)

    def delete(self, name: bytes) -> bool:
        """Remove a library with its functions.  Returns whether it existed."""
        library = self.libraries.pop(name, None)
        if library is None:
            return False
        for function_name in library.functions:
            del self.by_name[function_name]
        shrink(self.libraries)
        shrink(self.by_name)
        self.size -= len(library.code)
        return True

    def flush(self) -> None:
        """Remove all libraries, and everything that they have left in Lua."""
        self.libraries = {}
        self.by_name = {}
        self.size = 0
        self._sandbox = None

    def load_is_overdue(self) -> bool:
        """Return whether the text of a library is being run, and has used up its time."""
        return self._deadline_us is not None and self.engine.clock.monotonic_us() > self._deadline_us

    def _install(self, new: dict[bytes, Library], leaving: set[bytes]) -> None:
        """Exchange the libraries named in `leaving` for the `new` ones.  Raises RedisError if two functions would clash."""
        functions: dict[bytes, Function] = {}
        for library in new.values():
            for name, function in library.functions.items():
                stays_taken = name in self.by_name and self.by_name[name].library not in leaving
                if stays_taken or name in functions:
                    raise RedisError(b"ERR Function %b already exists" % function.name)
                functions[name] = function

        for name in leaving:
            self.delete(name)
        self.libraries |= new
        self.by_name |= functions
        self.size += sum(len(library.code) for library in new.values())

    def _compile(self, code: bytes, taken: Collection[bytes]) -> Library:
        """Run the text of a library whose name must not be `taken`, and return the library.  Raises RedisError."""
        library = Library(_library_name(code), code, {})
        if library.name in taken:
            raise RedisError(b"ERR Library '%b' already exists" % library.name)

        def register(name: bytes, callback: Any, description: bytes | None, flags: Any) -> bytes | None:
            """Register one function for Lua.  An error is returned as text, because an exception cannot cross Lua."""
            declared = frozenset(flags.values())
            if not declared.issubset(FLAGS):
                return b"ERR unknown flag given"
            if not re.fullmatch(rb"\w+", name):
                return BAD_NAME
            if name.lower() in library.functions:
                return b"ERR Function already exists in the library"
            library.functions[name.lower()] = Function(name, library.name, callback, declared, description)
            return None

        sandbox = self.sandbox
        body = code[code.index(b"\n") :]  # without the `#!lua` line, but with the same line numbers

        # A library in a file was accepted once.  It must load again, however slow the machine is now.
        self._deadline_us = None if self.engine.replaying else self.engine.clock.monotonic_us() + LOAD_TIMEOUT_US
        try:
            failure = sandbox.load_library(body, register)
        finally:
            self._deadline_us = None
        if failure is not None or not library.functions:
            raise RedisError(failure or b"ERR No functions registered")
        return library


def _library_name(code: bytes) -> bytes:
    """Return the name in the first line of a library, which is `#!lua name=...`.  Raises RedisError."""
    if not code.startswith(b"#!"):
        raise RedisError("ERR Missing library metadata")
    line, newline, _ = code.partition(b"\n")
    words = split_bytes(line)
    if not newline or not words:
        raise RedisError("ERR Invalid library metadata")

    shebang, *options = words
    name = None
    for word in options:
        if not word.lower().startswith(b"name="):
            raise RedisError(b"ERR Invalid metadata value given: " + word)
        if name is not None:
            raise RedisError("ERR Invalid metadata value, name argument was given multiple times")
        name = word[len(b"name=") :]
    if name is None:
        raise RedisError("ERR Library name was not given")
    if not re.fullmatch(rb"\w+", name):
        raise RedisError(BAD_NAME)
    if shebang.lower() != b"#!lua":
        raise RedisError(b"ERR Engine '%b' not found" % shebang[len(b"#!") :])
    return name
