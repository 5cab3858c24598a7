"""The kinds of values in lb.toml.  Each function reads one value, and raises ValueError with a reason for people."""

import re
from math import inf
from typing import Any, NamedTuple

from ratelimit.config.toml_reading import Reader, one_or_more, text
from ratelimit.limit import Limit
from ratelimit.matching.client_address import Network, pack
from ratelimit.stores.redis_address import RedisAddress

from ..wire.heads import RESERVED, Fields
from ..wire.http1 import AUTHORITY

TOKEN = r"[A-Za-z0-9!#$%&'*+.^_`|~-]+"  # the name of a header field or a cookie
LABELS = r"[\w-]{1,63}(?:\.[\w-]{1,63})*"  # a host name, such as api.example.org
HOST_AND_PORT = re.compile(rf"(?:(?P<name>{LABELS}\.?|\*?):|\[(?P<ipv6>.+)\]:)?(?P<port>\d{{1,5}})", re.ASCII)
"""Matches 8080, :8080, *:8080, example.org:8080 and [::1]:8080."""
PORT_MAX = 65535
SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
BYTES = {"": 1, "b": 1, "kb": 2**10, "mb": 2**20, "gb": 2**30}
SOCKET_PATH_BYTES = 103
"""The longest path of a Unix socket on macOS.  Linux allows 107."""
VARIABLES = ("client", "scheme", "host", "port", "method", "target", "request_id")
VARIABLE = re.compile(rb"\{(?P<name>[\w.:-]+)\}")
ADVICE = {
    b"host": "; use host to match it, and backend_host to change it",
    b"connection": "; timeouts.keep_alive = 0 in a pool gives each request a new connection",
}
"""What a user is told who tries to match or to edit one of these header fields."""


class Address(NamedTuple):
    """A host and a port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def host_name(self) -> str:
        """The host as TLS names it."""
        return self.host


class EveryAddress(Address):
    """The address `*:port`.  It is shown as 0.0.0.0, but a TCP listener also takes the addresses of IPv6."""

    __slots__ = ()


class UnixAddress(Address):
    """The address `unix:PATH`.  Its host is the path, and its port is 0."""

    __slots__ = ()

    def __str__(self) -> str:
        return f"unix:{self.host}"

    @property
    def host_name(self) -> str:
        return "localhost"


class RegistryUrl(NamedTuple):
    """Where a registry is: at one Redis, or at some nodes of the key-value store."""

    nodes: tuple[RedisAddress, ...]
    is_kv: bool

    def __str__(self) -> str:
        scheme = "kv" if self.is_kv else "redis"
        return f"{scheme}://{','.join(map(str, self.nodes))}"


class KeySource(NamedTuple):
    """The part of a request that identifies a user or an object: its source address, its path, or a named value."""

    kind: str
    name: bytes = b""

    def __str__(self) -> str:
        return "the client's address" if self.kind == "source" else f"the {self.kind} {self.name.decode()}".strip()


def matching(pattern: str, expected: str) -> Reader:
    """Return a reader of texts that match `pattern`."""

    def read(value: Any) -> str:
        if not re.fullmatch(pattern, text(value), re.ASCII):
            raise ValueError(f"expected {expected}, not {value!r}")
        return str(value)

    return read


def real(low: float, high: float) -> Reader:
    """Return a reader of numbers from `low` to `high`."""

    def read(value: Any) -> float:
        if type(value) not in (int, float) or not low <= value <= high:
            raise ValueError(f"expected a number from {low:g} to {high:g}, not {value!r}")
        return float(value)

    return read


def duration(value: Any) -> float:
    """Read "250ms", "2s", "1m30s", "1h" or a number of seconds, and return seconds."""
    part = r"(\d+(?:\.\d+)?) ?(ms|s|m|h|d)"
    words = str(value)
    if re.fullmatch(r"[\d.]+ ?", words):  # a number without a unit
        words += "s"
    parts = re.findall(part, words) if re.fullmatch(f"(?:{part})+", words) else []
    seconds = sum(float(number) * SECONDS[unit] for number, unit in parts)
    if not 0.001 <= seconds <= 400 * SECONDS["d"]:
        raise ValueError(f'expected a time from "1ms" to "400d", such as "500ms" or "2s", not {value!r}')
    return seconds


def timeout(value: Any) -> float:
    """Read a duration, or "never"."""
    return inf if value == "never" else duration(value)


def duration_or_off(value: Any) -> float:
    """Read a duration, or 0 or "off", which both give 0."""
    return 0.0 if str(value) in ("0", "0.0", "0s", "off") else duration(value)


def size(value: Any) -> int:
    """Read "64KB", "1MB" or a number of bytes."""
    match = re.fullmatch(r"([1-9]\d{0,14}) ?([kmg]?b|)", str(value).lower())
    if match is None:
        raise ValueError(f'expected a size such as 4096, "64KB" or "1MB", not {value!r}')
    digits, unit = match.groups()
    return int(digits) * BYTES[unit]


def listen_address(value: Any) -> Address:
    """Read "host:port", "[::1]:port", or a port alone, which is on loopback.  "*:port" and ":port" are every address."""
    written = str(value)
    is_host_called_unix = re.fullmatch(r"unix:\d+", written)
    if written.startswith(("unix:", "unix@", "/")) and not is_host_called_unix:
        return _unix_address(written)

    mistake = f'expected a port or an address such as "127.0.0.1:8080", not {value!r}'
    match = HOST_AND_PORT.fullmatch(written)
    if match is None:
        raise ValueError(mistake)
    name, ipv6, digits = match.groups()
    port = int(digits)
    if port > PORT_MAX or (ipv6 and pack(ipv6) is None):
        raise ValueError(mistake)

    if name in ("*", ""):
        return EveryAddress("0.0.0.0", port)
    host = name or ipv6 or "127.0.0.1"
    return Address(host.lower(), port)


def _unix_address(value: str) -> UnixAddress:
    path = value.removeprefix("unix:")
    if not value.startswith("unix:/") or not path.isprintable() or len(path.encode()) > SOCKET_PATH_BYTES:
        raise ValueError(f'expected "unix:" and an absolute path of up to {SOCKET_PATH_BYTES} bytes, not {value!r}')
    return UnixAddress("/" + path.lstrip("/"), 0)


def backend_address(value: Any) -> Address:
    """Read the address of a backend, which may be written as a URL without a path."""
    if str(value).startswith("https://"):
        raise ValueError('write "host:443" here, and tls = {} in the pool')
    if isinstance(value, str):
        value = value.removeprefix("http://").removesuffix("/").removeprefix(":")
    address = listen_address(value)
    if not address.port and not isinstance(address, UnixAddress):
        raise ValueError("a backend cannot have the port 0")
    return address


def registry_url(value: Any) -> RegistryUrl:
    """Read the URL of a Redis, or `kv://` and the ports for Redis clients of some nodes.  No error shows a password."""
    if not isinstance(value, str) or not value.startswith(("redis://", "rediss://", "unix://", "kv://")):
        raise ValueError("expected redis://HOST:PORT, or kv://HOST:PORT,HOST:PORT for the key-value store")
    if not value.startswith("kv://"):
        address = RedisAddress.parse(value)
        address.check()
        return RegistryUrl((address,), is_kv=False)
    if "@" in value:
        raise ValueError("the key-value store has no passwords")
    nodes = map(listen_address, value.removeprefix("kv://").removesuffix("/").split(","))
    return RegistryUrl(tuple(RedisAddress(node.host, node.port) for node in nodes), is_kv=True)


def key_source(*kinds: str) -> Reader:
    """Return a reader of `kinds` such as "source" and "header:NAME"."""
    read_text = matching("|".join(kinds).replace("NAME", TOKEN), " or ".join(kinds))

    def read(value: Any) -> KeySource:
        kind, _, name = read_text(value).partition(":")
        if kind == "header":
            name = name.lower()
        return KeySource(kind, name.encode())

    return read


def statuses(value: Any) -> frozenset[int]:
    """Read a status, a class of them such as "5xx", or a list of those."""
    read_status = matching(r"[2-5](\d\d|xx)", 'a status such as 503 or "5xx"')
    found: set[int] = set()
    for word in one_or_more(str)(value):
        status = read_status(word)
        first = int(status.replace("xx", "00"))
        last = int(status.replace("xx", "99"))
        found.update(range(first, last + 1))
    return frozenset(found)


def host_pattern(value: Any) -> str:
    """Read "example.org" or "*.example.org"."""
    expected = 'a name such as "example.org" or "*.example.org", without a port'
    read = matching(rf"(\*\.)?{LABELS}|\[[0-9A-Fa-f:]+\]", expected)
    return str(read(value)).lower()


def host_matches(patterns: tuple[str, ...], host: str) -> bool:
    """Return whether one of the `patterns` that `host_pattern` has read matches `host`, which is in lower case."""
    host = host.removesuffix(".")
    for pattern in patterns:
        if pattern[0] == "*":
            if host.endswith(pattern[1:]):
                return True
        elif host == pattern:
            return True
    return False


def authority(value: Any) -> bytes:
    """Read the value of a Host field."""
    return utf8(matching(AUTHORITY.pattern.decode(), "a host, with or without a port")(value))


def utf8(value: Any) -> bytes:
    """Read any text, and return its bytes."""
    return text(value).encode()


def field_value(value: Any) -> bytes:
    """Read a text that may appear in a header field."""
    return utf8(matching(r"[^\x00-\x1f\x7f]*", "a text without control characters")(value))


def editable_name(value: Any) -> bytes:
    """Read the name of a header field that the configuration may look at and change."""
    name = utf8(matching(TOKEN, "the name of a header field")(value))
    if name.lower() in RESERVED:
        raise ValueError(f"the balancer writes {value} itself{ADVICE.get(name.lower(), '')}")
    return name


def pairs(read_name: Reader) -> Reader:
    """Return a reader of a table of names and texts."""

    def read(value: Any) -> Fields:
        if not isinstance(value, dict):
            raise ValueError('expected a table such as { name = "value" }')
        return tuple((read_name(name), field_value(each)) for name, each in value.items())

    return read


def filled_fields(value: Any) -> Fields:
    """Read a table of header fields whose values may hold variables such as {client}."""
    fields: Fields = pairs(editable_name)(value)
    for _, template in fields:
        for variable in VARIABLE.findall(template):
            name = variable.decode()
            if name not in VARIABLES:
                raise ValueError(f"there is no variable {{{name}}}; there are {', '.join(VARIABLES)}")
    return fields


def path_prefix(value: Any) -> str:
    """Read the beginning of a path, and return it without a slash at its end."""
    expected = (
        'a path such as "/api", without patterns or dot segments, and with escapes such as %C3%BC for other letters'
    )
    not_only_dots = r"(?!\.\.?(/|$))"
    segment = rf"/{not_only_dots}[\w.~%!$&'()+,;=:@-]+"
    read = matching(rf"(?=/)({segment})*/?", expected)
    return str(read(value)).removesuffix("/")


def networks(value: Any) -> tuple[Network, ...]:
    """Read one or more addresses or networks.  An empty list is a mistake, since it could mean nobody or everybody."""
    if value in ([], "all"):
        raise ValueError('expected addresses or networks such as "10.0.0.0/8"; allow alone refuses all other clients')
    return tuple(map(Network, one_or_more(text)(value)))


def is_among(address: str, networks: tuple[Network, ...]) -> bool:
    """Return whether `address` lies in one of the `networks`."""
    packed = pack(address) if networks else None
    return packed is not None and any(packed in network for network in networks)


def location(value: Any) -> bytes:
    """Read the URL of a redirect."""
    pattern = r"([!-z|~]|\{host\}|\{target\})+"  # printable, with braces only in these two variables
    return utf8(matching(pattern, "a URL, which may hold {host} and {target}")(value))


def rate(value: Any) -> str:
    """Read a rate limit such as "100/s"."""
    Limit.parse(text(value))
    return str(value)
