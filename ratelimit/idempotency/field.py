"""The Idempotency-Key field: from a request's header lines to the name under which the store knows it.

    Idempotency-Key: "8e03978e-40d5-43e8-bc93-6894a57f9324"        a Structured Field String, as the draft has it
    Idempotency-Key: 8e03978e-40d5-43e8-bc93-6894a57f9324          as Stripe's and many other clients send it

Both name the same key.  A key is unique only for its user, so the name is built from user and key.  Two users with one
key neither see nor block each other.  The name is a digest, because credentials must not appear in a store's keys.

The *fingerprint* is a digest of the request.  The same key with another fingerprint is a client's mistake.  The
boundary of a multipart upload does not count, as clients choose a new one for each try.  An application can ignore
more, such as spaces or a timestamp, with `Policy.fingerprint`.

One application may serve several tenants, each under its own host name.  So the same key for another *host* is a mistake
too.  The host is not a part of the name, since a retry through another name of the same site would then run twice.

Unlike the draft's parser, this one skips the item's parameters, since none is defined.

Source: draft-ietf-httpapi-idempotency-key-header-07 §2.1, §5; RFC 9651 §3.3.3 (String), §4.2.5 (parsing it).
"""

import re
from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256
from typing import NamedTuple

from ..callbacks import MaybeAwaitable

FIELD = b"idempotency-key"
KEY_BYTES_MAX = 255

# A String is printable ASCII between quotes, \ only before " and \; parameters may follow, but no second item.
STRING = re.compile(rb'"((?:[ !#-\[\]-~]|\\["\\])*)"(?: *;[ -+\--~]*)?')
BARE = re.compile(rb"[!#-+\--:<-\[\]-~]+")  # visible ASCII but " , ; \
ESCAPED = re.compile(rb"\\(.)")
HOST_SEPARATOR = re.compile(rb"[,\n]")
PORT = re.compile(rb":\d*$")
BOUNDARY = re.compile(rb';\s*boundary\s*=\s*(?:"([^"]+)"|([^\s;"]+))', re.IGNORECASE)


class Request(NamedTuple):
    """What an idempotency handler has to know of a request.

    target   path and query as they were in the request line
    headers  names in lower case
    user     the authenticated user, or ""
    root     the prefix below which the application is served, or ""
    """

    method: str
    target: bytes
    headers: Sequence[tuple[bytes, bytes]]
    body: bytes = b""
    user: str = ""
    root: str = ""


Who = Callable[[Request], MaybeAwaitable[bytes]]
"""Returns the owner of a request's key: any bytes that differ between users and stay the same in a retry.

Empty bytes mean that the request has no owner, and the handler refuses it.
"""


class KeyMissing(Exception):
    """There is no Idempotency-Key."""


class KeyMalformed(Exception):
    """The Idempotency-Key cannot be read.  The text says why."""


def has_key(headers: Iterable[tuple[bytes, bytes]]) -> bool:
    """Return whether a request has the field, even if it is malformed."""
    return FIELD in [name for name, _ in headers]


def key_of(headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the key of a request.  Raises KeyMissing and KeyMalformed."""
    lines = [value for name, value in headers if name == FIELD]
    if not lines:
        raise KeyMissing
    if len(lines) > 1:
        raise KeyMalformed("the field is given more than once")
    value = lines[0].strip(b" \t")
    if string := STRING.fullmatch(value):
        key = string[1] if b"\\" not in value else ESCAPED.sub(rb"\1", string[1])
    elif BARE.fullmatch(value):
        key = value
    else:
        raise KeyMalformed('the value is neither a quoted string of printable ASCII, as in "8e03978e", nor a bare word')
    if not key:
        raise KeyMalformed("the key is empty")
    if len(key) > KEY_BYTES_MAX:
        raise KeyMalformed(f"the key has {len(key)} bytes, but the maximum is {KEY_BYTES_MAX}")
    return key


def name_of(who: bytes, key: bytes) -> str:
    """Return the name under which the store knows `key` of `who`: 64 hexadecimal digits."""
    return sha256(b"%d:%b%b" % (len(who), who, key)).hexdigest()  # the length keeps "ab" + "c" apart from "a" + "bc"


Content = Callable[[Request], MaybeAwaitable[bytes]]
"""Returns the part of a request's body that must be the same in a retry."""


def content_of(request: Request) -> bytes:
    """Return the body, without the boundary if it is multipart.  Source: RFC 2046 §5.1.1."""
    content_type = next((value for name, value in request.headers if name == b"content-type"), b"")
    if not content_type.lower().startswith(b"multipart/"):
        return request.body
    boundary = BOUNDARY.search(content_type)
    if boundary is None:
        return request.body

    quoted, bare = boundary.groups()
    delimiter = b"--" + (quoted or bare)
    start = request.body.removeprefix(delimiter)
    return start.replace(b"\r\n" + delimiter, b"\r\n--")


def fingerprint_of(request: Request, content: bytes) -> bytes:
    """Return a 16-byte digest of the request's method and target, and of its `content`."""
    digest = sha256(b"%b %d:%b" % (request.method.encode(), len(request.target), request.target))
    digest.update(content)
    return digest.digest()[:16]


def host_digest_of(request: Request) -> bytes:
    """Return a digest of the host that the client asked for: 16 hexadecimal digits.

    The port does not count, since the workers of one application often differ in it.
    """
    # A proxy may write each worker's own address into Host.  It then passes the client's on in X-Forwarded-Host.
    hosts = header("x-forwarded-host")(request) or header("host")(request)
    first = HOST_SEPARATOR.split(hosts)[0].strip()  # further proxies append theirs
    name = PORT.sub(b"", first).removesuffix(b".").lower()
    return sha256(name).hexdigest()[:16].encode()


def header(name: str) -> Callable[[Request], bytes]:
    """Identify users by the header `name`."""
    encoded_name = name.lower().encode()
    return lambda request: b"\n".join(value for field, value in request.headers if field == encoded_name and value)


def cookie(name: str) -> Callable[[Request], bytes]:
    """Identify users by the cookie `name`.  If it comes twice, both count, as frameworks disagree which one they take."""
    encoded_name = name.encode()

    def who(request: Request) -> bytes:
        values = []
        for field, line in request.headers:
            if field != b"cookie":
                continue
            for pair in line.split(b";"):
                cookie_name, _, value = pair.strip().partition(b"=")
                if cookie_name == encoded_name and value:
                    values.append(value)
        return b";".join(values)

    return who


def user(request: Request) -> bytes:
    """Return the user whom an outer layer has authenticated."""
    return request.user.encode()


def anyone(_: Request) -> bytes:
    """Treat all requests as one user's, so whoever knows a key gets its response, with the cookies that it sets.

    That is right with only one client, or if keys are secret and responses are not.
    """
    return b""
