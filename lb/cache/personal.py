"""Which requests are *personal*: they tell the backend who asks, so the response may be that user's own.

A backend that writes `max-age=60` often thinks only of the user's browser, and forgets `private`.  RFC 9111 lets a shared
cache give such a response to everybody, unless the request had Authorization.  This cache is stricter: the response to a
personal request is stored only if it addresses shared caches, or if Vary makes each credential a part of the cache key.

ratelimit/matching/credentials.py says which fields are credentials.  The balancer knows more about its own fields:

    an edit with {client}     a credential, whatever its name
    an edit with a constant   none, since all users have the same value
    the sticky cookie         none, since it only names a backend
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ratelimit.matching.credentials import is_credential

from ..config.listeners import Edits
from ..config.pools import PoolSettings
from ..wire.heads import Field
from .variants import named

ANY_FIELD = named(rb"[^:]+")


@dataclass(frozen=True, slots=True)
class EditedFields:
    """The fields that the edits of one route give to each request.  Their names are in lower case."""

    naming_client: frozenset[bytes]
    constants: frozenset[Field]


def edited_fields(all_edits: Iterable[Edits]) -> EditedFields:
    naming_client: set[bytes] = set()
    constants: set[Field] = set()
    for edits in all_edits:
        naming_client.update(name.lower() for name, template in edits.fill if b"{client}" in template)
        constants.update((name.lower(), value) for name, value in edits.set + edits.add)
    return EditedFields(frozenset(naming_client), frozenset(constants))


def sticky_cookies(pools: Mapping[str, PoolSettings]) -> frozenset[bytes]:
    """Return the names of the sticky cookies of all pools.  A browser sends each of them to every route of a host."""
    names = set()
    for name, pool in pools.items():
        if pool.sticky is not None and pool.sticky.by.kind == "cookie":
            names.add(pool.sticky.cookie_name(name))
    return frozenset(names)


def credentials_in(lines: bytes, edited: EditedFields, sticky: frozenset[bytes]) -> set[bytes]:
    """Return the names of the credentials among the field `lines` of a request.  `sticky` names the sticky cookies."""
    found = set(edited.naming_client)
    for written_name, value in ANY_FIELD.findall(lines):
        name = written_name.lower()
        if not is_credential(name) or (name, value) in edited.constants:
            continue
        if name == b"cookie" and _cookie_names(value) <= sticky:
            continue
        found.add(name)
    return found


def _cookie_names(field: bytes) -> set[bytes]:
    pairs = field.replace(b",", b";").split(b";")  # some backends end a cookie at a comma too
    return {pair.partition(b"=")[0].strip() for pair in pairs if pair.strip()}
