"""Finding what this server lacks in the log or in the replication stream of Redis 8.

An ordinary command that fails during a replay is skipped, as in Redis.  But these requests have changed the data of the
server that wrote them.  To skip one would silently lose that change, so it ends the load or the link instead.

Source: the COMMAND DOCS, the log and the replication stream of redis-server 8.8.
"""

from collections.abc import Callable, Sequence

from miniredis.absent_commands import absent_error
from miniredis.command import Command
from miniredis.errors import printed
from miniredis.numbers import parse_integer
from miniredis.persistence.dump import why_refused
from miniredis.persistence.rdb_format import Limits
from miniredis.wire.requests import Request


def _stream_options(request: Request) -> Sequence[bytes]:
    """Return the words of XADD up to the first option that this server lacks, or up to the id."""
    at = 2  # after the name and the key
    while at < len(request) - 1:
        option = request[at].upper()
        if option in (b"NOMKSTREAM", b"KEEPREF", b"DELREF", b"ACKED"):
            at += 1
        elif option in (b"MAXLEN", b"MINID", b"LIMIT"):
            has_operator = request[at + 1] in (b"=", b"~")  # as in MAXLEN ~ 1000
            at += 3 if has_operator else 2
        else:
            break
    return request[2 : at + 1]


def _after_keys(request: Request) -> Sequence[bytes]:
    """Return the words of ZUNIONSTORE or ZINTERSTORE that follow the keys."""
    key_count = parse_integer(request[2]) or 0  # ZUNIONSTORE destination numkeys key ...
    return request[3 + key_count :]


NEW_OPTIONS: dict[str, tuple[set[bytes], Callable[[Request], Sequence[bytes]]]] = {
    "xadd": ({b"IDMP", b"IDMPAUTO"}, _stream_options),
    "zinterstore": ({b"COUNT"}, _after_keys),
    "zunionstore": ({b"COUNT"}, _after_keys),
}
"""A command -> its options that came with Redis 8, and the words of a request among which they may be."""

CHECKED = {*NEW_OPTIONS, "restore", "restore-asking", "cluster"}
"""The commands of this server that `why_unsupported` may refuse."""


def why_unsupported(command: Command | None, request: Request, limits: Limits) -> str | None:
    """Return in one line what this server lacks to run `request`, or None.  `command` is None or in CHECKED."""
    if command is None or command.subcommands:
        error = absent_error(request)
        if error is None:
            return None
        _code, *words = error.text.split()
        return " ".join(words)
    if not command.accepts(len(request)):
        return None

    if command.name not in NEW_OPTIONS:  # so it is a RESTORE
        _, key, _ttl, payload, *_ = request
        reason = why_refused(payload, limits)
        return f"RESTORE of the key {key[:100]!r}: {reason}" if reason else None

    options, candidates = NEW_OPTIONS[command.name]
    for word in candidates(request):
        if word.upper() in options:
            return f"the option {printed(word)} of {command.name.upper()} came with Redis 8, and is not supported"
    return None
