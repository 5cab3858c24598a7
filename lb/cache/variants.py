"""Which requests may get the same response: those with one URL, one scope, and equal values in the fields that Vary names.

    URL       shop.example/a?b=1    the host and the raw target.  An invalidation or a purge takes all that it has.
    scope     the route, the side of its split, the scheme, and the host and scheme that trusted proxies report
    variant   the values of the fields that the response names in Vary

Whatever may change a backend's response must be in one of the three.  Otherwise one client could choose what others get,
which is called cache poisoning.  So the target is not normalised, and the fields are those that the backend sees.

Source: RFC 9111 §2 (the key), §4.1 (Vary).
"""

import re

from ..wire.heads import Fields
from .syntax import members

Variant = tuple[tuple[bytes, bytes], ...]

UNORDERED = frozenset((b"accept-charset", b"accept-encoding", b"accept-language"))
"""In these lists, neither case nor spaces have a meaning, and weights say what is preferred."""
NODES = re.compile(rb'(?:^|(?<=[,;]))\s*(?:for|by)=(?:"[^",;]*"|[^",;]*)', re.IGNORECASE)
"""Finds the parts of Forwarded that name the client and the proxies."""


def url_of(authority: bytes, target: bytes, secure: bool) -> bytes:
    """Return the name under which the responses for a target are kept."""
    return authority.lower().removesuffix(b":443" if secure else b":80") + target


def reported_origin(fields: Fields) -> Fields:
    """Return the forwarding fields without the client's address.  A backend builds its links from them."""
    lowered = ((name.lower(), value) for name, value in fields)
    return tuple(
        (name, NODES.sub(b"", value) if name == b"forwarded" else value)
        for name, value in lowered
        if name == b"forwarded" or (name.startswith((b"x-forwarded", b"x_forwarded")) and name != b"x-forwarded-for")
    )


def varying_names(response: dict[bytes, bytes]) -> frozenset[bytes]:
    """Return the names that Vary lists.  Each is also spelled with underscores, which WSGI and CGI take for dashes."""
    names = response.get(b"vary", b"").lower().replace(b",", b" ").split()
    return frozenset(names + [name.replace(b"-", b"_") for name in names])


def variant_of(fields: Fields, names: frozenset[bytes]) -> Variant:
    """Return the fields of a request that have one of the `names`, in a form in which equal meanings compare equal."""
    found: dict[bytes, bytes] = {}
    for name, value in fields:
        if (name := name.lower()) in names:
            found[name] = found[name] + b"," + value if name in found else value
    return tuple(sorted([(name, _normal(name, value)) for name, value in found.items()]))


def _normal(name: bytes, value: bytes) -> bytes:
    if name in UNORDERED:
        return b",".join(sorted(value.lower().replace(b" ", b"").split(b",")))
    return value if name == b"cookie" or b"," not in value else b",".join(members(value))
