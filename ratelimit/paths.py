"""Where a rule applies: paths and methods, however a client or a framework spells them.

    a rule says      /login                            /bücher
    it applies to    /login  //login/  /%6Cogin        /bücher, its accents in one letter or in two, /b%C3%BCcher
                     /api/login, where the application is served below /api

An application below a prefix (uvicorn's `--root-path`, a `Mount`, WSGI's SCRIPT_NAME) has two names for each page: with the
prefix and without it.  Frameworks disagree about which of them a middleware gets, so a rule may be written with either.

Sources: RFC 3986 §5.2.4 (`.` and `..`), §6.2.2 (escapes); UAX #15 (NFC); ASGI specification 3.0, `root_path`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from unicodedata import normalize
from urllib.parse import unquote

PART = re.compile(r"(/\*\*)|(\*\*)|(\*|\{\w+\})")


class Where:
    """A set of paths and methods.  No paths means all paths, and no methods means all methods.

    A path is compared as servers route it, so that "//login/" does not escape a rule for "/login":
    `*` is one segment, `**` any number of them, `{id}` the same as `*`.  GET means HEAD as well.
    """

    def __init__(self, paths: Iterable[str] = (), methods: Iterable[str] = ()) -> None:
        """Compile the paths.  Raises ValueError for a path that does not begin with a slash or two stars."""
        self.paths, self.methods = tuple(paths), frozenset(method.upper() for method in methods)
        self._path = re.compile("|".join(map(_path_pattern, self.paths)), re.DOTALL) if self.paths else None
        if "GET" in self.methods:
            self.methods |= {"HEAD"}

    def matches(self, method: str, *spellings: str) -> bool:
        """Return whether `method` and one of the `spellings` of a path match.  They must come from `normal_path`."""
        if self.methods and method not in self.methods:
            return False
        return self._path is None or any(self._path.fullmatch(path) is not None for path in spellings)


def _path_pattern(path: str) -> str:
    if not path.startswith(("/", "**")):
        raise ValueError(f"a path begins with a slash, {path!r} does not")
    path = normalize("NFC", unquote(path))
    pattern, end = "", 0
    for match in PART.finditer(path):
        pattern += re.escape(path[end : match.start()])
        pattern += "(?:/.*)?" if match[1] else ".*" if match[2] else "[^/]+"
        end = match.end()
    rest = path[end:]
    return pattern + re.escape(rest if len(path) == 1 else rest.removesuffix("/"))


def normal_path(path: str) -> str:
    """Normalise a decoded path: drop its query and extra slashes, resolve `.` and `..`, and use Unicode's form NFC."""
    path = path.partition("?")[0]
    if not path.isascii():
        path = normalize("NFC", path)
    if "//" not in path and "/." not in path and not path.endswith("/"):
        return path or "/"
    kept: list[str] = []
    for segment in path.split("/"):
        if segment == "..":
            del kept[-1:]
        elif segment not in ("", "."):
            kept.append(segment)
    return "/" + "/".join(kept)


def path_of(target: str) -> str:
    """Return the decoded path of a request target.  Proxies pass the target on as it was in the request line."""
    return unquote(target.partition("?")[0])


def spellings(path: str, root: str = "") -> Sequence[str]:
    """Return the normal forms of `path` with and without the application's prefix `root`.  The given form comes first."""
    normal, prefix = normal_path(path), normal_path(root)
    if prefix == "/":
        return (normal,)
    if normal == prefix or normal.startswith(prefix + "/"):
        return normal, normal[len(prefix) :] or "/"
    return normal, prefix + normal
