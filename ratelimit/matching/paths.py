"""Where a rule applies: paths and methods, however a client or a framework spells them.

    a rule says      /login                            /bücher
    it applies to    /login  //login/  /%6Cogin        /bücher, its accents in one letter or in two, /b%C3%BCcher
                     /api/login, where the application is served below /api

An application below a prefix (uvicorn's `--root-path`, a `Mount`, WSGI's SCRIPT_NAME) has two *spellings* of each path: with
the prefix and without it.  Frameworks disagree about which of them a middleware gets, so a rule may be written with either.

Servers also disagree about which page a target means.  These are its *readings*:

    /search/../health        /health if `..` is resolved;  a page below /search in Starlette, Flask and Express
    /projects/g%2Fa/keys     four segments in Starlette and Flask;  three in Express, where %2F stays within its segment

A limiter cannot know which reading counts.  So a rule applies if any reading matches, and an exemption only if all do.

Some servers are more lenient still, and take `/Login`, `/login;x=1` or `/\\login` for `/login`.  That is the *loose reading*.
It can bring a request under a rule, but it never exempts one.  It can also take a request out of an exemption or a
route, unless the client has escaped the `;` or `\\`, or the pattern has it too (`Where.keeps`).

Sources: RFC 3986 §5.2.4 (`.` and `..`), §6.2.2 (escapes); UAX #15 (NFC); ASGI specification 3.0, `root_path`.
"""

import re
from collections.abc import Iterable, Sequence
from functools import cached_property
from http import HTTPMethod
from itertools import groupby
from unicodedata import combining, normalize
from urllib.parse import unquote

from .wildcards import EXPRESSIONS, fits

PART = re.compile(r"(/\*\*)|(\*\*)|(\*|\{\w+\})")
"""The wildcards of a pattern: `/**`, `**`, and `*` or `{name}`."""
WHOLE_SEGMENT = re.compile(r"(?<=/)\*(?=/|$)")  # the star in /a/*/b, but not in /a/*.png
STEPS_MAX = 100_000
"""The most steps that a regular expression may need for one path.

`re` is quick, but it backtracks at each *choice*: a wildcard that can end in several places.  With k choices, n characters
take up to n**k steps.  A path that could take more than this goes to the slower `fits` of wildcards.py.
"""
AMBIGUOUS = re.compile(r"/\.|#|%2[ef]|%3[bf]|%5c", re.IGNORECASE)  # a leading dot, a fragment, or an escaped . / ; ? \
PARAMETERS = re.compile(r";[^/]*")  # of a segment, as in /cart;jsessionid=1/items
METHODS = {*HTTPMethod, "QUERY", "PURGE", "PROPFIND", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK", "REPORT"}
"""The methods that an option may name without a warning."""


class Where:
    """A set of paths and methods.  No paths means all paths, and no methods means all methods.

    A path is compared as servers route it, so that "//login/" does not escape a rule for "/login":
    `*` is one segment, `**` any number of them, `{id}` the same as `*`.  GET means HEAD as well.
    """

    def __init__(self, paths: Iterable[str] = (), methods: Iterable[str] = ()) -> None:
        """Compile the paths.  Raises ValueError for a path that does not begin with a slash or two stars."""
        self.paths = tuple(paths)
        self.methods = frozenset(method.upper() for method in methods)
        self._patterns = [_parts_of(path) for path in self.paths]
        self._groups = []  # the patterns with equally many choices, their expression, and the longest path for it
        for choices, group in groupby(sorted(self._patterns, key=_choices_in), key=_choices_in):
            patterns = list(group)
            longest = int(STEPS_MAX ** (1 / max(choices, 1)))  # so that longest**choices is at most STEPS_MAX
            self._groups.append((patterns, _expression_of(patterns), longest))
        if "GET" in self.methods:
            self.methods |= {"HEAD"}

    def matches(self, method: str, *spellings: str) -> bool:
        """Return whether `method` and one of the `spellings` of a path match.  They must be normalised."""
        if self.methods and method not in self.methods:
            return False
        if not self.paths:
            return True
        for patterns, expression, longest in self._groups:
            for spelling in spellings:
                if len(spelling) <= longest:
                    if expression.fullmatch(spelling):
                        return True
                elif any(fits(each, spelling) for each in patterns):  # the expression could be too slow on a long path
                    return True
        return False

    def keeps(self, method: str, path: str, root: str, target: str) -> bool:
        """Return whether a request that matches exactly stays in this set, although a server may read `;` and `\\` loosely.

        For Tomcat, /static/..;/admin is /admin, and so is /admin;.png.
        """
        if not _has_delimiter(path):
            return True
        is_escaped = target != "" and not _has_delimiter(target)
        if is_escaped and ".." not in unquote(target):  # an escaped delimiter is data (RFC 3986 §2.2)
            return True
        return self._loose.matches(method, *with_and_without(loose_reading(path), root.lower()))

    @cached_property
    def _loose(self) -> Where:
        """This set with its patterns read loosely."""
        return Where([_loosened(unquote(path)).replace("%", "%25") for path in self.paths], self.methods)

    def in_lower_case(self) -> Where:
        """Return this set with its patterns in lower case, for loose readings.  That is `self` if they are so already."""
        decoded = [unquote(path) for path in self.paths]  # a capital letter may be escaped
        if all(path == path.lower() for path in decoded):
            return self
        return Where([path.lower().replace("%", "%25") for path in decoded], self.methods)

    def literals(self) -> list[list[str]]:
        """Return the texts around the wildcards of each pattern.  A path that matches a pattern contains all of them."""
        literals = []
        for parts in self._patterns:
            with_single_stars = "".join("*" if part in EXPRESSIONS else part for part in parts)
            literals.append(with_single_stars.split("*"))
        return literals or [[""]]  # without patterns all paths match, and each contains the empty text

    def prefixes(self) -> list[str]:
        """Return each pattern up to its first wildcard.  A path that matches begins with one of these."""
        return [literals[0].removesuffix("/") for literals in self.literals()]


def _parts_of(path: str) -> list[str]:
    """Split a pattern into wildcards and single characters.  `{id}` becomes `*`, and a slash at the end is dropped."""
    if not path.startswith(("/", "**")):
        raise ValueError(f"a path begins with a slash, {path!r} does not")
    path = normalize("NFC", unquote(path)).removesuffix("/") or "/"
    parts = [match.group() for match in re.finditer(f"{PART.pattern}|.", path, re.DOTALL)]
    return ["*" if part.startswith("{") and part.endswith("}") else part for part in parts]


def _expression_of(patterns: Iterable[Iterable[str]]) -> re.Pattern[str]:
    """Return one regular expression that matches what any of the `patterns` matches."""
    alternatives = []
    for parts in patterns:
        pieces = [EXPRESSIONS.get(part) or re.escape(part) for part in parts]
        alternatives.append("".join(pieces))
    return re.compile("|".join(alternatives), re.DOTALL)


def _choices_in(parts: Sequence[str]) -> int:
    """Return how many wildcards can end in several places.  A `*` that is a whole segment ends only at the next slash."""
    whole_segments = WHOLE_SEGMENT.findall("".join(parts))
    return sum(part in EXPRESSIONS for part in parts) - len(whole_segments)


def composed(text: str) -> str:
    """Return `text` in Unicode's form NFC.  Long texts get their accents sorted here, since Python takes quadratic time."""
    if len(text) ** 2 > STEPS_MAX and not text.isascii():
        letters = "".join([normalize("NFD", letter) for letter in text])
        runs = groupby(letters, key=lambda letter: combining(letter) > 0)
        text = "".join([letter for _, run in runs for letter in sorted(run, key=combining)])
    return normalize("NFC", text)


def normal_path(path: str) -> str:
    """Normalise a decoded path: drop its query and extra slashes, resolve `.` and `..`, and use Unicode's form NFC."""
    path = path.partition("?")[0]
    if not path.isascii():
        path = composed(path)
    if "//" not in path and "/." not in path and not path.endswith("/"):
        return path or "/"
    return _resolved(path.split("/"))


def _resolved(segments: Iterable[str]) -> str:
    """Return the path of these segments, without the empty ones, and with `.` and `..` resolved."""
    kept: list[str] = []
    for segment in segments:
        if segment == "..":
            del kept[-1:]
        elif segment not in ("", "."):
            kept.append(segment)
    return "/" + "/".join(kept)


def path_of(target: str) -> str:
    """Return the decoded path of a request target.  Proxies pass the target on as it was in the request line."""
    return unquote(target.partition("?")[0].partition("#")[0])


def if_ambiguous(target: str) -> str:
    """Return a request target without its query if it may have several readings, and otherwise ""."""
    path = target.partition("?")[0]
    may_be_ambiguous = "%" in path or "/." in path or "#" in path  # this spares most paths the regular expression
    return path if may_be_ambiguous and AMBIGUOUS.search(path) else ""


def readings(path: str, root: str = "", target: str = "") -> list[Sequence[str]]:
    """Return the `spellings` of each page that a request may mean.  Most requests have one reading.

    path     the decoded path
    target   the path as it was sent, if it is known; only this shows an escaped slash or question mark
    """
    if not target and "/." not in path:
        return [spellings(path, root)]

    # An escaped slash may end a segment or not, and a fragment may be cut off or not.
    splits = [path.partition("?")[0].split("/")]
    for sent in {target, target.partition("#")[0]} - {""}:
        splits.append(unquote(sent).split("/"))
        splits.append([unquote(segment).replace("/", "%2F") for segment in sent.split("/")])

    # Segments of dots may be resolved or kept.
    pages = {_resolved(segments) for segments in splits}
    pages |= {"/" + "/".join(filter(None, segments)) for segments in splits}
    return [with_and_without(composed(page), root) for page in sorted(pages)]


def loose_reading(path: str) -> str:
    """Return the normal form of a decoded path in lower case, without `;parameters`, and with backslashes as slashes.

    Compare the result with patterns in lower case.
    """
    return normal_path(_loosened(path))


def _loosened(path: str) -> str:
    with_slashes = path.replace("\\", "/")
    without_parameters = PARAMETERS.sub("", with_slashes)
    return without_parameters.lower()


def _has_delimiter(path: str) -> bool:
    """Return whether `path` has a character at which only lenient servers split it."""
    return ";" in path or "\\" in path


def spellings(path: str, root: str = "") -> Sequence[str]:
    """Return the normal forms of `path` with and without the application's prefix `root`.  The given form comes first."""
    return with_and_without(normal_path(path), root)


def with_and_without(normal: str, root: str) -> Sequence[str]:
    """Return a normalised path, and its other spelling if the application is mounted under the prefix `root`."""
    prefix = normal_path(root) if root else "/"
    if prefix == "/":
        return (normal,)
    if normal == prefix or normal.startswith(prefix + "/"):
        return normal, normal[len(prefix) :] or "/"
    return normal, prefix + normal
