"""The commands for Redis clients.  Each is declared by its usage line, which also gives its number of arguments.

GET, SET and DEL have no room for a vector clock, so the last write wins.  KV.GET, KV.PUT and KV.DEL give and take one, the
*context*, and keep concurrent writes as siblings.  What needs an atomic step (SET NX, INCR, MULTI) is refused, since Dynamo
has none.  A command with several keys works on each by itself.
"""

import asyncio
import fnmatch
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from serving.garbage import without_traceback

from ..cluster.buckets import Quorum, quorum_of
from ..encoding import decode
from ..errors import BadRequest, KvError, NoAnswer, NoQuorum, TooLarge, Unreadable
from ..keys import DEFAULT_TYPE, PARTITIONS, key_of, prefix_of
from ..network.peers import Reply, result_of
from ..node import Node
from ..repair.transfer import batches
from ..replica import VALUE_BYTES_MAX, Change, as_change
from ..requests.listing import PAGE_PARTITIONS
from ..stats import figures_of
from ..versions import Versions
from ..wire.context import decode_context, encode_context
from ..wire.resp import ARGUMENTS_MAX, OK, Value, array_of, encode

REDIS_VERSION = "7.2.0"
KEYS_AT_ONCE = 16
PATTERN_BYTES_MAX = 256
NAME_BYTES_SHOWN = 128
CURSOR_DIGITS_MAX = 4
REPLY_BYTES_MAX = 256 * 1024 * 1024
PARAMETERS = {b"N": "n_val", b"R": "r", b"W": "w", b"PR": "pr", b"PW": "pw", b"DW": "dw"}
NO_EXPIRY = "this store has no expiry: keep the deadline in the value, or use miniredis"
NOT_ATOMIC = "this store has no atomic step: read with KV.GET, and write with KV.PUT and that context"
INSTEAD = {
    **dict.fromkeys(b"EX PX EXAT PXAT SETEX PSETEX GETEX EXPIRE PEXPIRE EXPIREAT TTL PTTL PERSIST".split(), NO_EXPIRY),
    **dict.fromkeys(b"NX XX GET SETNX MSETNX GETSET GETDEL INCR INCRBY DECR DECRBY APPEND WATCH".split(), NOT_ATOMIC),
    b"FLUSHALL": "FLUSHDB deletes the keys of Redis clients",
}
"""What to do instead of some commands and options of Redis."""


class NoProtocol(BadRequest):
    """HELLO has named a version of RESP that does not exist."""

    word = "NOPROTO"


class Keyspace:
    """The bucket that Redis clients see."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.prefix = prefix_of(DEFAULT_TYPE, node.settings.resp_bucket.encode())
        self.overlapping = 0  # how many commands of all connections overlap others (pipeline.py)
        self._cached_quorum: Quorum | None = None  # the bucket's own quorum
        self._cached_for = 0  # the fingerprint of the cluster state from which it was computed

    def quorum(self, options: Sequence[bytes] = ()) -> Quorum:
        """Return the quorum of a command with `options`, such as R 1.  Raises KvError."""
        view = self.node.view
        if not options:
            if self._cached_quorum is None or self._cached_for != view.fingerprint:
                self._cached_quorum = quorum_of(view.properties(self.prefix), {})
                self._cached_for = view.fingerprint
            return self._cached_quorum

        parameters = {}
        for option, value in _pairs(options):
            parameter = PARAMETERS.get(option.upper())
            if parameter is None:
                raise BadRequest("syntax error")
            parameters[parameter] = value.decode(errors="replace").lower()
        return quorum_of(view.properties(self.prefix), parameters)


class Session:
    """What one client has set.  `reply` gets the result of each command, which is a Value or a KvError."""

    def __init__(self, keyspace: Keyspace, reply: Reply) -> None:
        self.node = keyspace.node
        self.prefix = keyspace.prefix
        self.quorum = keyspace.quorum
        self.reply = reply
        self.reply_ok = self.then(lambda _: OK)
        self.reply_newest = self.then(_newest)
        self.protocol = 2  # the version of RESP
        self.client_name: bytes | None = None
        self.is_ending = False
        self.in_multi = False

    def execute(self, request: list[bytes]) -> None:
        """Begin the command in `request`, which is its name and its arguments.  `reply` is called now or later."""
        name = request[0].upper()
        try:
            if self.in_multi or name == b"MULTI":  # the commands after a refused MULTI must not run one by one
                self.in_multi = name not in (b"EXEC", b"DISCARD")
                advice = "use a pipeline without MULTI, such as redis-py's pipeline(transaction=False)"
                way_out = "; all commands are refused until DISCARD" if self.in_multi else ""
                raise BadRequest(f"this store has no transactions: {advice}{way_out}")

            declared = COMMANDS.get(name)
            if declared is None:
                raise _unknown_command(request[0])
            if not declared.least <= len(request) <= declared.most:
                raise BadRequest(f"wrong number of arguments for '{name.decode().lower()}' command")
            declared.function(self, *request[1:])
        except KvError as error:
            self.reply(error)

    def then(self, convert: Callable[[Any], Value]) -> Reply:
        """Return a Reply that answers the client with the converted result, or with the error."""
        reply = self.reply  # a reference to `self` would form a cycle, which only the garbage collector could free
        return lambda result: reply(result if isinstance(result, KvError) else convert(result))

    async def read(self, key: bytes) -> Versions:
        """Return the versions of a key.  Raises KvError."""
        versions: Versions = await result_of(partial(self.node.coordinator.get, key, self.quorum()))
        return versions

    async def write(self, key: bytes, change: Change) -> None:
        """Write a key.  Raises KvError."""
        wants_copy = False
        await result_of(partial(self.node.coordinator.put, key, change, self.quorum(), wants_copy))

    def for_each(
        self, names: Sequence[bytes], work: Callable[[bytes], Awaitable[Any]], combine: Callable[[list[Any]], Value]
    ) -> None:
        """Run `work` for the key of each name, and answer with the combined results."""
        key_of(self.prefix, max(names, key=len))  # this raises TooLarge before any key is touched
        self.reply_later(self.results_of(work, names), combine)

    async def results_of(self, work: Callable[[bytes], Awaitable[Any]], names: Sequence[bytes]) -> list[Any]:
        """Run `work` for the key of each name, some at a time, and return the results.  Raises KvError."""
        results = []
        reply_bytes = 0
        all_keys = map(partial(key_of, self.prefix), names)
        for batch in batches(all_keys, KEYS_AT_ONCE):
            batch_results = await asyncio.gather(*map(work, batch), return_exceptions=True)
            for result in batch_results:
                if isinstance(result, BaseException):
                    raise result
                if isinstance(result, bytes):
                    reply_bytes += len(result)
                    if reply_bytes > REPLY_BYTES_MAX:
                        raise TooLarge(f"the reply would pass {REPLY_BYTES_MAX} bytes")
                results.append(result)
        return results

    def reply_later(self, work: Awaitable[Any], convert: Callable[[Any], Value]) -> None:
        """Answer with the converted result of `work`, or with the KvError that it raises."""

        async def run() -> None:
            try:
                result = convert(await work)
            except KvError as error:
                self.reply(without_traceback(error))
            except Exception:  # a bug: the client must not wait forever, and `background` reports it
                self.reply(NoAnswer("internal error: the command may have been carried out in part"))
                raise
            else:
                self.reply(result)

        self.node.background.start(run(), "a command with several keys")


Handler = Callable[..., None]


@dataclass(frozen=True, slots=True)
class Command:
    """One command.  Its requests have from `least` to `most` words, including its name."""

    function: Handler
    least: int
    most: int


COMMANDS: dict[bytes, Command] = {}


def command(usage: str) -> Callable[[Handler], Handler]:
    """Declare a command.  Its function calls `session.reply` once, now or later, or raises KvError."""

    def declare(function: Handler) -> Handler:
        words = usage.split()
        name = words[0].encode()
        required_part, _, _ = usage.partition("[")
        least = len(required_part.split())
        most = ARGUMENTS_MAX if "..." in usage else len(words)
        COMMANDS[name] = Command(function, least, most)
        return function

    return declare


def _unknown_command(name: bytes) -> BadRequest:
    """Return the error for a command that this store lacks, with advice if there is any."""
    shown = name[:NAME_BYTES_SHOWN].decode(errors="replace")
    message = f"unknown command '{shown}'"
    if name.upper() in INSTEAD:
        message += f"; {INSTEAD[name.upper()]}"
    return BadRequest(message)


def _pairs(words: Sequence[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Return the names and values in `name value name value ...` as pairs.  Raises BadRequest if a value is missing."""
    if len(words) % 2:
        raise BadRequest("syntax error")
    return zip(words[::2], words[1::2], strict=True)


def _newest(versions: Versions) -> bytes | None:
    """Return the value of the last write by the wall clock, or None if there is none or it was a delete."""
    if not versions.siblings:
        return None
    [newest] = versions.last_write().siblings
    return newest.value


def _checked(value: bytes) -> bytes:
    """Return `value` unchanged.  Raises TooLarge."""
    if len(value) > VALUE_BYTES_MAX:
        raise TooLarge(f"a value may have at most {VALUE_BYTES_MAX} bytes")
    return value


# The last write wins


@command("GET key")
def get(session: Session, name: bytes) -> None:
    """Answer with the sibling that is newest by the wall clock, or nil."""
    session.node.coordinator.get(key_of(session.prefix, name), session.quorum(), session.reply_newest)


@command("SET key value [option ...]")
def set_(session: Session, name: bytes, value: bytes, *options: bytes) -> None:
    """Write the value.  It replaces all earlier writes, as requests/write.py explains."""
    if options:
        raise BadRequest(f"SET takes no options here; {INSTEAD.get(options[0].upper(), NO_EXPIRY)}")
    key = key_of(session.prefix, name)
    change = as_change((_checked(value), {}, True, ()))  # a faster Change(value, context={}, overwrite=True)
    session.node.coordinator.put(key, change, session.quorum(), wants_copy=False, reply=session.reply_ok)


@command("MGET key [key ...]")
def mget(session: Session, *names: bytes) -> None:
    """Answer as GET does for each key.  The reads are not a snapshot."""

    async def value_of(key: bytes) -> bytes:
        versions = await session.read(key)
        # Each value is encoded at once, since encoding all at the end would hold up other clients.
        return encode(_newest(versions), session.protocol)

    session.for_each(names, value_of, array_of)


@command("EXISTS key [key ...]")
def exists(session: Session, *names: bytes) -> None:
    """Answer with the number of keys for which GET finds a value."""

    async def is_found(key: bytes) -> bool:
        return _newest(await session.read(key)) is not None

    session.for_each(names, is_found, combine=sum)


@command("MSET key value [key value ...]")
def mset(session: Session, *pairs: bytes) -> None:
    """Do a SET for each key.  Unlike in Redis, a reader may see only some of them, and an error may leave some written."""
    if len(pairs) % 2:
        raise BadRequest("wrong number of arguments for 'mset' command")
    values = dict(_pairs(pairs))
    _checked(max(values.values(), key=len))  # this raises TooLarge before any key is written

    def write(key: bytes) -> Awaitable[None]:
        name = key.removeprefix(session.prefix)
        return session.write(key, Change(values[name], context={}, overwrite=True))

    session.for_each(list(values), write, lambda _: OK)


@command("DEL key [key ...]")
@command("UNLINK key [key ...]")
def delete(session: Session, *names: bytes) -> None:
    """Delete the keys, and answer with the number of those that had a value."""
    distinct_names = list(dict.fromkeys(names))
    session.for_each(distinct_names, partial(_delete, session), combine=sum)


async def _delete(session: Session, key: bytes) -> bool:
    """Read a key and replace its siblings by a tombstone.  Return whether it had a value."""
    try:
        versions = await session.read(key)
    except (Unreadable, NoQuorum) as error:
        await session.node.coordinator.delete_unread(key, session.quorum(), error)
        return True
    if versions.exists:
        await session.write(key, Change(None, versions.context(), overwrite=True))
    return _newest(versions) is not None


# All keys.  Each node looks through all that it holds, as for a listing over HTTP.


@command("KEYS pattern")
def keys(session: Session, pattern: bytes) -> None:
    """Answer with the names that match."""
    session.reply_later(_matching(session, pattern, range(PARTITIONS)), array_of)


@command("SCAN cursor [MATCH pattern] [COUNT count]")
def scan(session: Session, cursor: bytes, *options: bytes) -> None:
    """Answer with the next cursor and the names in some partitions.  The cursor is a partition, so any node can go on."""
    given = {name.upper(): value for name, value in _pairs(options)}
    if given.keys() - {b"MATCH", b"COUNT"}:
        raise BadRequest("syntax error")
    is_number = cursor.isdigit() and len(cursor) <= CURSOR_DIGITS_MAX
    if not is_number or int(cursor) >= PARTITIONS:
        raise BadRequest("invalid cursor")

    start = int(cursor)
    end = min(start + PAGE_PARTITIONS, PARTITIONS)
    next_cursor = 0 if end == PARTITIONS else end  # 0 tells the client that the scan is complete
    found = _matching(session, given.get(b"MATCH", b"*"), range(start, end))
    session.reply_later(found, lambda names: [b"%d" % next_cursor, array_of(names)])


async def _matching(session: Session, pattern: bytes, partitions: range) -> list[bytes]:
    """Return the names in `partitions` that match `pattern`, each encoded for the reply.  Raises KvError."""
    if b"[" in pattern or b"\\" in pattern or len(pattern) > PATTERN_BYTES_MAX:
        raise BadRequest(f"a pattern may have the wildcards * and ?, no [ and no \\, and {PATTERN_BYTES_MAX} bytes")
    # fnmatch translates only text.  Latin-1 turns each byte into one character, and back.
    expression = fnmatch.translate(pattern.decode("latin-1"))
    matches = re.compile(expression.encode("latin-1")).match

    names = []
    listed_bytes = 0
    async for page in session.node.listing.pages(session.prefix, local=False, within=partitions):
        names += [encode(name, session.protocol) for name in page if matches(name)]
        listed_bytes += sum(map(len, page))
        if listed_bytes > REPLY_BYTES_MAX:
            raise TooLarge(f"the names pass {REPLY_BYTES_MAX} bytes: use SCAN")
    return names


@command("FLUSHDB [ASYNC|SYNC]")
def flushdb(session: Session, mode: bytes = b"SYNC") -> None:
    """List the keys, and delete each.  A key that is written meanwhile may stay."""
    if mode.upper() not in (b"ASYNC", b"SYNC"):
        raise BadRequest("syntax error")

    async def delete_all() -> None:
        async for page in session.node.listing.pages(session.prefix, local=False):
            await session.results_of(partial(_delete, session), page)

    session.reply_later(delete_all(), lambda _: OK)


# Contexts and siblings


def _context_and_values(session: Session, key: bytes, versions: Versions) -> Value:
    """Return the reply of the KV commands: the context for the next write, and the values of the siblings."""
    context = encode_context(versions.context(), key, session.node.view.ring.cluster)
    return [context, [sibling.value for sibling in versions.siblings if sibling.value is not None]]


@command("KV.GET key [LOCAL] [N count] [R count] [PR count]")
def kv_get(session: Session, name: bytes, *options: bytes) -> None:
    """Answer with the context and the list of the siblings' values.  LOCAL reads this node's own copy."""
    key = key_of(session.prefix, name)
    reply = session.then(partial(_context_and_values, session, key))
    if [option.upper() for option in options] == [b"LOCAL"]:
        reply(decode(session.node.replica.read(key)))
    else:
        session.node.coordinator.get(key, session.quorum(options), reply)


@command("KV.PUT key value [context] [N count] [W count] [PW count] [DW count]")
def kv_put(session: Session, name: bytes, value: bytes | None, *rest: bytes) -> None:
    """Replace the siblings that the context has seen.  Answer as KV.GET does, with the coordinating owner's copy."""
    if len(rest) % 2:  # the options come in pairs, so an odd word is the context
        context = rest[0]
        options = rest[1:]
    else:
        context = b""
        options = rest

    key = key_of(session.prefix, name)
    quorum = session.quorum(options)
    if value is not None:  # KV.DEL passes None
        _checked(value)
    seen = decode_context(context, key, session.node.view.ring.cluster)
    reply = session.then(lambda copy: _context_and_values(session, key, decode(copy)))
    session.node.coordinator.put(key, Change(value, seen), quorum, wants_copy=True, reply=reply)


@command("KV.DEL key context [N count] [W count] [PW count] [DW count]")
def kv_delete(session: Session, name: bytes, context: bytes, *options: bytes) -> None:
    """Delete the siblings that the context has seen.  A concurrent write stays."""
    kv_put(session, name, None, context, *options)


# What clients send when they connect


@command("PING [message]")
def ping(session: Session, message: Value = "PONG") -> None:
    session.reply(message)


@command("ECHO message")
def echo(session: Session, message: bytes) -> None:
    session.reply(message)


@command("HELLO [version [option ...]]")
def hello(session: Session, version: bytes = b"", *options: bytes) -> None:
    """Choose RESP2 or RESP3, and describe the server."""
    if version not in (b"", b"2", b"3"):
        raise NoProtocol("unsupported protocol version")
    if options:
        if len(options) != 2 or options[0].upper() != b"SETNAME":
            raise BadRequest("HELLO takes only SETNAME here: this store has no passwords")
        _, session.client_name = options
    if version:
        session.protocol = int(version)
    about = {b"server": b"redis", b"version": REDIS_VERSION.encode(), b"proto": session.protocol}
    session.reply({**about, b"id": 0, b"mode": b"standalone", b"role": b"master", b"modules": []})


@command("CLIENT subcommand [argument ...]")
def client(session: Session, subcommand: bytes, *arguments: bytes) -> None:
    match subcommand.upper(), len(arguments):
        case b"SETINFO", 2:
            session.reply(OK)
        case b"SETNAME", 1:
            session.client_name = arguments[0]
            session.reply(OK)
        case b"GETNAME", 0:
            session.reply(session.client_name)
        case _:
            raise BadRequest("unknown subcommand: CLIENT has SETINFO, SETNAME and GETNAME here")


@command("SELECT index")
def select(session: Session, index: bytes) -> None:
    if index != b"0":
        raise BadRequest("DB index is out of range")
    session.reply(OK)


@command("INFO [section ...]")
def info(session: Session, *sections: bytes) -> None:
    """Answer with the figures of this node, whatever sections are named."""
    fields = {
        "redis_version": REDIS_VERSION,
        "loading": 0,
        "nodename": session.node.view.name,
        **figures_of(session.node),
    }
    lines = "".join(f"{name}:{value}\r\n" for name, value in fields.items())
    session.reply(f"# Server\r\n{lines}".encode())


@command("QUIT")
def quit_(session: Session) -> None:
    session.is_ending = True
    session.reply(OK)
