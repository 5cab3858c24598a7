"""Changes to the header fields of a message.  Each function returns new fields."""

from collections.abc import Callable, Iterable, Mapping

from ..config.listeners import Edits
from ..config.values import VARIABLE
from ..wire.heads import Fields, without


def edited(
    fields: Fields,
    of_listener: Edits | None,
    of_route: Edits | None,
    variables: Callable[[], Mapping[bytes, bytes]] = dict,
) -> Fields:
    """Apply the edits of a listener, and then those of a route, unless they are the same object.

    `variables` returns the values for `fill`.  They are put in once, so a client's text is never read as a variable.
    """
    for edits in of_listener, None if of_route is of_listener else of_route:
        if edits is not None:
            fields = without_names(fields, edits.replaced) + edits.set + edits.add
            if edits.fill:
                fields += _filled(edits.fill, variables())
    return fields


def _filled(fields: Fields, values: Mapping[bytes, bytes]) -> Fields:
    return tuple((name, VARIABLE.sub(lambda found: values[found[1]], value)) for name, value in fields)


def without_edited(fields: Fields, *all_edits: Edits | None) -> Fields:
    """Drop the fields that the edits remove or replace.  Trailers and interim responses get no new fields."""
    return without_names(fields, [name for edits in all_edits if edits for name in edits.replaced])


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
