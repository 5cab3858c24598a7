"""The caller of a request: the text under which a rule counts it, such as `ip=203.0.113.9`.

If a request lacks the user or API key that a rule counts by, it is counted by its address (`absent = "ip"`).  Otherwise a
client could escape the limit by leaving out a header.  A check to the service may omit the address too.  The rule then
does not count the request, because such requests do not come from one caller.

Callers choose these texts and stores keep them.  So an API key is always hashed, and so is any other header field that
holds a credential, and a text longer than VALUE_MAX.

client_address.py finds the address.  Next: allow_list.py, rules.py.
"""

from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b
from typing import Literal, NamedTuple
from urllib.parse import unquote

from .client_address import Prefixes
from .credentials import is_credential
from .paths import loose_reading

VALUE_MAX = 80
"""The most characters of a caller's own text in a key.  A longer text is hashed."""

Absent = Literal["ip", "skip", "together"]

EVERYONE = "everyone"
"""The caller in a rule without `who`, which counts all requests together."""


class Request(NamedTuple):
    """What rules may look at.

    client     the client's address, behind any trusted proxies (`RuleSet.proxies`)
    headers    names in lower case; those in `RuleSet.reads` suffice
    user       the signed-in user, as the application names it
    root       the prefix below which the application is served, or ""
    target     the path as it was sent, if it has several readings (`paths.if_ambiguous`), or ""
    """

    method: str
    path: str
    client: str
    headers: Mapping[str, str] = {}
    user: str | None = None
    root: str = ""
    target: str = ""


def short(value: str) -> str:
    """Return a caller's text as part of a key.  Hash it if it is long or looks like a hash; else escape `&` and `%`."""
    if len(value) > VALUE_MAX or value.startswith("~"):
        return "~" + hashed(value)
    if "&" in value or "%" in value:
        return value.replace("%", "%25").replace("&", "%26")
    return value


def hashed(value: str) -> str:
    """Return a 128-bit hash that identifies a text without showing it."""
    return blake2b(value.encode("utf-8", "surrogateescape"), digest_size=16).hexdigest()


class WhoIsCounted:
    """Names the caller of a request: `ip=203.0.113.9`, `user=ann&path=/search`, `everyone`.

    names     the parts that together identify a caller, from `ip user api_key method path header:NAME`; none: everyone
    absent    what to do if a request lacks a part: count its address, skip the rule, or count all such requests together

    `address_header` is the field in which trusted proxies write the client's address.  A client can write there too, so a
    rule that counts by this field gets only the address that is believed.
    """

    def __init__(
        self,
        names: Sequence[str],
        prefixes: Prefixes,
        absent: Absent = "ip",
        *,
        user_header: str = "",
        api_key_header: str = "x-api-key",
        address_header: str,
    ) -> None:
        """Prepare a reader for each name.  Raises ValueError for an unknown name."""
        self.names = tuple(names)
        self.absent = absent
        self.prefixes = prefixes
        configured_headers = {"user": user_header, "api_key": api_key_header}
        headers = [configured_headers.get(name, header_of(name)) for name in names]
        self.reads = frozenset(header for header in headers if header)
        self._credentials = {name for name in names if _names_credential(name, api_key_header)}
        self._parts = [self._reader(name, user_header, api_key_header, address_header) for name in names]

    def _reader(
        self, name: str, user_header: str, api_key_header: str, address_header: str
    ) -> Callable[[Request], str]:
        """Return a function that reads the part `name` from a request, or gives "" if the request lacks it."""
        prefixes = self.prefixes

        def hashed_api_key(request: Request) -> str:
            key = request.headers.get(api_key_header, "")
            return hashed(key) if key else ""

        if name == "ip":
            return lambda request: prefixes.of(request.client)
        if name == "user":
            return lambda request: short(request.user or (user_header and request.headers.get(user_header, "")))
        if name == "api_key":
            return hashed_api_key
        if name == "method":
            return lambda request: short(request.method)
        if name == "path":
            return lambda request: short(loose_reading(request.path))  # or each spelling would have its own count
        if header := header_of(name):
            if header == address_header:
                return lambda request: request.headers.get(header, "") and prefixes.of(request.client)
            if name in self._credentials:
                return lambda request: _concealed(request.headers.get(header, ""))
            return lambda request: short(request.headers.get(header, ""))
        raise ValueError(f"unknown: {name!r}")

    def of(self, request: Request) -> str | None:
        """Return the caller of `request`, or None if the rule cannot count it."""
        if len(self._parts) == 1:
            value = self._parts[0](request)
            if value:
                return f"{self.names[0]}={value}"
        elif not self._parts:
            return EVERYONE
        else:
            values = [part(request) for part in self._parts]
            if all(values):
                return "&".join([f"{name}={value}" for name, value in zip(self.names, values, strict=True)])

        # The request lacks one of the parts.
        if self.absent == "together":
            return f"{self.names[0]}="
        if self.absent == "skip" or not request.client:
            return None  # requests without an address must not share one limit
        return f"ip={self.prefixes.of(request.client)}"

    def could_be(self, who: str) -> bool:
        """Return whether `who` is a text that `of` may return."""
        names = [part.partition("=")[0] for part in who.split("&")]
        if not self.names:
            return who == EVERYONE
        if self.absent == "ip" and names == ["ip"]:
            return True
        if self.absent == "together" and who == f"{self.names[0]}=":
            return True
        return names == list(self.names)

    def as_stored(self, who: str) -> str:
        """Return a caller that a person has written, such as `header:x-user=ann`, in the form that `of` gives it."""
        parts = []
        for part in who.split("&"):
            name, _, value = part.partition("=")
            is_plain = value and not value.startswith("~")
            if is_plain and name in self._credentials:
                parts.append(f"{name}={_concealed(unquote(value))}")
            elif is_plain and name == "path":
                parts.append(f"{name}={short(loose_reading(unquote(value)))}")
            else:
                parts.append(part)
        return "&".join(parts)


def _concealed(credential: str) -> str:
    """Return a credential as part of a key: hashed, and marked as `short` marks a hash.  An empty one stays empty."""
    return "~" + hashed(credential) if credential else ""


def _names_credential(name: str, api_key_header: str) -> bool:
    """Return whether a part of `who`, such as `header:Authorization`, is a header field that holds a credential."""
    header = header_of(name)
    return header != "" and (header == api_key_header or is_credential(header.encode()))


def header_of(name: str) -> str:
    """Return "x-tenant" for `header:X-Tenant`, or "" if `name` does not name a header."""
    return name.removeprefix("header:").lower() if name.startswith("header:") else ""
