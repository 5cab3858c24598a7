"""The conditional headers of a request, in a form that can travel to the node that checks them.

Source: RFC 9110 §13, and Riak's own header X-Riak-If-Not-Modified.
"""

from typing import NamedTuple

from ..errors import Conflict, PreconditionFailed
from ..versions import Vector, Versions, covers
from .riak_http import matches, modified_s


class Condition(NamedTuple):
    """What a client expects of a key.  A field is None if the request lacks its header.

    match                 If-Match
    none_match            If-None-Match
    unmodified_since_s    If-Unmodified-Since
    seen                  the vector clock in X-Riak-If-Not-Modified
    """

    match: str | None = None
    none_match: str | None = None
    unmodified_since_s: float | None = None
    seen: Vector | None = None

    def check(self, found: Versions, keeps_siblings: bool) -> None:
        """Raise PreconditionFailed unless a key that has `found` may be written, or Conflict for Riak's own header."""
        visible = found if keeps_siblings else found.last_write()
        if self.seen is not None:
            has_seen_all = all(covers(self.seen, sibling) for sibling in found.siblings)
            if not visible.exists or not has_seen_all:
                raise Conflict("the key was modified")
        self.check_unchanged(visible)
        if self.none_match is not None and matches(self.none_match, visible):
            raise PreconditionFailed("the key exists")

    def check_unchanged(self, visible: Versions) -> None:
        """Raise PreconditionFailed if If-Match does not hold, or in its absence If-Unmodified-Since."""
        if self.match is not None:
            if not matches(self.match, visible):
                raise PreconditionFailed("the key does not have that ETag")
        elif self.unmodified_since_s is not None and modified_s(visible.siblings) > self.unmodified_since_s:
            raise PreconditionFailed("the key was modified")


UNCONDITIONAL = Condition()
