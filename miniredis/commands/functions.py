"""FUNCTION, which manages libraries, and FCALL, which calls their functions.  scripting/functions.py explains both.

The commands that change libraries are logged unchanged.  For FCALL, the log gets the commands that the function has
run.
"""

from typing import TYPE_CHECKING, Any

from miniredis.command import ALLOW_BUSY, DENYOOM, NOSCRIPT, WRITE, command
from miniredis.commands.scripting import EVAL_FLAGS, EVAL_RO_FLAGS, counted_keys, run_program
from miniredis.errors import Busy, RedisError, wrong_subcommand
from miniredis.introspection.help import add_help
from miniredis.keyspace.glob import matches
from miniredis.numbers import integer
from miniredis.rdb.dump import dump_libraries, is_intact, load_libraries
from miniredis.rdb.writer import Encoding
from miniredis.scripting.functions import Function, Library
from miniredis.scripting.shebang import FLAGS
from miniredis.wire.replies import OK, SetReply, Status

if TYPE_CHECKING:
    from miniredis.session import Session


@command("FCALL function numkeys [key [key ...]] [arg [arg ...]]", EVAL_FLAGS, since="7.0.0", keys=counted_keys)
def fcall(session: Session, name: bytes, *words: bytes) -> Any:
    """Call a function of a loaded library, and return its result.  Depends on the function."""
    return _call(session, "fcall", name, words)


@command("FCALL_RO function numkeys [key [key ...]] [arg [arg ...]]", EVAL_RO_FLAGS, since="7.0.0", keys=counted_keys)
def fcall_ro(session: Session, name: bytes, *words: bytes) -> Any:
    """Call a function that has the flag no-writes, and return its result.  Depends on the function."""
    return _call(session, "fcall_ro", name, words)


def _call(session: Session, command_name: str, name: bytes, words: tuple[bytes, ...]) -> Any:
    function = session.engine.functions.by_name.get(name.lower())
    if function is None:
        raise RedisError("ERR Function not found")
    integer(words[0], "ERR Bad number of keys provided")
    session.engine.scripts.function_request = (command_name.encode(), name, *words)
    return run_program(session, command_name, words, lambda: function)


@command("FUNCTION LOAD [REPLACE] function-code", WRITE | DENYOOM | NOSCRIPT, since="7.0.0")
def function_load(session: Session, *words: bytes) -> bytes:
    """Add a library, or with REPLACE exchange it, and return its name.  O(N) in its text."""
    *options, code = words
    for option in options:
        if option.upper() != b"REPLACE":
            raise RedisError(b"ERR Unknown option given: " + option)
    library = session.engine.functions.load(code, replace=bool(options))
    session.engine.dirty += 1
    return library.name


@command("FUNCTION DELETE library-name", WRITE | NOSCRIPT, since="7.0.0")
def function_delete(session: Session, name: bytes) -> Status:
    """Remove a library.  O(N) in its functions."""
    if not session.engine.functions.delete(name):
        raise RedisError("ERR Library not found")
    session.engine.dirty += 1
    return OK


@command("FUNCTION FLUSH [ASYNC | SYNC]", WRITE | NOSCRIPT, since="7.0.0")
def function_flush(session: Session, mode: bytes = b"SYNC", *surplus: bytes) -> Status:
    """Remove all libraries.  O(N) in their functions."""
    if surplus:
        raise wrong_subcommand(session.engine.request[1], "FUNCTION")
    if mode.upper() not in (b"ASYNC", b"SYNC"):
        raise RedisError("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    session.engine.functions.flush()
    session.engine.dirty += 1
    return OK


@command("FUNCTION DUMP", NOSCRIPT, since="7.0.0")
def function_dump(session: Session) -> bytes:
    """Return all libraries as a payload for FUNCTION RESTORE.  O(N) in their texts."""
    return dump_libraries(session.engine.functions.codes(), Encoding.of(session.engine.settings))


@command("FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]", WRITE | DENYOOM | NOSCRIPT, since="7.0.0")
def function_restore(session: Session, payload: bytes, policy: bytes = b"APPEND", *surplus: bytes) -> Status:
    """Load the libraries of a payload from FUNCTION DUMP, all of them or none.  O(N) in their texts."""
    if surplus:
        raise wrong_subcommand(session.engine.request[1], "FUNCTION")
    if policy.upper() not in (b"FLUSH", b"APPEND", b"REPLACE"):
        raise RedisError("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    if not is_intact(payload):
        raise RedisError("ERR DUMP payload version or checksum are wrong")
    session.engine.functions.restore(load_libraries(payload), policy.upper())
    session.engine.dirty += 1
    return OK


@command("FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]", NOSCRIPT, since="7.0.0")
def function_list(session: Session, *words: bytes) -> list[dict[str, Any]]:
    """Describe the libraries and their functions.  O(N) in the functions."""
    pattern = None
    with_code = False
    remaining = iter(words)
    for word in remaining:
        if word.upper() == b"WITHCODE" and not with_code:
            with_code = True
        elif word.upper() == b"LIBRARYNAME" and pattern is None:
            pattern = next(remaining, None)
            if pattern is None:
                raise RedisError("ERR library name argument was not given")
        else:
            raise RedisError(b"ERR Unknown argument " + word)

    descriptions = []
    for library in session.engine.functions.libraries.values():
        if pattern is None or matches(pattern, library.name, ignore_case=True):
            description = _described(library)
            if with_code:
                description["library_code"] = library.code
            descriptions.append(description)
    return descriptions


def _described(library: Library) -> dict[str, Any]:
    functions = [
        {
            "name": function.name,
            "description": function.description,
            "flags": SetReply(Status(flag.decode()) for flag in FLAGS if flag in function.declared),
        }
        for function in library.functions.values()
    ]
    return {"library_name": library.name, "engine": "LUA", "functions": functions}


@command("FUNCTION STATS", NOSCRIPT | ALLOW_BUSY, since="7.0.0")
def function_stats(session: Session) -> dict[str, Any]:
    """Describe the function that is running, and count the libraries and functions.  O(1)."""
    engine = session.engine
    scripts = session.engine.scripts
    running = None
    if isinstance(scripts.running, Function):
        duration_ms = (engine.clock.monotonic_us() - scripts.started_us) // 1000
        running = {"name": scripts.running.name, "command": scripts.function_request, "duration_ms": duration_ms}
    elif scripts.running is not None:
        raise Busy
    counts = {"libraries_count": len(engine.functions.libraries), "functions_count": len(engine.functions.by_name)}
    return {"running_script": running, "engines": {"LUA": counts}}


@command("FUNCTION KILL", NOSCRIPT | ALLOW_BUSY, since="7.0.0")
def function_kill(session: Session) -> Status:
    """End the function that is running, unless it has written something.  O(1)."""
    session.engine.scripts.kill(function=True)
    return OK


add_help("FUNCTION", since="7.0.0")
