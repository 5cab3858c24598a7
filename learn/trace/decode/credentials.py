"""Finds the credentials in an HTTP field, and decides how far each is masked.

ratelimit/matching/credentials.py says which names are those of credentials.  That is a wide guess, which also fits
`X-User: anna` and `X-Cache-Key: /products`.  To mask such a value everywhere would turn `GET /products` into stars.
So there are two ways:

    everywhere      a credential that looks like no ordinary text, and a password however it looks
    in its field    each other credential, and each other cookie
"""

import base64
import re
from collections.abc import Iterator
from contextlib import suppress

from ratelimit.matching.credentials import is_credential

from ..values import SECRET_NAME
from .reader import Decoded

ORDINARY_TEXT = re.compile(
    rb"""
      .{0,11}             # a word, or a number
    | https?://.*         # a URL
    | /[^A-Z]*            # a path; base64 may begin with a slash too, but it has capitals
    | [\w.+-]+@[\w.-]+    # an e-mail address
    """,
    re.VERBOSE,
)


def note_credentials(message: Decoded, name: bytes, value: bytes) -> None:
    """Add to `message` what must be masked of one field.  `name` is in lower case."""
    if name == b"cookie":
        for cookie in value.split(b";"):
            _note_cookie(message, cookie)
    elif name == b"set-cookie":
        cookie, _, _attributes = value.partition(b";")
        _note_cookie(message, cookie)
    elif is_credential(name):
        _note_field(message, name, value)


def _note_field(message: Decoded, name: bytes, value: bytes) -> None:
    if _is_a_password(name):
        message.passwords += _passwords_in(value)
    else:
        message.named_values.append((name, b":", value))
        message.passwords += [each for each in _passwords_in(value) if not ORDINARY_TEXT.fullmatch(each)]


def _note_cookie(message: Decoded, cookie: bytes) -> None:
    if b"=" in cookie:
        name, _, value = cookie.partition(b"=")
        name = name.strip().lower()
        message.named_values.append((name, b"=", value.strip()))
        may_be_secret = is_credential(name)
    else:  # a value without a name, which could not be found by one
        value = cookie
        may_be_secret = True
    unquoted = value.strip().strip(b'"')
    if may_be_secret and not ORDINARY_TEXT.fullmatch(unquoted):
        message.passwords.append(unquoted)


def _is_a_password(name: bytes) -> bool:
    """Return whether a credential is a secret even if it is a short word, as in `X-Api-Key: letmein`."""
    return b"authorization" in name or b"token" in name or SECRET_NAME.search(name.decode("latin-1")) is not None


def _passwords_in(value: bytes) -> Iterator[bytes]:
    """Yield a field's value without its scheme.  For Basic authentication, also yield the password inside it."""
    scheme, _, credentials = value.partition(b" ")
    yield credentials or value
    if scheme.lower() == b"basic":
        with suppress(ValueError):
            yield base64.b64decode(credentials + b"==").partition(b":")[2]
