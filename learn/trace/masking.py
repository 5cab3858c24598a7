"""Keeps passwords off the page.  First all passwords are collected, and then they are masked wherever they occur.

They come from the settings, from the command line, and from the decoders, which know each protocol's authentication.
Every run of eight bytes from a password is masked.  So it is also found where a read or the recorder has cut it in two.

A *common* password, such as `guest` or `1`, is also a part of ordinary text.  Stars there would damage that text, and give
the password away.  So it is masked only as a whole word, and only in the place where it was found.

A *named value* is that of a cookie, or of an HTTP field such as `X-User`.  It may well be a path or a word of the diagram.
So it is masked only after its name, as in `theme=****`, and in a variable that holds nothing else.
"""

import base64
import copy
import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from urllib.parse import quote_from_bytes, unquote_to_bytes

from tooling.terminal import printable

from .values import DATA_BYTES_MAX, HIDDEN, SECRET_NAME, Description, encoded

RUN_BYTES = 8
COMMON = re.compile(rb"guest|.{1,3}", re.DOTALL)
VALUE = rb"""(?:"((?:\\.|[^"\\])+)"|'([^']+)'|([^\s"'&;,)}\x00-\x1f]+))"""
SECRET_KEY = rb"""(?i)(?:password|password_hash|passwd|secret|api[-_]?key)(?:["'\]]|%5D)?"""
# In JSON that is quoted inside JSON, each quote and each backslash has backslashes before it.  Group 1 holds those.
_NESTED_VALUE = rb"""(\\+)"((?:\1\\(?:\1["\\])?|(?!\1")[^"])+)"""
IN_DATA = (
    re.compile(rb"://[^/\s:@]*:([^/\s]+)@"),  # in a URL
    re.compile(SECRET_KEY + rb"\s*[=:]\s*" + VALUE),  # JSON, forms, properties
    re.compile(SECRET_KEY + rb'(?:\\+")?\s*[=:]\s*' + _NESTED_VALUE),
    re.compile(rb"""/api/auth/hash_password/([^\s?"]+)"""),  # a route of RabbitMQ
)
OPTION = rb"(?:-a|(?i:auth|--?[\w-]*(?:pass|password|secret|token)|requirepass|masterauth|bearer|basic))"
IN_COMMANDS = (
    *IN_DATA,
    re.compile(rb"(?:^|\s)" + OPTION + rb"[ =]" + VALUE),
    re.compile(rb"(?i)(?:pass|auth|token)=" + VALUE),  # such as REDISCLI_AUTH=...
    re.compile(rb"""(?:^|\s)(?:-u ?|--user[ =])["']?[^\s:]+:(?!//)([^\s"']+)"""),  # curl's user:password
    re.compile(rb"(?i)\sauth [\w-]+ " + VALUE),  # Redis's AUTH with a user
    re.compile(rb"(?i)\ssetuser [^;>]*>" + VALUE),
)
IN_SETTINGS = (
    *IN_DATA,
    re.compile(rb"(?:^|\s)(?:>|#(?=\w{64}))(\S+)"),  # a rule of a Redis user
    re.compile(rb"(?:auth-pass \S+|sentinel-pass) (.+)"),
    re.compile(rb"\buser_[^\s=]+ ?= ?" + VALUE),  # a user in Kafka's JAAS configuration
)
_PEM_SETTING = re.compile(r"ssl[._](key|trust)store[._](key|certificate)", re.IGNORECASE)
"""The settings in which Kafka takes a key or a certificate itself, and not its file."""


def passwords_in(data: bytes, patterns: Sequence[re.Pattern[bytes]] = IN_DATA) -> Iterator[bytes]:
    """Yield what looks like a password in `data`, both as it is written and with its escapes undone."""
    for pattern in patterns:
        for found in pattern.finditer(data):
            written = found[found.lastindex or 0]
            yield written
            yield unquote_to_bytes(written)
            with suppress(ValueError):
                unescaped = encoded(json.loads(b'"%b"' % written))
                yield unescaped
                yield encoded(json.loads(b'"%b"' % unescaped))  # JSON inside JSON is escaped twice


def passwords_in_setting(name: str, value: bytes) -> Iterator[bytes]:
    """Yield the passwords in a server's setting."""
    if SECRET_NAME.search(name) or _PEM_SETTING.search(name):
        yield value
    yield from passwords_in(value, IN_SETTINGS)


def passwords_in_command(command: Sequence[str]) -> Iterator[bytes]:
    """Yield the passwords on a command line.  One of its words may be a whole script."""
    words = [encoded(word) for word in command]
    yield from passwords_in(b" ".join(words), IN_COMMANDS)
    for option, value in pairwise(words):
        if re.fullmatch(OPTION, option):
            yield value


class Mask:
    """The passwords of one trace.  All of the user's data passes through `text` or `masked` on its way to the page."""

    def __init__(self) -> None:
        self._passwords: set[bytes] = set()
        self._runs: dict[int, set[bytes]] = defaultdict(set)  # by their length
        self._words: set[bytes] = set()
        self._named_values: dict[re.Pattern[bytes], set[bytes]] = defaultdict(set)  # by the pattern of their name
        self._bare_values: set[bytes] = set()  # the same values, cut as in a variable

    def add(self, password: bytes) -> None:
        """Mask this password's hash from now on.  Unless the password is common, also mask each of its encodings."""
        if not password or password in self._passwords:
            return
        self._passwords.add(password)
        forms = [hashlib.sha256(password).hexdigest().encode()]  # Redis's ACL LIST shows this
        if not COMMON.fullmatch(password):
            forms += _encodings_of(password)
        for form in forms:
            size = min(len(form), RUN_BYTES)
            self._runs[size].update(form[start : start + size] for start in range(len(form) - size + 1))

    def add_named_value(self, name: bytes, separator: bytes, value: bytes) -> None:
        """Mask this value from now on, wherever it follows its name and the separator, which is `=` or `:`."""
        # The name is no end of a longer one, and no parameter of a URL.
        pattern = re.compile(rb"(?i)(?<![\w.?&-])%b\s*%b\s*" % (re.escape(name), separator))
        self._named_values[pattern].add(value)
        self._bare_values.add(value[:DATA_BYTES_MAX])

    def for_place_of(self, passwords: Iterable[bytes]) -> Mask:
        """Return the mask for the place in which these passwords were found.  It also masks the common ones."""
        mask = copy.copy(self)
        mask._words = {form for each in passwords if COMMON.fullmatch(each) for form in _encodings_of(each)}
        return mask

    def masked(self, data: bytes, start: int, end: int) -> bytes:
        """Return `data[start:end]` with a star for each byte of a password, also of one that crosses either end."""
        margin = min(start, RUN_BYTES)
        window = data[start - margin : end + RUN_BYTES]
        result = bytearray(window)
        for size, runs in self._runs.items():
            for position in range(len(window) - size + 1):
                if window[position : position + size] in runs:
                    result[position : position + size] = b"*" * size
        for word in self._words:
            for found in re.finditer(rb"(?<!\w)%b(?!\w)" % re.escape(word), window):
                result[found.start() : found.end()] = b"*" * len(word)
        for position, size in self._find_named_values(window):
            result[position : position + size] = b"*" * size
        return bytes(result[margin : margin + end - start])

    def _find_named_values(self, data: bytes) -> Iterator[tuple[int, int]]:
        """Yield the position and the size of each named value.  The end of `data` may have cut it short."""
        for name, values in self._named_values.items():
            for found in name.finditer(data):
                rest = data[found.end() :]
                for value in values:
                    if rest.startswith(value) or value.startswith(rest):
                        yield found.end(), min(len(value), len(rest))

    def without_bare_values(self, description: Description) -> Description:
        """Return a variable's description with stars for each named value that a server has parted from its name."""
        return [b"*" * len(piece) if piece in self._bare_values else piece for piece in description]

    def text(self, description: Description, size_max: int, quote: str = "") -> str:
        """Return a description as printable text.  Each piece of data is masked, and then cut to `size_max` bytes."""
        texts = []
        for piece in description:
            if isinstance(piece, str):
                texts.append(piece)
            else:
                shown = self.masked(piece, 0, size_max).decode(errors="backslashreplace")
                ellipsis = "…" if len(piece) > size_max else ""
                texts.append(f"{quote}{printable(shown)}{ellipsis}{quote}")
        return "".join(texts)


def without_data(description: Description) -> Description:
    """Return a description in which all data is hidden.  Its numbers stay."""
    return [HIDDEN if isinstance(piece, bytes) else piece for piece in description]


def _encodings_of(password: bytes) -> Iterator[bytes]:
    """Yield a password as it is, and as it stands in a URL, in JSON, in a log and in base64."""
    yield password
    yield password.decode("latin-1").encode()
    yield quote_from_bytes(password, safe="").encode()
    yield json.dumps(password.decode(errors="replace"))[1:-1].encode()
    yield repr(password)[2:-1].encode()
    # Base64 encodes three bytes at a time, so a password looks different at each of three offsets in a longer text.
    for offset, mixed_letters in enumerate((0, 2, 3)):
        shifted = bytes(offset) + password
        letters = base64.b64encode(shifted)[mixed_letters : len(shifted) * 4 // 3]
        if len(letters) >= 4:  # fewer would match all over the page
            yield letters
