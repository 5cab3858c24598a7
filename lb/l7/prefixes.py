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
from urllib.parse import unquote, unquote_to_bytes

from ratelimit.matching.paths import composed

from ..config.listeners import Route

SEGMENT = re.compile(rb"/+([^/]*)")
CLIMBS = re.compile(rb"[/\\]\.\.([/\\;]|$)")
"""Finds `..` in a decoded path as any backend may read it.  Windows takes a backslash for a slash, and Tomcat drops `;`."""


def climbs(target: bytes) -> bool:
    """Return whether a backend may read a `..` in the path of `target`."""
    path, _, _ = target.partition(b"?")
    return CLIMBS.search(unquote_to_bytes(path)) is not None


def changed_target(route: Route, target: bytes) -> tuple[bytes, bytes]:
    """Return the target that a backend of `route` gets, and the prefix that was stripped from it, or nothing."""
    if not target.startswith(b"/"):  # OPTIONS *
        return target, b""
    path, mark, query = target.partition(b"?")
    prefix = route.strip_prefix or ""
    end = _end_of_prefix(path, prefix)
    stripped = prefix.encode() if end else b""

    added = (route.add_prefix or "").encode()
    new_path = (added + path[end:]) or b"/"
    return new_path + mark + query, stripped


def _end_of_prefix(path: bytes, prefix: str) -> int:
    """Return where `prefix` ends in `path`, or 0 if the path does not begin with it."""
    end = 0
    for expected in prefix.split("/")[1:]:  # nothing stands before the first slash
        found = SEGMENT.match(path, end)
        if found is None:
            return 0
        segment = found[1].decode(errors="replace")
        if _normal(segment) != _normal(expected):
            return 0
        end = found.end()
    return end


def _normal(segment: str) -> str:
    """Return the form of a segment in which all its spellings are equal."""
    return composed(unquote(segment))
