"""What redis.conf can say beyond the common kinds: save points, buffer limits, renamed commands; and checks of values.

A *kind* is the type of an option.  `parse` turns words into a value, and `read` does so for a single word.  `text` shows the
value for CONFIG GET, and `lines` for CONFIG REWRITE.  `amend` sets a new value over the old one, and `repeat` adds a further
line of the same option.

`options.py` is the table that uses them; `serving/kinds.py` has the kinds that every server shares.

Source: Redis 7.2 `config.c`.
"""

import re
from collections.abc import Sequence
from typing import Any

from miniredis.command import commands_of
from miniredis.keyspace.notifications import parse_classes
from serving.config import Option
from serving.kinds import MEMORY as MEMORY_SIZE
from serving.kinds import UNITS, Integer, Kind, Memory, Words


class SavePoints(Words):
    """`3600 1 300 100`: save after 3600 seconds if 1 key changed, after 300 if 100 did.  The value is pairs."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[tuple[int, int], ...]:
        texts = super().parse(words, option)
        if len(texts) % 2 or not all(text.isdecimal() for text in texts):
            raise ValueError("Invalid save parameters")
        numbers = [int(text) for text in texts]
        points = tuple(zip(numbers[::2], numbers[1::2], strict=True))
        if any(seconds < 1 for seconds, _ in points):
            raise ValueError("Invalid save parameters")
        return points

    def text(self, value: tuple[tuple[int, int], ...]) -> str:
        return " ".join(f"{seconds} {changes}" for seconds, changes in value)

    def lines(self, value: tuple[tuple[int, int], ...]) -> list[str]:
        return [f"{seconds} {changes}" for seconds, changes in value] or ['""']

    def repeat(self, before: Any, given: Any) -> Any:
        return before + given if given else ()  # `save ""` removes the earlier save points


SHUTDOWN_MODES = ("default", "save", "nosave", "now", "force")

CLIENT_CLASSES = {"normal": "normal", "slave": "slave", "replica": "slave", "pubsub": "pubsub"}


class BufferLimits(Kind):
    """The output limits of each class of clients, such as `normal 0 0 0 slave 256mb 64mb 60`.

    The value maps a class to its hard limit, its soft limit, and the seconds for which the soft limit may be exceeded.
    A class that is not named keeps its limits.
    """

    several = True

    def parse(self, words: Sequence[str], option: Option) -> dict[str, tuple[int, int, int]]:
        words = [word for word in words if word]
        if len(words) % 4:
            raise ValueError("Wrong number of arguments in buffer limit configuration.")
        limits = {}
        for start in range(0, len(words), 4):
            name, hard, soft, seconds = words[start : start + 4]
            client_class = CLIENT_CLASSES.get(name.lower())
            if client_class is None:
                raise ValueError("Invalid client class specified in buffer limit configuration.")
            try:
                hard_bytes = Memory().read(hard, option)
                soft_bytes = Memory().read(soft, option)
                soft_seconds = int(seconds)
            except ValueError:
                raise ValueError(f"Error in {client_class} buffer limit configuration.") from None
            if soft_seconds < 0:
                raise ValueError(f"Error in {client_class} buffer limit configuration.")
            limits[client_class] = (hard_bytes, soft_bytes, soft_seconds)
        return limits

    def amend(self, before: Any, given: Any) -> Any:
        return {**before, **given}

    def repeat(self, before: Any, given: Any) -> Any:
        return {**before, **given}

    def text(self, value: dict[str, tuple[int, int, int]]) -> str:
        return " ".join(f"{name} {hard} {soft} {seconds}" for name, (hard, soft, seconds) in value.items())

    def lines(self, value: dict[str, tuple[int, int, int]]) -> list[str]:
        return [f"{name} {hard} {soft} {seconds}" for name, (hard, soft, seconds) in value.items()]


class EventClasses(Kind):
    """The letters of `notify-keyspace-events`, in the order Redis prints them."""

    def read(self, text: str, option: Option) -> str:
        classes = parse_classes(text)
        if classes is None:
            raise ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
        return classes


class Hertz(Integer):
    """A frequency, which is silently clamped to the range from 1 to 500."""

    def read(self, text: str, option: Option) -> int:
        return min(max(super().read(text, option), 1), 500)


class ScoreAdjustments(Words):
    """Three scores for the kernel's out-of-memory killer: for a master, a replica and a child process."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[int, ...]:
        if len(words) != 3:
            raise ValueError("wrong number of arguments")
        values = []
        for word in words:
            if not word.lstrip("-").isdecimal() or not -2000 <= int(word) <= 2000:
                raise ValueError("Invalid oom-score-adj-values, elements must be between -2000 and 2000.")
            values.append(int(word))
        return tuple(values)


class Percentiles(Words):
    """Numbers from 0 to 100; the value is floats."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[float, ...]:
        try:
            values = tuple(float(word) for word in super().parse(words, option))
        except ValueError:
            raise ValueError("Invalid latency-tracking-info-percentiles parameters") from None
        if any(not 0 <= value <= 100 for value in values):
            raise ValueError("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
        return values

    def text(self, value: tuple[float, ...]) -> str:
        return " ".join(f"{percentile:g}" for percentile in value)


HOST = re.compile(r"[\w.:%-]{1,255}", re.ASCII)
"""The characters of a host name or an IP address."""


class Address(Words):
    """`host port`, or `no one`."""

    placeholder = "host port"

    def parse(self, words: Sequence[str], option: Option) -> tuple[str, ...]:
        words = super().parse(words, option)
        if not words or [word.lower() for word in words] == ["no", "one"]:
            return ()
        if len(words) != 2:
            raise ValueError("wrong number of arguments")
        host, port = words
        if not HOST.fullmatch(host):
            raise ValueError("Invalid host name or address")
        if not (port.isdecimal() and int(port) <= 65535):
            raise ValueError("Invalid master port")
        return host, port

    def lines(self, value: tuple[str, ...]) -> list[str]:
        return super().lines(value) if value else []


class Relays(Words):
    """Words such as `127.0.0.1:6379=127.0.0.1:7000`: an address, and the relay through which it is reached."""

    placeholder = "address=relay"

    def parse(self, words: Sequence[str], option: Option) -> tuple[str, ...]:
        pairs = super().parse(words, option)
        for pair in pairs:
            found = re.fullmatch(r"[^\s=]+:(\d+)=[^\s=]+:(\d+)", pair)
            if not found or max(map(int, found.groups())) > 65535:
                raise ValueError("write HOST:PORT=HOST:PORT, first the address and then its relay")
        return pairs

    def repeat(self, before: Any, given: Any) -> Any:
        return before + given


def dialed(relays: Sequence[str], host: str, port: int) -> tuple[str, int]:
    """Return where to connect in order to reach `host` and `port`.  `relays` is the value of the setting `dial`.

    >>> dialed(["db:6379=127.0.0.1:7000"], "db", 6379), dialed([], "db", 6379)
    (('127.0.0.1', 7000), ('db', 6379))
    """
    relay_of = {}
    for pair in relays:
        without_brackets = re.sub(r"[\[\]]", "", pair)  # those around an IPv6 address
        address, relay = without_brackets.split("=")
        relay_of[address] = relay

    destination = f"{host}:{port}"
    relay_host, _, relay_port = relay_of.get(destination, destination).rpartition(":")
    return relay_host, int(relay_port)


def memory_size(text: str) -> int | None:
    """Return the bytes of a size such as 100, 1k, 1kb or 2gb, as `maxmemory` reads it, or None if it is invalid."""
    found = MEMORY_SIZE.fullmatch(text)
    if found is None:
        return None
    digits, unit = found.groups()
    unit_bytes = UNITS.get(unit.lower())
    if unit_bytes is None:
        return None
    return int(digits or 0) * unit_bytes


def plain_name(value: str) -> None:
    """Raise ValueError if `value` is a path and not a plain file name."""
    if "/" in value:
        raise ValueError("dbfilename can't be a path, just a filename")


def plain_folder(value: str) -> None:
    if not value:
        raise ValueError("appenddirname can't be empty")
    if "/" in value:
        raise ValueError("appenddirname can't be a path, just a dirname")


def plain_append_name(value: str) -> None:
    if not value:
        raise ValueError("appendfilename can't be empty")
    if "/" in value:
        raise ValueError("appendfilename can't be a path, just a filename")


def few_enough(value: tuple[str, ...]) -> None:
    if len(value) > 16:
        raise ValueError("Too many bind addresses specified.")


def possible_shutdown(value: tuple[str, ...]) -> None:
    """Check the shutdown modes of a signal.  Raises ValueError if there is none, or both `save` and `nosave`."""
    if not value:
        raise ValueError("argument(s) must be one of the following: " + ", ".join(SHUTDOWN_MODES))
    if {"save", "nosave"} <= set(value):
        raise ValueError("shutdown options SAVE and NOSAVE can't be used simultaneously")


def known_variables(value: str) -> None:
    """Raise ValueError if a title template such as `{title} {port}` is empty or has an unknown variable."""
    known = r"\{(title|listen-addr|server-mode|port|tls-port|unixsocket|config-file)\}"
    if not value or re.search(r"[{}]", re.sub(known, "", value)):
        raise ValueError("template format is invalid or contains unknown variables")


def host_name(value: str) -> None:
    if len(value) > 255:
        raise ValueError("Hostnames must be less than 256 characters")
    if not re.fullmatch(r"[A-Za-z0-9.-]*", value):
        raise ValueError("Hostnames may only contain alphanumeric characters, hyphens or dots")


class Renames(Words):
    """The kind of `rename-command FLUSHALL ""`.  The value is a pair (old name, new name) for each line, in order."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[tuple[str, str], ...]:
        names = super().parse(words, option)
        if not names:
            return ()
        if len(names) != 2:
            raise ValueError("wrong number of arguments")
        old, new = names
        return ((old, new),)

    def amend(self, before: Any, given: Any) -> Any:
        return possible_renames(given)

    def repeat(self, before: Any, given: Any) -> Any:
        return possible_renames(before + given)


def possible_renames(renames: tuple[tuple[str, str], ...]) -> tuple[tuple[str, str], ...]:
    """Return `renames` if these commands exist.  Raises ValueError with Redis's reason if not."""
    import miniredis.commands  # noqa: F401  fills the command table; at the top of the file, this would be an import cycle

    commands_of(renames)
    return renames
