"""The cache key: requests share a response if they agree in URL, scope, and the fields that Vary names.

    URL       shop.example/a?b=1    the host and the raw target.  An invalidation or a purge takes all that it has.
    scope     the route, the side of its split, the scheme, and the host and scheme that trusted proxies report
    variant   the values of the fields that the response names in Vary

Whatever may change a backend's response must be in one of the three.  Otherwise one client could choose what others get,
which is called cache poisoning.  So the target is not normalised, and the fields are those that the backend sees.
`key_of` in caches.py finds the URL and the scope of a request.

Source: RFC 9111 §2 (the key), §4.1 (Vary).
"""

import re
from functools import lru_cache

from ..wire.http1 import encode_fields
from .syntax import members

Names = tuple[bytes, ...]
"""The names of some fields, each as a regular expression."""

CONTROL_FIELDS: Names = (b"cache-control", b"pragma", b"range", b"if-[a-z-]+")
"""The fields with which a request steers a cache."""
ORIGIN: Names = (b"forwarded", b"x[-_]forwarded[-_](?!for:)[^:]*")
"""The fields in which a trusted proxy reports the scheme and the host.  A backend builds its links from them."""
VARY_BYTES_MAX = 512
LIST_OF_NAMES = re.compile(rb"[-\w., \t]*")
"""A Vary with any other character is `*`, or a mistake such as `Cookie;`, which may hide the name of a credential."""
UNORDERED = frozenset((b"accept-charset", b"accept-encoding"))
"""Whichever member of these lists a backend picks, the user sees the same.  Of equal languages, it may pick the first."""
CASELESS = UNORDERED | {b"accept-language"}
"""In these lists, neither case nor spaces have a meaning."""
NODES = re.compile(rb'(?:^|(?<=[,;]))\s*(?:for|by)=(?:"[^",;]*"|[^",;]*)', re.IGNORECASE)
"""Finds the parts of Forwarded that name the client and the proxies."""


def url_of(authority: bytes, target: bytes, secure: bool) -> bytes:
    """Return the name under which the responses for a target are kept."""
    return authority.lower().removesuffix(b":443" if secure else b":80") + target


def reported_origin(lines: bytes) -> bytes:
    """Return the scheme and the host that trusted proxies report in a request with these field lines."""
    found = pick_fields(lines, ORIGIN)
    found[b"forwarded"] = NODES.sub(b"", found.get(b"forwarded", b""))
    return encode_fields(tuple(found.items()))


@lru_cache(256)
def named(*names: bytes) -> re.Pattern[bytes]:
    """Return a pattern that finds the lines with one of the `names`.  That is quicker than to take all lines apart."""
    return re.compile(rb"\n((?i:%b)): ([^\r]*)" % b"|".join(names))


def pick_fields(lines: bytes, names: Names) -> dict[bytes, bytes]:
    """Return the values of the fields with one of the `names`, by their names in lower case, with repeated ones joined."""
    found: dict[bytes, bytes] = {}
    if not names:
        return found
    for name, value in named(*names).findall(lines):
        name = name.lower()
        if name in found:
            separator = b"; " if name == b"cookie" else b", "
            value = found[name] + separator + value
        found[name] = value
    return found


def can_match(vary: bytes) -> bool:
    """Return whether a response with this Vary field can be reused."""
    return len(vary) <= VARY_BYTES_MAX and LIST_OF_NAMES.fullmatch(vary) is not None


def names_in(vary: bytes) -> set[bytes]:
    """Return the names in a Vary field, in lower case."""
    return set(vary.lower().replace(b",", b" ").split())


def varying_names(vary: bytes) -> Names:
    """Return patterns for the names in Vary.  They also match with underscores, which WSGI and CGI take for dashes."""
    names = names_in(vary.replace(b"_", b"-"))
    patterns = []
    for name in sorted(names):
        words = map(re.escape, name.split(b"-"))
        patterns.append(b"[-_]".join(words))
    return tuple(patterns)


def variant_of(lines: bytes, names: Names) -> dict[bytes, bytes]:
    """Return the fields of a request that have one of the `names`, in a form in which equal meanings compare equal."""
    found = pick_fields(lines, names)
    for name, value in found.items():
        if name in CASELESS:
            plain = value.lower().replace(b" ", b"")
            if name in UNORDERED:
                plain = b",".join(sorted(plain.split(b",")))
            found[name] = plain
        elif name != b"cookie" and b"," in value:
            found[name] = b",".join(members(value))  # without the spaces around the commas
    return found
