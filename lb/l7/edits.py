"""Changes to the header fields of a message.  Each function returns new fields."""

import re
from collections.abc import Callable, Iterable, Mapping

from ..config.listeners import Edits
from ..config.values import VARIABLE
from ..wire.heads import Fields, without


def edited(
    fields: Fields,
    of_listener: Edits | None,
    of_route: Edits | None,
    variables: Callable[[], Mapping[bytes, bytes]],
) -> Fields:
    """Apply the edits of a listener, and then those of a route, unless they are the same object.

    `variables` returns the values for `fill`.  They are put in once, so a client's text is never read as a variable.
    """
    if of_route is of_listener:
        of_route = None
    for edits in of_listener, of_route:
        if edits is not None:
            fields = without_names(fields, edits.replaced) + edits.set + edits.add
            if edits.fill:
                fields += _filled(edits.fill, variables())
    return fields


def _filled(fields: Fields, values: Mapping[bytes, bytes]) -> Fields:
    """Return `fields` with each variable, such as {client}, replaced by its value."""

    def value_of(variable: re.Match[bytes]) -> bytes:
        return values[variable["name"]]

    return tuple((name, VARIABLE.sub(value_of, template)) for name, template in fields)


def without_edited(fields: Fields, *all_edits: Edits | None) -> Fields:
    """Drop the fields that the edits remove or replace.  Trailers and interim responses get no new fields."""
    names: list[bytes] = []
    for edits in all_edits:
        if edits:
            names += edits.replaced
    return without_names(fields, names)


def without_names(fields: Fields, names: Iterable[bytes]) -> Fields:
    """Drop the fields with these names, also with underscores for dashes.  WSGI and CGI take both spellings for one name."""
    lowered = {name.lower() for name in names}
    return without(fields, lowered | {name.replace(b"-", b"_") for name in lowered})


def without_cookie(fields: Fields, cookie: bytes) -> Fields:
    """Take the cookie of that name out of the Cookie fields."""
    kept = []
    for name, value in fields:
        if name.lower() != b"cookie":
            kept.append((name, value))
            continue
        others = []
        for pair in value.split(b";"):
            cookie_name, _, _ = pair.partition(b"=")
            if cookie_name.strip() != cookie:
                others.append(pair)
        if others:
            kept.append((name, b";".join(others).strip()))
    return tuple(kept)
