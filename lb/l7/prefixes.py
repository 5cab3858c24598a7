"""Changing the beginning of a path: `strip_prefix` and `add_prefix` of a route.

    strip_prefix   add_prefix   the client asks for   the backend gets
    /api                        /api/users?id=1       /users?id=1
    /api           /v2          /api                  /v2
    /api           /v2          //%61pi/a%20b         /v2/a%20b
    /api           /v2          /apiary               /v2/apiary

The prefix is found as a route finds it: segment by segment, in any spelling.  The rest of the target stays byte for byte.
A `..` in that rest could climb out of the added prefix, so such a path is refused.
"""

import re
from unicodedata import normalize
from urllib.parse import unquote, unquote_to_bytes

from ..config.listeners import Route

SEGMENT = re.compile(rb"/+([^/]*)")
CLIMBS = re.compile(rb"[/\\]\.\.([/\\;]|$)")
"""Finds `..` in a decoded path as any backend may read it.  Windows takes a backslash for a slash, and Tomcat drops `;`."""


def climbs(target: bytes) -> bool:
    """Return whether some backend would find a segment `..` in the path of `target`."""
    return CLIMBS.search(unquote_to_bytes(target.partition(b"?")[0])) is not None


def changed_target(route: Route, target: bytes) -> tuple[bytes, bool]:
    """Return the target that a backend of `route` gets, and whether a prefix was stripped from it."""
    if not target.startswith(b"/"):  # OPTIONS *
        return target, False
    path, mark, query = target.partition(b"?")
    end = _end_of_prefix(path, route.strip_prefix or "")
    return ((route.add_prefix or "").encode() + path[end:] or b"/") + mark + query, end > 0


def _end_of_prefix(path: bytes, prefix: str) -> int:
    """Return where `prefix` ends in `path`, or 0 if the path does not begin with it."""
    end = 0
    for wanted in prefix.split("/")[1:]:
        found = SEGMENT.match(path, end)
        if found is None or _normal(found[1].decode(errors="replace")) != _normal(wanted):
            return 0
        end = found.end()
    return end


def _normal(segment: str) -> str:
    return normalize("NFC", unquote(segment))
