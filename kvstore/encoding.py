"""A copy of a key (versions.py) as the bytes that are stored and sent, and the operations that work on those bytes.

    | LIVE or DELETED, one byte | msgpack of [vector, siblings] |

`overwrite` is the fast path of a SET.
"""

from functools import partial

import msgpack

from .pruning import ACTORS_MAX, highest_counter, mark_as_used
from .versions import NOTHING, Headers, Sibling, Vector, Versions, as_versions, join, merge, normalised

LIVE = b"v"
DELETED = b"t"
"""An encoded copy begins with LIVE or DELETED, so a deleted key is recognised without decoding."""
NIL = b"\xc0"
"""How msgpack encodes None.  replica.py looks for it, since an encoded copy without this byte has no tombstone."""

_as_sibling = partial(tuple.__new__, Sibling)
"""A faster `Sibling(*fields)`."""
_pack = msgpack.Packer().pack


def encode(versions: Versions) -> bytes:
    """Return a copy as it is stored and sent.  NOTHING is no bytes."""
    if not versions.siblings:
        return b""
    packed: bytes = _pack(versions)
    kind = LIVE if versions.exists else DELETED
    return kind + packed


def decode(copy: bytes) -> Versions:
    """Return the versions in the bytes that `encode` has made."""
    if not copy:
        return NOTHING
    vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    return as_versions((vector, tuple(map(_as_sibling, siblings))))


def merge_encoded(one: bytes, other: bytes) -> bytes:
    """Return the merge of two encoded copies.  They are decoded only if they differ."""
    if one == other or not other:
        return one
    if not one:
        return other
    return encode(merge(decode(one), decode(other)))


def may_have_siblings(start: bytes) -> bool:
    """Return False if the first bytes of an encoded copy show that it has only one sibling."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(start) + 1)  # never 0, which would mean no limit
    unpacker.feed(start[1:])
    try:
        unpacker.read_array_header()  # of [vector, siblings]
        unpacker.skip()  # the vector
        sibling_count: int = unpacker.read_array_header()
    except msgpack.OutOfData, ValueError:
        return True
    return sibling_count != 1


def without_deleted_values(copy: bytes) -> bytes:
    """Return an encoded copy without its values if its last write is a delete, and otherwise unchanged.

    The vector still covers those values, so every node that merges the result drops them too.
    """
    held = decode(copy)
    if not held.exists or held.last_write().exists:
        return copy
    tombstones = tuple(sibling for sibling in held.siblings if sibling.value is None)
    return encode(Versions(held.vector, tombstones))


# The fast path for a write that keeps no siblings


def overwrite(copy: bytes, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None) -> bytes:
    """Return an encoded copy whose only sibling is new.  It replaces all of `copy`, and all that `context` covers.

    Every SET comes here, so no Versions are built.  The result is the same as that of:

        held = decode(copy)
        encode(write(held, join(held.context(), context), actor, stamp_us, headers, value))
    """
    vector: Vector
    if copy:
        vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    else:
        vector = {}
        siblings = ()

    # The new vector covers the old siblings, the client's context, and the new dot.
    highest = mark_as_used(vector, siblings)
    if context:
        vector = join(vector, context)
        highest = max(highest, highest_counter(context))
    has_same_actors = not context and actor in vector
    counter = highest + 1
    vector[actor] = (counter, counter)
    sibling = (actor, counter, stamp_us, headers, value)

    # The stored vector was sorted.  With the same actors it still is, and a short one needs no pruning.
    if has_same_actors and len(vector) <= ACTORS_MAX:
        packed: bytes = _pack((vector, (sibling,)))
    else:
        packed = _pack(normalised(vector, [_as_sibling(sibling)]))
    kind = DELETED if value is None else LIVE
    return kind + packed
