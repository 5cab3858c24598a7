"""The client's address behind proxies, and the network prefix by which it is counted.

A limit by address works only if clients cannot forge the address.  The peer of the socket is the nearest proxy.
Earlier hops are known only from X-Forwarded-For or Forwarded, and anybody can write there.  So the list is read from
the right, where the nearest hop wrote, for as long as the writer is a trusted proxy:

    X-Forwarded-For: 1.1.1.1, 203.0.113.9, 10.0.0.7        peer 10.0.0.2, trusted 10.0.0.0/8
                     forged   the client   a proxy                a proxy

    10.0.0.2 is trusted, so its entry 10.0.0.7 is true.  10.0.0.7 is trusted too, so 203.0.113.9 is true.  That address
    is not trusted, so it is the client, and its claims further left are not read.

An element that is not an address ("unknown", "_hidden") ends the walk at the proxy that wrote it.  A household has one IPv4
address but at least 2**64 of IPv6, so addresses are cut to a prefix: 32 and 64 bits unless a rule says otherwise.

Sources: RFC 7239 (Forwarded), §4 and §6; RFC 4291 §2.5.5.2 (IPv4-mapped addresses); RFC 6177 (/64 to /48 for a site).
"""

import re
import socket
from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile
from typing import Literal

FORWARDED_MAX = 64
"""The most elements of a chain that are read.  No honest request passes more proxies."""

CACHE_MAX = 16_384
"""How many addresses are cached.  A full cache is cleared, which is cheaper than tracking the oldest entry."""

CHAIN_KNOWN_MAX = 256
"""Longer chains are walked each time, and not remembered."""

ForwardedBy = Literal["none", "x-forwarded-for", "forwarded"]
Packed = bytes
"""An address in network order: 4 bytes or 16.  An IPv4-mapped IPv6 address is reduced to 4."""

UNIX_SOCKET = "unix"
"""The address of all clients on a Unix socket.  They are on this machine, and so count as one caller."""

MAPPED = b"\0" * 10 + b"\xff\xff"
"""The first twelve bytes of an IPv6 address that stands for an IPv4 address, such as ::ffff:203.0.113.9."""


class AddressError(ValueError):
    """Not an address, or not a network: `str()` says why."""


def pack(text: str) -> Packed | None:
    """Return the bytes of an address in any spelling, or None if it is invalid.  A zone ("%eth0") is dropped."""
    try:
        if ":" not in text:
            return socket.inet_pton(socket.AF_INET, text)
        packed = socket.inet_pton(socket.AF_INET6, text.partition("%")[0])
    except OSError, ValueError:  # ValueError: a zero byte or a letter that no address has
        return None
    return packed.removeprefix(MAPPED)


def unpack(packed: Packed) -> str:
    """Return the canonical spelling of an address."""
    return socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)


def without_port(text: str) -> str:
    """Return the bare address in `1.2.3.4:80`, `[::1]:80` or `[::1]`."""
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0] if text.count(":") == 1 else text


class Network:
    """A range of addresses: "10.0.0.0/8", "2001:db8::/32", or one address."""

    def __init__(self, text: str) -> None:
        """Parse `text`.  Raises AddressError."""
        address, slash, length = text.strip().partition("/")
        packed = pack(address)
        if packed is None:
            raise AddressError(f"{text!r} is not an address or a network")
        bits = len(packed) * 8
        if slash and (not length.isdecimal() or int(length) > bits):
            raise AddressError(f"{text!r}: the prefix length must be 0 to {bits}")

        prefix_bits = int(length) if slash else bits
        self._size = len(packed)
        self._host_bits = bits - prefix_bits
        self._prefix = int.from_bytes(packed, "big") >> self._host_bits
        first_address = (self._prefix << self._host_bits).to_bytes(self._size, "big")
        if packed != first_address:
            raise AddressError(f"{text!r} has bits beyond its prefix; do you mean {unpack(first_address)}/{length}?")
        self.text = f"{unpack(packed)}/{prefix_bits}"

    def __contains__(self, packed: Packed) -> bool:
        if len(packed) != self._size:  # one is IPv4, and the other IPv6
            return False
        prefix = int.from_bytes(packed, "big") >> self._host_bits
        return prefix == self._prefix

    def __repr__(self) -> str:
        return f"Network({self.text!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Network) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)


class Prefixes:
    """Cuts addresses to their network, as text: "203.0.113.7", "2001:db8:1:2::/64"."""

    def __init__(self, ipv4: int = 32, ipv6: int = 64) -> None:
        """Set the prefix lengths.  Raises AddressError for lengths beyond 32 and 128."""
        for family, length, most in (("IPv4", ipv4, 32), ("IPv6", ipv6, 128)):
            if not 0 <= length <= most:
                raise AddressError(f"an {family} prefix has 0 to {most} bits, not {length}")
        self.ipv4 = ipv4
        self.ipv6 = ipv6
        self._known: dict[str, str] = {}

    def of(self, address: str) -> str:
        """Return the network of `address`.  Other text, such as the path of a Unix socket, is returned unchanged."""
        network = self._known.get(address)
        if network is None:
            if len(self._known) >= CACHE_MAX:
                self._known.clear()
            network = self._prefix_of(address)
            self._known[address] = network
        return network

    def _prefix_of(self, address: str) -> str:
        """Return the network of `address`, by setting the bits behind the prefix length to zero."""
        packed = pack(address)
        if packed is None:
            return address
        bits = len(packed) * 8
        length = self.ipv4 if bits == 32 else self.ipv6
        if length == bits:
            return unpack(packed)
        host_bits = bits - length
        network_number = int.from_bytes(packed, "big") >> host_bits
        kept = network_number << host_bits
        return f"{unpack(kept.to_bytes(len(packed), 'big'))}/{length}"


class Proxies:
    """Which proxies are believed, and in which field they write.

    field    "none": the peer is the client;  "header:NAME": one address alone, as CDNs write it (CF-Connecting-IP)
    trusted  networks of our own proxies, or of the CDN
    """

    def __init__(self, trusted: Iterable[str] = (), field: ForwardedBy | str = "x-forwarded-for") -> None:
        """Parse the trusted networks.  Raises AddressError."""
        self.trusted = tuple(Network(text) for text in trusted)
        self.field = field.removeprefix("header:").lower()
        self._known: dict[tuple[str, str, bool], str] = {}

    def client(self, peer: str, chain: str, *, believe_peer: bool = False) -> str:
        """Return the client's address.

        peer            the address of the socket's peer; "" for a Unix socket, whose peer counts as a trusted proxy
        chain           the field's value, with several lines joined by commas, or ""
        believe_peer    trust the peer whatever its address, since it is a proxy that asks on behalf of its clients
        """
        if not chain or self.field == "none" or not (believe_peer or self.trusted):
            return peer
        cache_key = peer, chain, believe_peer
        client = self._known.get(cache_key)
        if client is None:
            is_trusted = believe_peer or not peer or self._trusts(peer)
            client = self._walk(peer, chain) if is_trusted else peer
            if len(chain) <= CHAIN_KNOWN_MAX:
                if len(self._known) >= CACHE_MAX:
                    self._known.clear()
                self._known[cache_key] = client
        return client

    def _walk(self, peer: str, chain: str) -> str:
        """Follow the chain from the nearest hop, and return the first address that is not a trusted proxy."""
        parse = ELEMENTS.get(self.field, one_address)
        client = peer
        for element in parse(chain):
            packed = pack(without_port(element))
            if packed is None:
                break
            client = unpack(packed)
            if not self._trusts_packed(packed):
                break
        return client

    def _trusts(self, address: str) -> bool:
        packed = pack(address)
        return packed is not None and self._trusts_packed(packed)

    def _trusts_packed(self, packed: Packed) -> bool:
        return any(packed in network for network in self.trusted)


def x_forwarded_for(value: str) -> list[str]:
    """Return up to FORWARDED_MAX elements, the nearest hop first.  Empty ones are skipped (RFC 9110 §5.6.1)."""
    elements = reversed(value.rsplit(",", FORWARDED_MAX)[-FORWARDED_MAX:])
    return [element for each in elements if (element := each.strip())]


# A Forwarded field has an element for each hop: for=203.0.113.9;proto=https, for="[2001:db8::1]:80"
QUOTED = r'"(?:[^"\\]|\\.)*"'  # a quoted string, in which a backslash escapes the next character
ELEMENT = re.compile(rf'(?:{QUOTED}|[^",]++)+')  # the text up to a comma that is not in quotes
WHOLE = re.compile(rf'(?:{QUOTED}|[^"]++)*+')  # a text in which every quote is closed
FOR = re.compile(rf'(?:^|;)\s*for\s*=\s*({QUOTED}|[^\s;,"]*)', re.IGNORECASE)


def forwarded_for(value: str) -> Sequence[str]:
    """Return the `for` of each element of a Forwarded field, the nearest hop first, or "" where there is none.

    A client may leave a quote open, which would swallow the elements that proxies append.  So such a field is cut at every
    comma, and only the elements after the last broken one are read.
    """
    elements = ELEMENT.findall(value) if _is_whole(value) else value.split(",")
    found = []
    for element in takewhile(_is_whole, reversed(elements[-FORWARDED_MAX:])):
        if not element.strip():
            continue
        match = FOR.search(element)
        node = match[1] if match else ""
        if node.startswith('"'):
            node = re.sub(r"\\(.)", r"\1", node[1:-1])  # without its quotes and escapes
        found.append(node)
    return found


def _is_whole(text: str) -> bool:
    """Return whether every quote in a part of a Forwarded field is closed."""
    return WHOLE.fullmatch(text) is not None


def one_address(value: str) -> list[str]:
    """Read a field that holds only the client's address.  If it is repeated, the last counts, as the proxy added it."""
    return [value.rpartition(",")[2].strip()]


ELEMENTS: dict[str, Callable[[str], Sequence[str]]] = {"x-forwarded-for": x_forwarded_for, "forwarded": forwarded_for}
"""The parser for each field with a list.  Any other field holds one address."""
