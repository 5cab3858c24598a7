"""The values: what a key can hold, as Python sees it.

    type      value                what Redis calls its encoding
    string    bytes, bytearray     int, embstr, raw
    list      List                 listpack, quicklist
    set       Set                  intset, listpack, hashtable
    hash      Hash                 listpack, listpackex, hashtable
    zset      SortedSet            listpack, skiplist
    stream    Stream               stream

The encodings are Redis's, not ours: a Python dict is a Python dict at any size.  But clients can ask for them (OBJECT
ENCODING), snapshots are written in them, and some replies come in the order they imply; so each collection carries the
name, and converts where Redis would.
"""

from typing import Any

from miniredis.values import strings
from miniredis.values.hashes import Hash
from miniredis.values.lists import List
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet
from miniredis.values.streams import Stream

TYPES = {
    bytes: "string",
    bytearray: "string",
    List: "list",
    Set: "set",
    Hash: "hash",
    SortedSet: "zset",
    Stream: "stream",
}
"""The names that TYPE returns."""


def encoding(value: Any) -> str:
    """Return the name of the value's encoding, for OBJECT ENCODING."""
    return strings.encoding(value) if isinstance(value, strings.STRING) else str(value.encoding)


def duplicate(value: Any) -> Any:
    """Return a copy that shares no mutable part with `value`."""
    if type(value) is bytes:
        return value
    if type(value) is bytearray:
        return bytearray(value)
    if type(value) is Stream or type(value) is Hash:
        return value.copy()

    collection_type = type(value)
    elements = value.scores.items() if collection_type is SortedSet else value
    copy = collection_type(elements)
    copy.encoding = value.encoding
    if type(value) is not List and value.index:
        copy.index = value.index.copy()
    return copy
