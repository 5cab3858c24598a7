"""Scripting: EVAL and its family, and the cache of programs behind EVALSHA."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from miniredis.command import (
    ALLOW_BUSY,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    READONLY,
    SKIP_MONITOR,
    STALE,
    command,
)
from miniredis.command import MAY_REPLICATE as MAY_WRITE
from miniredis.errors import RedisError
from miniredis.introspection.help import add_help
from miniredis.numbers import integer
from miniredis.wire.replies import OK, Status
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.scripting.functions import Function
    from miniredis.scripting.scripts import Script
    from miniredis.session import Session

SHA_LENGTH = 40
NO_SCRIPT = "NOSCRIPT No matching script. Please use EVAL."
NOT_DEBUGGED = (
    "ERR The script was not run, because the Lua debugger is not available. "
    "To run scripts without it, send SCRIPT DEBUG NO, or leave out the option --ldb of redis-cli"
)
EVAL_FLAGS = NOSCRIPT | SKIP_MONITOR | MAY_WRITE | NO_MANDATORY_KEYS | STALE
EVAL_RO_FLAGS = NOSCRIPT | SKIP_MONITOR | READONLY | NO_MANDATORY_KEYS | STALE


def counted_keys(request: Request) -> Request:
    """Return the keys of `EVAL script numkeys key ... argument ...`."""
    count = integer(request[2])
    return request[3 : 3 + count] if count > 0 else ()


def run_program(session: Session, name: str, words: tuple[bytes, ...], program: Callable[[], Script | Function]) -> Any:
    """Run the script or function that `program` finds, for the command `name`; `words` are the number of keys, the keys
    and the arguments."""
    if session.wants_debugger and name.startswith("eval"):  # the debugger of Redis does not apply to functions
        raise RedisError(NOT_DEBUGGED)
    engine = session.engine
    if engine.monitors:  # MONITOR shows the script first, and then the commands that it calls
        engine.feed_monitors(session, engine.request)
    count, *rest = words
    key_count = integer(count)
    if key_count > len(rest):
        raise RedisError("ERR Number of keys can't be greater than number of args")
    if key_count < 0:
        raise RedisError("ERR Number of keys can't be negative")

    keys = rest[:key_count]
    arguments = rest[key_count:]
    scripts = engine.scripts
    reply = scripts.run(session, program(), keys, arguments, read_only=name.endswith("_ro"))
    if scripts.old_errors or scripts.new_errors:
        engine.stats.commands[name].failed += scripts.failures
    return reply


def _cached_script(session: Session, sha: bytes) -> Script:
    """Return the loaded script with this SHA-1.  Raises NOSCRIPT, after which a client sends the script's text."""
    script = session.engine.scripts.scripts.get(sha.decode("latin-1").lower())
    if script is None:
        raise RedisError(NO_SCRIPT)
    return script


@command("EVAL script numkeys [key [key ...]] [arg [arg ...]]", EVAL_FLAGS, since="2.6.0", keys=counted_keys)
def eval_(session: Session, script: bytes, *words: bytes) -> Any:
    """Run a Lua program.  Depends on the program."""
    return run_program(session, "eval", words, lambda: session.engine.scripts.load(script))


@command("EVALSHA sha1 numkeys [key [key ...]] [arg [arg ...]]", EVAL_FLAGS, since="2.6.0", keys=counted_keys)
def evalsha(session: Session, sha: bytes, *words: bytes) -> Any:
    """Run a Lua program that was loaded before, by its SHA-1.  Depends on the program."""
    if len(sha) != SHA_LENGTH:
        raise RedisError(NO_SCRIPT)
    return run_program(session, "evalsha", words, lambda: _cached_script(session, sha))


@command(
    "EVAL_RO script numkeys [key [key ...]] [arg [arg ...]]",
    EVAL_RO_FLAGS,
    since="7.0.0",
    keys=counted_keys,
)
def eval_ro(session: Session, script: bytes, *words: bytes) -> Any:
    """Run a Lua program that may not write.  Depends on the program."""
    return run_program(session, "eval_ro", words, lambda: session.engine.scripts.load(script))


@command(
    "EVALSHA_RO sha1 numkeys [key [key ...]] [arg [arg ...]]",
    EVAL_RO_FLAGS,
    since="7.0.0",
    keys=counted_keys,
)
def evalsha_ro(session: Session, sha: bytes, *words: bytes) -> Any:
    """Run a loaded Lua program by its SHA-1, and forbid it to write.  Depends on the program."""
    if len(sha) != SHA_LENGTH:
        raise RedisError(NO_SCRIPT)
    return run_program(session, "evalsha_ro", words, lambda: _cached_script(session, sha))


@command("SCRIPT LOAD script", NOSCRIPT | STALE, since="2.6.0")
def script_load(session: Session, script: bytes) -> bytes:
    """Compile and cache a program, and return its SHA-1.  O(N) in the program."""
    return session.engine.scripts.load(script).sha.encode()


@command("SCRIPT EXISTS sha1 [sha1 ...]", NOSCRIPT, since="2.6.0")
def script_exists(session: Session, *shas: bytes) -> list[int]:
    """Return 1 for each program that is cached, and 0 for each other one.  O(N) in the names."""
    kept = session.engine.scripts.scripts
    return [int(sha.decode("latin-1").lower() in kept) for sha in shas]


@command("SCRIPT FLUSH [ASYNC | SYNC]", NOSCRIPT, since="2.6.0")
def script_flush(session: Session, *options: bytes) -> Status:
    """Forget all programs.  O(N) in the programs."""
    if [option.upper() for option in options] not in ([], [b"ASYNC"], [b"SYNC"]):
        raise RedisError("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    session.engine.scripts.flush()
    return OK


@command("SCRIPT KILL", NOSCRIPT | ALLOW_BUSY, since="2.6.0")
def script_kill(session: Session) -> Status:
    """End the program that runs, unless it has written.  O(1)."""
    session.engine.scripts.kill()
    return OK


@command("SCRIPT DEBUG <YES | SYNC | NO>", NOSCRIPT, since="3.2.0")
def script_debug(session: Session, mode: bytes) -> Status:
    """Switch the step-by-step debugger, which is not built here: only NO is accepted.  O(1)."""
    if mode.upper() not in (b"YES", b"SYNC", b"NO"):
        raise RedisError("ERR Use SCRIPT DEBUG YES/SYNC/NO")

    # `redis-cli --ldb` ignores the error below and sends its script, whose changes the user expects to be rolled back.
    # So the request is remembered, and this client's scripts are refused too.
    session.wants_debugger = mode.upper() != b"NO"
    if session.wants_debugger:
        raise RedisError("ERR The Lua debugger is not available")
    return OK


add_help("SCRIPT", since="5.0.0")
