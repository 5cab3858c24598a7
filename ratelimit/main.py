"""The program: argv in, an exit code out.  Only this module chooses the real clock, random generator and files."""

import logging
import os
import sys
from collections.abc import Iterable, Sequence
from random import Random, SystemRandom
from typing import TYPE_CHECKING

from serving.advancing import jumps
from serving.config import Given, SettingError
from serving.encodings import decode_utf8, read_text
from serving.logs import LEVELS
from serving.open_files import allow_many_files
from serving.program import Process, Program, StartError, include_files
from serving.program import main as run

from .clock import steady_ms
from .config.reload import RulesFile
from .config.rules_file import RulesError
from .service.options import OPTIONS, read_file
from .service.typed_settings import ServiceSettings

if TYPE_CHECKING:
    from .server import Server

logger = logging.getLogger("ratelimit")

USAGE = """Usage: mini ratelimit start rules.toml [--option value ...]
                            [--override key=value ...]

A rate limiter that programs ask over HTTP: POST /check answers 200 or 429.  The
file holds the rules, and may hold these options in a table [server].  The
environment (MINI_RATELIMIT_PORT=8430) overrides the file, and arguments
override both.  The rules are read again when the file changes, and on SIGHUP.

"""


def build(process: Process[ServiceSettings]) -> Server:
    """Create the service of this process.  Raises StartError."""
    from .server import Server, store_of  # imported late, so that --help does not wait for aiohttp

    if not process.config_file:
        raise StartError("which rules? mini ratelimit start rules.toml; `mini ratelimit example` prints such a file")
    try:
        rules = RulesFile(process.config_file)
    except (RulesError, OSError) as error:
        raise StartError(str(error)) from None
    warn_of_new_options(rules)
    random = Random(SystemRandom().getrandbits(128))

    # A test may move the server's clock ahead.  Only then `jumps` has an item (serving/advancing.py).
    now_ms = (lambda: steady_ms() + jumps[0].ahead_ms()) if jumps else steady_ms
    server = Server(process.settings, rules, store_of(process.settings, random, now_ms), process.background, now_ms)
    if jumps:
        jumps[0].follow(server.catch_up)
    if process.settings.admin_port:
        from .service.metrics import admin_of

        server.admin = admin_of(server)
    return server


def warn_of_new_options(rules: RulesFile) -> None:
    """Let each reload name the options in `[server]` that have changed, so that they do not seem to be in force.

    If the service could not start with them, the reload reports that instead.  The file's rules apply all the same.
    """

    def read_options() -> list[Given]:
        return list(read_file(read_text(rules.path), os.path.basename(rules.path), include_files))

    def compare(*_: object) -> None:
        try:
            options = read_options()
            changed = _words_of(options) ^ _words_of(at_start)
            if changed:
                _check_options(options)
        except (SettingError, StartError) as error:
            rules.reload_error = str(error)
            logger.error("The new rules apply, but a restart would fail because of [server]:\n%s", error)
        except OSError, ValueError:
            pass  # the file has changed again, so another reload follows
        else:
            if names := sorted({name for name, *_ in changed}):
                logger.warning("Without effect until a restart: %s", ", ".join(names))

    at_start = read_options()
    rules.on_change(compare)


def _words_of(options: Iterable[Given]) -> set[tuple[str, ...]]:
    """Return the name and the words of each option, without its place in the file."""
    return {(given.name, *given.words) for given in options}


def _check_options(options: Iterable[Given]) -> None:
    """Read `options` with the code that a start uses, and connect to nothing.  Raises SettingError, StartError."""
    from .server import store_of  # imported late, as in `build`

    store_of(OPTIONS.load(options), Random())


def arguments_of(argv: Sequence[str]) -> list[str]:
    """Return `argv` with each `--override key=value` turned into `--key value`.  Raises SettingError."""
    words: list[str] = []
    rest = iter(argv)
    for word in rest:
        if word == "--override" or word.startswith("--override="):
            values = word.partition("=")[2] if "=" in word else next(rest, "")
            key, equals, value = values.partition("=")
            if not equals or not key:
                raise SettingError("--override", values, "arguments", "expected key=value")
            words += [f"--{key.replace('_', '-')}", value]
        else:
            words.append(word)
    return words


def main(argv: Sequence[str]) -> int:
    """Run the service as `argv` says, until it ends."""
    try:
        words = arguments_of(argv)
    except SettingError as error:
        print(f"ratelimit: {error}", file=sys.stderr)
        return 1
    allow_many_files()
    return run(PROGRAM, words)


PROGRAM = Program(
    name="ratelimit",
    version="mini ratelimit",
    usage=USAGE.strip(),
    table=OPTIONS,
    read_file=read_file,
    decode=decode_utf8,
    environment="MINI_RATELIMIT_",
    build=build,
    log_level=lambda settings: LEVELS[settings.loglevel],
)
