"""The commands for Redis clients.  Each is declared by its usage line, which also gives its number of arguments.

GET, SET and DEL have no room for a context, so the last write wins.  KV.GET, KV.PUT and KV.DEL give and take contexts, and
keep concurrent writes as siblings.  What needs an atomic step (SET NX, INCR, MULTI) is refused, since Dynamo has none.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from ..cluster.buckets import Quorum, quorum_of
from ..errors import BadRequest, KvError, TooLarge
from ..keys import DEFAULT_TYPE, key_of, prefix_of
from ..network.peers import Reply, result_of
from ..node import Node
from ..repair.transfer import batches
from ..replica import VALUE_BYTES_MAX, Change, as_change
from ..stats import figures_of
from ..versions import Versions, decode
from ..wire.context import decode_context, encode_context
from ..wire.resp import ARGUMENTS_MAX, OK, Value, array_of, encode

REDIS_VERSION = "7.2.0"
KEYS_AT_ONCE = 16
REPLY_BYTES_MAX = 256 * 1024 * 1024
PARAMETERS = {b"N": "n_val", b"R": "r", b"W": "w", b"PR": "pr", b"PW": "pw", b"DW": "dw"}


class NoProtocol(BadRequest):
    """HELLO has named a version of RESP that does not exist."""

    word = "NOPROTO"


class Keyspace:
    """The bucket that Redis clients see."""

    def __init__(self, node: Node) -> None:
        self.node, self.prefix = node, prefix_of(DEFAULT_TYPE, node.settings.resp_bucket.encode())
        self._usual: tuple[int, Quorum] | None = None  # the bucket's quorum, and the fingerprint that it was made for

    def quorum(self, options: Sequence[bytes] = ()) -> Quorum:
        """Return the quorum of a command with `options`, such as R 1.  Raises KvError."""
        view = self.node.view
        if not options:
            if self._usual is None or self._usual[0] != view.fingerprint:
                self._usual = view.fingerprint, quorum_of(view.properties(self.prefix), {})
            return self._usual[1]
        if len(options) % 2 or any(name.upper() not in PARAMETERS for name in options[::2]):
            raise BadRequest("syntax error")
        pairs = zip(options[::2], options[1::2], strict=True)
        parameters = {PARAMETERS[name.upper()]: value.decode(errors="replace").lower() for name, value in pairs}
        return quorum_of(view.properties(self.prefix), parameters)


class Session:
    """What one client has set.  `reply` gets the result of each command, which is a Value or a KvError."""

    def __init__(self, keyspace: Keyspace, reply: Reply) -> None:
        self.node, self.prefix, self.quorum, self.reply = keyspace.node, keyspace.prefix, keyspace.quorum, reply
        self.reply_ok, self.reply_newest = self.then(lambda _: OK), self.then(_newest)
        self.protocol = 2
        self.client_name: bytes | None = None
        self.is_ending = self.in_multi = False

    def execute(self, request: list[bytes]) -> None:
        name = request[0].upper()
        try:
            if self.in_multi or name == b"MULTI":  # the commands after a refused MULTI must not run one by one
                self.in_multi = name not in (b"EXEC", b"DISCARD")
                way_out = "; all commands are refused until DISCARD" if self.in_multi else ""
                raise BadRequest(f"this store has no transactions: use a pipeline without MULTI{way_out}")
            if (declared := COMMANDS.get(name)) is None:
                raise BadRequest(f"unknown command '{request[0][:128].decode(errors='replace')}'")
            if not declared.least <= len(request) <= declared.most:
                raise BadRequest(f"wrong number of arguments for '{name.decode().lower()}' command")
            declared.function(self, *request[1:])
        except KvError as error:
            self.reply(error)

    def then(self, convert: Callable[[Any], Value]) -> Reply:
        """Return a Reply that answers the client with the converted result, or with the error."""
        return lambda result: self.reply(result if isinstance(result, KvError) else convert(result))

    async def read(self, key: bytes) -> Versions:
        """Return the versions of a key.  Raises KvError."""
        versions: Versions = await result_of(partial(self.node.coordinator.get, key, self.quorum()))
        return versions

    def for_each(
        self, names: Sequence[bytes], work: Callable[[bytes], Awaitable[Any]], combine: Callable[[list[Any]], Value]
    ) -> None:
        """Run `work` for the key of each name, some at a time, and answer with the combined results."""
        key_of(self.prefix, max(names, key=len))  # a name that is too long refuses the whole command
        keys = map(partial(key_of, self.prefix), names)

        async def run() -> None:
            results, size = [], 0
            for batch in batches(keys, KEYS_AT_ONCE):
                for result in await asyncio.gather(*map(work, batch), return_exceptions=True):
                    if isinstance(result, KvError):
                        return self.reply(result)
                    if isinstance(result, bytes) and (size := size + len(result)) > REPLY_BYTES_MAX:
                        return self.reply(TooLarge(f"the reply would pass {REPLY_BYTES_MAX} bytes"))
                    results.append(result)
            return self.reply(combine(results))

        self.node.background.start(run(), "a command with several keys")


Handler = Callable[..., None]


@dataclass(frozen=True, slots=True)
class Command:
    """One command.  `least` and `most` count its name too."""

    function: Handler
    least: int
    most: int


COMMANDS: dict[bytes, Command] = {}


def command(usage: str) -> Callable[[Handler], Handler]:
    """Declare a command.  Its function calls `session.reply` once, now or later, or raises KvError."""

    def declare(function: Handler) -> Handler:
        required, words = usage.partition("[")[0].split(), usage.split()
        COMMANDS[words[0].encode()] = Command(function, len(required), ARGUMENTS_MAX if "..." in usage else len(words))
        return function

    return declare


def _newest(versions: Versions) -> bytes | None:
    return versions.last_write().siblings[0].value if versions.siblings else None


def _checked(value: bytes) -> bytes:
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
    """Replace all that the writing owner holds of the key."""
    if options:
        raise BadRequest("SET takes no options here: this store has no expiry and no atomic conditions")
    key, change = key_of(session.prefix, name), as_change((_checked(value), {}, True, ()))
    session.node.coordinator.put(key, change, session.quorum(), False, session.reply_ok)


@command("MGET key [key ...]")
def mget(session: Session, *names: bytes) -> None:
    """Answer as GET does for each key.  The reads are not a snapshot."""

    async def value_of(key: bytes) -> bytes:
        return encode(_newest(await session.read(key)), session.protocol)  # all at the end would hold up other clients

    session.for_each(names, value_of, array_of)


@command("EXISTS key [key ...]")
def exists(session: Session, *names: bytes) -> None:
    """Answer with the number of keys for which GET finds a value."""

    async def is_found(key: bytes) -> bool:
        return _newest(await session.read(key)) is not None

    session.for_each(names, is_found, sum)


@command("DEL key [key ...]")
def delete(session: Session, *names: bytes) -> None:
    """Read each key and replace its siblings by a tombstone.  Answer with the number of keys that had a value."""

    async def delete_one(key: bytes) -> bool:
        if (read := await session.read(key)).exists:
            tombstone = Change(None, read.context(), True)
            await result_of(partial(session.node.coordinator.put, key, tombstone, session.quorum(), False))
        return _newest(read) is not None

    session.for_each(list(dict.fromkeys(names)), delete_one, sum)


# Contexts and siblings


def _context_and_values(session: Session, key: bytes, versions: Versions) -> Value:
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
    """Replace the siblings that the context has seen.  Answer as KV.GET does, with the writing owner's copy."""
    context, options = (rest[0], rest[1:]) if len(rest) % 2 else (b"", rest)
    key, quorum = key_of(session.prefix, name), session.quorum(options)
    change = Change(value and _checked(value), decode_context(context, key, session.node.view.ring.cluster))
    reply = session.then(lambda copy: _context_and_values(session, key, decode(copy)))
    session.node.coordinator.put(key, change, quorum, True, reply)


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
        session.client_name = options[1]
    session.protocol = int(version or session.protocol)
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
    session.reply("".join(["# Server\r\n", *(f"{name}:{value}\r\n" for name, value in fields.items())]).encode())


@command("QUIT")
def quit_(session: Session) -> None:
    session.is_ending = True
    session.reply(OK)
