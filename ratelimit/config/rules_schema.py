"""What a rules file may contain: a table of keys for each section, and a reader for each kind of value.

    [client]
    trusted_proxies = ["10.0.0.0/8"]        # whose X-Forwarded-For is believed

    [allow]
    ip = ["127.0.0.1"]
    path = ["/health"]

    [[rules]]
    name = "per-address"
    who = "ip"                              # ip user api_key method path header:NAME, or a list of them
    limit = ["10/s", "1000 per hour"]       # the strictest decides

      [[rules.routes]]                      # a different limit or cost for some paths
      path = "/search/**"
      limit = "1/s burst 3"

    [[rules]]
    name = "sign-in"
    who = "ip"
    path = "/login"
    method = "POST"
    limit = "5 per 15 minutes"
    algorithm = "sliding_window_log"
    shadow = true                           # count and report, deny nobody

A reader raises ValueError with the reason.  Next: rules_file.py reads a file against these tables.
"""

import re
from collections.abc import Iterable
from typing import Any, get_args
from unicodedata import normalize

from ..limit import VARIANTS
from ..matching.callers import Absent, header_of
from ..matching.client_address import ForwardedBy, Network
from ..matching.paths import Where
from ..responses.headers import Draft, Legacy, When
from ..stores.failing import OnFailure
from .toml_reading import Reader, anything, choice, meant, number, one_or_more, text, truth

COST_MAX = 1_000_000
NAME = re.compile(r"[A-Za-z0-9_.*-]{1,64}")
HEADER = re.compile(r"header:(?!NAME$)[A-Za-z0-9!#$%&'*+.^_`|~-]+")
WHO = ("ip", "user", "api_key", "method", "path", "header:NAME")


# How values are read


def who(value: Any) -> str:
    if text(value) not in WHO[:-1] and not HEADER.fullmatch(value):
        raise ValueError(f"expected {', '.join(WHO[:-1])} or {WHO[-1]}, not {value!r}{meant(value, WHO)}")
    return f"header:{header_of(value)}" if header_of(value) else str(value)


def forwarded(value: Any) -> str:
    """Read the field in which proxies give the client's address: X-Forwarded-For, Forwarded, or a single-address header."""
    if HEADER.fullmatch(text(value)):
        return str(value)
    if value == "header:NAME":
        raise ValueError("expected the name of a header, as in header:CF-Connecting-IP")
    return str(choice(*get_args(ForwardedBy), "header:NAME")(value))


def name(value: Any) -> str:
    if not NAME.fullmatch(text(value)):
        raise ValueError(f"expected 1 to 64 letters, digits and any of _.*-, not {value!r}")
    return str(value)


def method(value: Any) -> str:
    if not re.fullmatch(r"[A-Za-z-]+", text(value)):
        raise ValueError(f"expected a method like GET, not {value!r}")
    return str(value).upper()


def path(value: Any) -> str:
    Where([text(value)])
    return str(value)


def header(value: Any) -> str:
    return text(value).lower()


def network(value: Any) -> Network:
    return Network(text(value))


def as_received(texts: Iterable[str]) -> frozenset[str]:
    """Return every form in which `texts` may arrive.

    An accented letter may be one character or two.  In a header field, UTF-8 is read as Latin-1.
    """
    forms = {normalize(form, text) for text in texts for form in ("NFC", "NFD")}
    return frozenset(forms | {form.encode().decode("latin-1") for form in forms})


# What may be written: for each section the keys, and how each is read

HOW_MUCH: dict[str, Reader] = {
    "burst": number(1, 2**53),
    "algorithm": choice(*VARIANTS),
    "aligned": truth,
    "log_denied": truth,
    "rounding": choice("ceil", "floor"),
    "queue": truth,
    "start_full": truth,
}
LIMIT: dict[str, Reader] = {"limit": text, "name": name, **HOW_MUCH}
ALLOW: dict[str, Reader] = {
    "ip": one_or_more(network),
    "user": one_or_more(text),
    "api_key": one_or_more(text),
    "path": one_or_more(path),
    "method": one_or_more(method),
}
ROUTE: dict[str, Reader] = {
    "name": name,
    "path": one_or_more(path),
    "method": one_or_more(method),
    "limit": anything,
    "cost": number(1, COST_MAX),
    "exempt": truth,
    **HOW_MUCH,
}
DEFAULTS: dict[str, Reader] = {
    "algorithm": choice(*VARIANTS),
    "on_failure": choice(*get_args(OnFailure)),
    "absent": choice(*get_args(Absent)),
    "ipv4_prefix": number(0, 32),
    "ipv6_prefix": number(0, 128),
}
RULE: dict[str, Reader] = {
    **ROUTE,
    **DEFAULTS,
    "who": one_or_more(who),
    "shadow": truth,
    "allow": anything,
    "routes": anything,
}
del RULE["exempt"]
CLIENT: dict[str, Reader] = {
    "trusted_proxies": one_or_more(network),
    "forwarded": forwarded,
    "user_header": header,
    "api_key_header": header,
}
HEADERS: dict[str, Reader] = {
    "send": choice(*get_args(When)),
    "legacy": choice(*get_args(Legacy)),
    "draft": number(min(get_args(Draft)), max(get_args(Draft))),
}
FILE: dict[str, Reader] = {
    "client": anything, "defaults": anything, "headers": anything, "allow": anything, "rules": anything,
    "server": anything,  # service/options.py reads it
}  # fmt: skip
HOMES = {"[client]": CLIENT, "[headers]": HEADERS, "[[rules]]": RULE, "[defaults]": DEFAULTS}
