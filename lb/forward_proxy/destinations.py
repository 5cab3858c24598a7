"""The forward proxy's allowlist of destinations.  There is no socket and no resolver here.

    what the client writes ──▶ destination_of ──▶ is_listed ──▶ (the look-up) ──▶ may_dial, for each address
                               one spelling       or 403                          or 403

A proxy stands inside a network, so a client could use it to reach what a firewall hides.  That is called server-side request
forgery.  A list of names alone does not prevent it, because the owner of a name decides which address it has.  So the address
is judged too.

Sources: IANA's registries of special-purpose addresses (RFC 6890); RFC 6052 §2.1 (NAT64); WHATWG URL, "ends in a number".
"""

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from ratelimit.config.toml_reading import text
from ratelimit.matching.client_address import Network, pack, unpack

from ..config.values import LABELS, PORT_MAX, Address, host_matches

KINDS = {
    "loopback": "127.0.0.0/8 ::1",
    "private": "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.168.0.0/16 fc00::/7",
    "link-local": "169.254.0.0/16 fe80::/10",
    # Most systems take 0.0.0.0 for loopback.  The rest is for protocols, tunnels, examples, benchmarks and multicast.
    # The last address looks public, but in Azure it leads to the platform's own services on each machine's host.
    "reserved": "0.0.0.0/8 192.0.0.0/24 192.0.2.0/24 192.88.99.0/24 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24"
    " 224.0.0.0/3 2001::/23 2001:db8::/32 2002::/16 3fff::/20 168.63.129.16",
    "public": "0.0.0.0/0 2000::/3",
}
"""The kinds of addresses.  The first network that holds an address counts, and an address in none of them is reserved."""
NETWORKS = [(Network(each), kind) for kind, networks in KINDS.items() for each in networks.split()]
NAT64 = Network("64:ff9b::/96")
"""A gateway sends what goes to such an address to the IPv4 address in its last four bytes."""

WEB_PORTS = (80, 443)
NAME_BYTES_MAX = 253
HOST_AND_PORT = re.compile(
    r"(?:\[(?P<ipv6>[0-9a-f.]*:[0-9a-f:.]*(?:/\d+)?)\]|(?P<host>[^:\[\]]+))(?::(?P<port>\d{0,5}|\*))?", re.ASCII
)
ENDS_IN_A_NUMBER = re.compile(r"(.*\.)?(\d+|0x[0-9a-f]*)")
"""Resolvers read 2130706433, 127.1, 0177.0.0.1 and 0x7f.1 as 127.0.0.1, but not all in the same way."""


class Rule(NamedTuple):
    """One entry of the list.  `hosts` is a network, a pattern of names, or "*".  Empty `ports` mean every port."""

    hosts: Network | str
    ports: tuple[int, ...]

    def __str__(self) -> str:
        hosts = self.hosts.text if isinstance(self.hosts, Network) else self.hosts
        if not self.ports:
            return f"{hosts} on every port"
        ports = " and ".join(map(str, self.ports))
        return f"{hosts} on port {ports}"


def read_rule(value: Any) -> Rule:
    """Read an entry such as "example.org", "*.example.org:443" or "10.0.0.0/8:*".  Raises ValueError."""
    mistake = f'expected "example.org", "*.example.org:443", "10.0.0.0/8:*" or "[::1]:8080", not {value!r}'
    match = HOST_AND_PORT.fullmatch(text(value).lower())
    if match is None or "://" in value:
        raise ValueError(mistake)

    port = match["port"]
    ports: tuple[int, ...]
    if port is None:
        ports = WEB_PORTS
    elif port == "*":
        ports = ()
    elif port and 0 < int(port) <= PORT_MAX:
        ports = (int(port),)
    else:
        raise ValueError(mistake)

    host = _host_in(match)
    if host.startswith(".") and _is_name(host[1:]):
        raise ValueError(f'write "*{value}" for the names below {host[1:]}, and "{value[1:]}" for that name itself')
    is_pattern = host == "*" or _is_name(host.removeprefix("*."))
    return Rule(host if is_pattern else Network(host), ports)


def destination_of(authority: bytes) -> Address | None:
    """Return the host and the port that a request names, in their one spelling, or None if they are malformed."""
    match = HOST_AND_PORT.fullmatch(authority.decode("latin-1").lower())
    if match is None or match["port"] == "*":
        return None
    port = int(match["port"] or 80)
    if not 0 < port <= PORT_MAX:
        return None

    host = _host_in(match)
    packed = pack(host)
    if packed is not None:  # an IP address
        return Address(unpack(packed), port)
    return Address(host, port) if _is_name(host) else None


def _host_in(match: re.Match[str]) -> str:
    """Return the host in a match of HOST_AND_PORT, without brackets and without a dot at its end."""
    host = match["ipv6"] or match["host"]
    return host.removesuffix(".")


def _is_name(host: str) -> bool:
    """Return whether `host` is a name that no resolver takes for an IP address."""
    is_well_formed = len(host) <= NAME_BYTES_MAX and re.fullmatch(LABELS, host, re.ASCII) is not None
    return is_well_formed and not ENDS_IN_A_NUMBER.fullmatch(host)


def kind_of(address: str) -> str:
    """Return which of the KINDS an address is.  An IPv4 address inside an IPv6 address counts as itself."""
    packed = pack(address) or b""
    if packed in NAT64:
        packed = packed[-4:]
    for network, kind in NETWORKS:
        if packed in network:
            return kind
    return "reserved"


def is_listed(rules: Sequence[Rule], destination: Address) -> bool:
    """Return whether a client may ask for `destination`.  "*" stands for every name and every public address."""
    host, port = destination
    patterns = tuple(hosts for hosts in _hosts_on(rules, port) if isinstance(hosts, str))
    if pack(host) is None:
        return host_matches(patterns, host)
    return _has_address(rules, host, port) or ("*" in patterns and kind_of(host) == "public")


def may_dial(rules: Sequence[Rule], address: str, port: int) -> bool:
    """Return whether an address of a listed destination may be dialled: it is public, or it is listed itself."""
    return kind_of(address) == "public" or _has_address(rules, address, port)


def _has_address(rules: Sequence[Rule], address: str, port: int) -> bool:
    """Return whether a rule for `port` has a network that holds `address`."""
    packed = pack(address) or b""
    networks = [hosts for hosts in _hosts_on(rules, port) if isinstance(hosts, Network)]
    return any(packed in network for network in networks)


def _hosts_on(rules: Sequence[Rule], port: int) -> list[Network | str]:
    return [rule.hosts for rule in rules if not rule.ports or port in rule.ports]
