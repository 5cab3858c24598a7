"""Decodes RESP, which clients, replicas and sentinels speak, and the bus of Redis Cluster."""

import re
import shlex
from collections.abc import Iterator
from itertools import pairwise

from miniredis.cluster import messages as bus

from ..values import ITEMS_MAX, SECRET_NAME, Description
from .reader import Reader

TYPES = {
    b"*": "array of",
    b"%": "map of",
    b"~": "set of",
    b">": "push of",
    b"$": "length",
    b"=": "length",
    b"+": "status",
    b"-": "error",
    b":": "integer",
    b",": "double",
    b"#": "boolean",
    b"_": "null",
}
ROUTINE = re.compile(
    rb"(?i)(hello|auth|select|ping|info|command|quit|replconf|client set\w+|client maint\w+|cluster (slots|shards|nodes))\b"
    rb"|\w+ __sentinel__:hello|sentinel is-master-down-by-addr"
)
SUBSCRIBES = re.compile(rb"[PS]?SUBSCRIBE|XREADGROUP|B[LRZ]M?(POP|MOVE)\w*")
STORES_PAIRS = re.compile(rb"H?M?SET(NX)?|HSETEX|GETSET|XADD")
NAMES_SECRET = re.compile(rb"(?i)(password(_hash)?|passwd|passphrase|secret|api[-_]?key|(?<![a-z])pass)$")
PUSHED = (b"message", b"pmessage", b"smessage")


def read(reader: Reader) -> None:
    """Read a command, a reply, or a part of the replication stream."""
    message = reader.message
    last_answered = reader.last_answered
    is_from_master = last_answered is not None and last_answered.title in (b"PSYNC", b"SYNC")
    if reader.is_at(b"\n") or reader.is_at(b"\r\n"):
        reader.line("empty line")
        message.title = "keep-alive"
        message.is_routine = True
    elif reader.is_dialler:
        _read_command(reader)
        reader.pair_by_order()
    elif not is_from_master:
        _read_reply(reader)
    elif reader.is_at(b"$"):
        _read_snapshot(reader)
    else:
        _read_command(reader)
        message.doc = "The master passes this command on to its replica."


def _read_command(reader: Reader) -> None:
    """Read an array of words, or a line of words as a person types it."""
    message = reader.message
    if reader.is_at(b"*"):
        words = _read_value(reader)
    else:
        line = reader.line("inline command")
        if b"\\" in line:
            raise ValueError("escapes could hide a password")
        words = [word.encode("latin-1") for word in shlex.split(line.decode("latin-1"))]
    message.title = words[0].upper()
    message.detail = _spaced(words[1:])
    message.is_routine = bool(ROUTINE.match(b" ".join(words[:2])))
    message.subscribes = bool(SUBSCRIBES.fullmatch(message.title))
    message.passwords += _passwords_in(words)


def _read_reply(reader: Reader) -> None:
    """Read a reply, or a message that the server pushes to a subscriber."""
    message = reader.message
    kind = reader.peek(1)
    words = _read_value(reader)
    message.title = "reply"
    message.detail = _spaced(words)
    is_published = kind in b"*>" and len(words) > 2 and words[0] in PUSHED
    if is_published or (kind == b">" and not words[0].endswith(b"subscribe")):
        message.title = "push"
        message.is_routine = b"__sentinel__:hello" in words
        return
    reader.pair_by_order()
    if message.request and message.request.title == b"CONFIG":
        message.passwords += _secret_settings(words)
    if message.request and message.request.title == b"ACL":  # LIST and GETUSER show the SHA-256 of each password
        message.passwords += re.findall(rb"[0-9a-f]{64}", b" ".join(words))
    if kind in b"+-":
        message.title, _, rest = words[0].partition(b" ")
        message.detail = [rest]
    if kind == b"-":
        message.is_error = True


def _read_value(reader: Reader) -> list[bytes]:
    """Read one value, and return all words in it."""
    kind = reader.peek(1)
    text = reader.line(TYPES.get(kind, "line"))[1:]
    if kind == b"_" or (kind in b"$*" and text == b"-1"):
        return [b"(nil)"]
    if kind in b"$=":
        word = reader.peek(int(text))
        reader.add("string", word, len(word) + len(b"\r\n"))
        return [word]
    if kind in b"*%~>":
        count = 2 * int(text) if kind == b"%" else int(text)
        with reader.nested():
            return [word for _ in range(count) for word in _read_value(reader)] or [b"(empty)"]
    return [text]


def _read_snapshot(reader: Reader) -> None:
    """Read the RDB file of a full resync.  Either its length comes first, or a mark that also follows it."""
    header = reader.line("length or end mark")
    if header.startswith(b"$EOF:"):
        mark = header.removeprefix(b"$EOF:")
        reader.rest("RDB file", reader.data.index(mark, reader.position))
        reader.raw("end mark", len(mark))
    else:
        reader.raw("RDB file", int(header[1:]))
    reader.message.title = "snapshot"
    reader.message.doc = "All of the master's data.  It replaces whatever the replica has."


def _spaced(words: list[bytes]) -> Description:
    pieces: list[str | bytes] = []
    for word in words[:ITEMS_MAX]:
        pieces += [" ", word]
    return [*pieces, " …"] if len(words) > ITEMS_MAX else pieces


def _passwords_in(words: list[bytes]) -> Iterator[bytes]:
    """Yield the passwords of a command that authenticates, that sets one, or that stores a value under such a name."""
    command = words[0].upper()
    if command == b"AUTH":
        yield from words[2:] or words[1:]
    elif command == b"ACL":
        yield from (rule[1:] for rule in words if rule.startswith((b">", b"<", b"#", b"!")))
    elif command in (b"CONFIG", b"SENTINEL") and b"SET" in map(bytes.upper, words[1:3]):
        yield from _secret_settings(words)
    elif STORES_PAIRS.fullmatch(command):
        yield from (value for name, value in pairwise(words) if NAMES_SECRET.search(name))
    elif command in (b"SETEX", b"PSETEX") and NAMES_SECRET.search(b"".join(words[1:2])):
        yield words[-1]
    elif command in (b"HELLO", b"MIGRATE"):
        for position, word in enumerate(words):
            if word.upper() in (b"AUTH", b"AUTH2"):
                has_user = command == b"HELLO" or word.upper() == b"AUTH2"
                following = words[position + 1 : position + 3]
                yield from following[-1:] if has_user else following[:1]


def _secret_settings(words: list[bytes]) -> list[bytes]:
    """Return each word that follows the name of a secret setting."""
    return [value for name, value in pairwise(words) if SECRET_NAME.search(name.decode("latin-1"))]


def read_bus(reader: Reader) -> None:
    """Read a message of the cluster bus.  miniredis/cluster/messages.py explains the layout."""
    message = reader.message
    reader.raw("signature", 4)
    end = message.start + reader.number("length", "I")
    reader.number("version", "H")
    reader.number("port", "H")
    kind = bus.Type(int.from_bytes(reader.peek(2)))
    reader.add("type", kind, 2)
    gossip_count = reader.number("gossip entries", "H")
    for name in ("current_epoch", "config_epoch", "offset"):
        reader.number(name, "Q")
    for name, size in (("sender", 40), ("bitmap of slots", 2048), ("master", 40)):
        reader.raw(name, size)
    reader.rest("address and flags", message.start + bus.HEADER.size)
    for _ in range(gossip_count):
        entry = bus.Gossip(*bus.GOSSIP.unpack(reader.peek(bus.GOSSIP.size)))
        reader.add("gossip", {"id": entry.id, "port": entry.port, "flags": entry.flags}, bus.GOSSIP.size)
    reader.rest("body", end)
    message.title = kind.name
    message.summarize(["current_epoch"])
    message.is_reply = kind in (bus.Type.PONG, bus.Type.AUTH_ACK)
    message.is_routine = kind in (bus.Type.PING, bus.Type.PONG)
