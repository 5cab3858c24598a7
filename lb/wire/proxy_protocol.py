r"""The PROXY protocol: a proxy tells a backend who the client is, in a header before the first byte of the connection.

    version 1    PROXY TCP4 203.0.113.9 192.0.2.1 51000 443\r\n

    version 2    0           12        13       14       16
                 | signature | command | family | length | source, destination, their two ports | further values |

Source: HAProxy's "The PROXY protocol", §2.1 and §2.2.
"""

import re
import struct
from ipaddress import IPv4Address, IPv6Address, ip_address

Address = tuple[str, int]
Endpoints = tuple[Address, Address]
"""The source and the destination of a connection."""

SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
V2_HEAD = struct.Struct("!12sBBH")

# The commands and the families of version 2.
LOCAL = 0x20
PROXY = 0x21
TCP4 = 0x11
TCP6 = 0x21
V2_ADDRESSES = {TCP4: struct.Struct("!4s4sHH"), TCP6: struct.Struct("!16s16sHH")}

V1_START = b"PROXY "
V1_LINE = re.compile(rb"PROXY (?:UNKNOWN.*|TCP([46]) ([0-9A-Fa-f:.]+) ([0-9A-Fa-f:.]+) (\d{1,5}) (\d{1,5}))")
V1_BYTES_MAX = 107
PORT_MAX = 65535


def decode(data: bytes) -> tuple[Endpoints | None, int] | None:
    """Read a header of either version at the start of `data`.  Raises ValueError if there is none.

    Returns None until the header is complete, and then its endpoints and its size.  The endpoints are None if the sender
    speaks for itself, as a health check does.
    """
    # `data` may still be shorter than what it must begin with.
    if SIGNATURE.startswith(data[: len(SIGNATURE)]):
        return _decode_v2(data)
    if V1_START.startswith(data[: len(V1_START)]):
        return _decode_v1(data)
    raise ValueError("the connection does not begin with a PROXY header")


def _decode_v1(data: bytes) -> tuple[Endpoints | None, int] | None:
    end = data.find(b"\r\n", 0, V1_BYTES_MAX)
    if end < 0 and len(data) < V1_BYTES_MAX:
        return None
    line = V1_LINE.fullmatch(data[:end]) if end >= 0 else None
    if line is None:
        raise ValueError("the PROXY line is malformed")

    size = end + len(b"\r\n")
    ip_version, source_host, destination_host, source_port, destination_port = line.groups()
    if ip_version is None:  # PROXY UNKNOWN
        return None, size
    if int(source_port) > PORT_MAX or int(destination_port) > PORT_MAX:
        raise ValueError("the PROXY line is malformed")

    parse_ip = IPv4Address if ip_version == b"4" else IPv6Address
    source = str(parse_ip(source_host.decode())), int(source_port)
    destination = str(parse_ip(destination_host.decode())), int(destination_port)
    return (source, destination), size


def _decode_v2(data: bytes) -> tuple[Endpoints | None, int] | None:
    if len(data) < V2_HEAD.size:
        return None
    _, command, family, length = V2_HEAD.unpack_from(data)
    layout = V2_ADDRESSES.get(family) if command == PROXY else None
    if command not in (LOCAL, PROXY) or (layout is not None and length < layout.size):
        raise ValueError("the PROXY header is malformed")

    size = V2_HEAD.size + length
    if len(data) < size:
        return None
    if layout is None:
        return None, size

    source_host, destination_host, source_port, destination_port = layout.unpack_from(data, V2_HEAD.size)
    source = str(ip_address(source_host)), source_port
    destination = str(ip_address(destination_host)), destination_port
    return (source, destination), size


def encode(version: str, endpoints: Endpoints | None) -> bytes:
    """Return the header of `version`, "v1" or "v2".  Without `endpoints` it says that the sender speaks for itself."""
    if endpoints is None:
        return b"PROXY UNKNOWN\r\n" if version == "v1" else V2_HEAD.pack(SIGNATURE, LOCAL, 0, 0)

    (source_host, source_port), (destination_host, destination_port) = endpoints
    source = _ip_without_zone(source_host)
    destination = _ip_without_zone(destination_host)
    if version == "v1":
        return f"PROXY TCP{source.version} {source} {destination} {source_port} {destination_port}\r\n".encode()
    family = TCP4 if source.version == 4 else TCP6
    addresses = V2_ADDRESSES[family].pack(source.packed, destination.packed, source_port, destination_port)
    return V2_HEAD.pack(SIGNATURE, PROXY, family, len(addresses)) + addresses


def _ip_without_zone(host: str) -> IPv4Address | IPv6Address:
    """Parse an address, without the interface that IPv6 may name after it, as in fe80::1%eth0."""
    address, _, _zone = host.partition("%")
    return ip_address(address)
