"""Which requests may get the same response: those with one URL, one scope, and equal values in the fields that Vary names.

    URL       shop.example/a?b=1    the host and the raw target.  An invalidation or a purge takes all that it has.
    scope     the route, the side of its split, the scheme, and the host and scheme that trusted proxies report
    variant   the values of the fields that the response names in Vary

Whatever may change a backend's response must be in one of the three.  Otherwise one client could choose what others get,
which is called cache poisoning.  So the target is not normalised, and the fields are those that the backend sees.

Source: RFC 9111 §2 (the key), §4.1 (Vary).
"""

import re
from functools import lru_cache

from .syntax import members

Names = re.Pattern[bytes]
"""Finds the fields with certain names among the lines of a request.  That is quicker than to take all lines apart."""
Variant = dict[bytes, bytes]

VARY_BYTES_MAX = 512
UNORDERED = frozenset((b"accept-charset", b"accept-encoding", b"accept-language"))
"""In these lists, neither case nor spaces have a meaning, and weights say what is preferred."""
NODES = re.compile(rb'(?:^|(?<=[,;]))\s*(?:for|by)=(?:"[^",;]*"|[^",;]*)', re.IGNORECASE)
"""Finds the parts of Forwarded that name the client and the proxies."""


def url_of(authority: bytes, target: bytes, secure: bool) -> bytes:
    """Return the name under which the responses for a target are kept."""
    return authority.lower().removesuffix(b":443" if secure else b":80") + target


@lru_cache(64)
def named(*patterns: bytes) -> Names:
    """Return what finds the fields whose names match one of the `patterns`, in any case."""
    return re.compile(rb"\n((?i:%b)): ([^\r]*)" % b"|".join(patterns))


def picked(lines: bytes, names: Names) -> dict[bytes, bytes]:
    """Return the values of the fields that `names` finds, with repeated ones joined.  Each line begins with a line feed."""
    found: dict[bytes, bytes] = {}
    for name, value in names.findall(lines):
        name = name.lower()
        found[name] = found[name] + (b"; " if name == b"cookie" else b", ") + value if name in found else value
    return found


def reported_origin(lines: bytes) -> tuple[tuple[bytes, bytes], ...]:
    """Return the forwarding fields without the client's address.  A backend builds its links from them."""
    found = picked(lines, named(b"forwarded", rb"x[-_]forwarded[-_](?!for:)[^:]*"))
    return tuple((name, NODES.sub(b"", value) if name == b"forwarded" else value) for name, value in found.items())


def can_match(vary: bytes) -> bool:
    """Return whether a response with this Vary field can be reused."""
    return b"*" not in vary and len(vary) <= VARY_BYTES_MAX


def varying_names(vary: bytes) -> Names | None:
    """Return the names in a Vary field, or None.  They also match with underscores, which WSGI and CGI take for dashes."""
    names = vary.lower().replace(b",", b" ").replace(b"_", b"-").split()
    return named(*(b"[-_]".join(map(re.escape, name.split(b"-"))) for name in names)) if names else None


def variant_of(lines: bytes, names: Names | None) -> Variant:
    """Return the fields of a request that have one of the `names`, in a form in which equal meanings compare equal."""
    found = {} if names is None else picked(lines, names)
    for name, value in found.items():
        if name in UNORDERED:
            found[name] = b",".join(sorted(value.lower().replace(b" ", b"").split(b",")))
        elif name != b"cookie" and b"," in value:
            found[name] = b",".join(members(value))
    return found
