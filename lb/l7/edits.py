"""Changes to the header fields of a message.  Each function returns new fields."""

from collections.abc import Iterable

from ..config.listeners import Edits
from ..wire.heads import Fields, without


def edited(fields: Fields, of_listener: Edits | None, of_route: Edits | None) -> Fields:
    """Apply the edits of a listener, and then those of a route, unless they are the same object."""
    for edits in of_listener, None if of_route is of_listener else of_route:
        if edits is not None:
            fields = without_names(fields, (*edits.remove, *dict(edits.set))) + edits.set + edits.add
    return fields


def without_edited(fields: Fields, *all_edits: Edits | None) -> Fields:
    """Drop the fields that the edits remove or set.  This is for trailers and interim responses, which get no new fields."""
    return without_names(fields, [name for edits in all_edits if edits for name in (*edits.remove, *dict(edits.set))])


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
        elif others := [pair for pair in value.split(b";") if pair.partition(b"=")[0].strip() != cookie]:
            kept.append((name, b";".join(others).strip()))
    return tuple(kept)
