"""The properties of buckets and bucket types, and the quorum that they give to a request.

    the node's options  <  the bucket type  <  the bucket  <  the request        the later one wins

The catalog of properties spreads by gossip.  Each property has a logical clock of its own, so two nodes that change
different properties of one bucket do not overwrite each other.  Source: Riak KV 2.2, "Replication Properties".
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from ..errors import BadRequest, NotFound, TooLarge
from ..keys import DEFAULT_TYPE, bucket_prefix_of, prefix_of, type_prefix_of

UNTYPED = prefix_of(DEFAULT_TYPE)
N_MAX = 64
CATALOG_BYTES_MAX = 1024 * 1024
"""The catalog is sent and saved whole.  Many buckets with the same properties belong in one bucket type."""

COUNTS = {"r": 1, "w": 1, "rw": 1, "dw": 0, "pr": 0, "pw": 0, "node_confirms": 0}
"""The properties that count replicas, and the least value of each."""
SWITCHES = {
    "allow_mult": False,
    "last_write_wins": False,
    "notfound_ok": True,
    "basic_quorum": False,
    "sloppy_quorum": True,
}
"""The properties that are true or false, and their defaults."""
LACKING = ("precommit", "postcommit", "consistent", "datatype", "write_once", "search", "search_index")
"""Riak's properties that promise something which this store does not do.  They are refused, not ignored."""
KNOWN = frozenset({"n_val", "active", *COUNTS, *SWITCHES, *LACKING})
"""Any other property is kept and shown, and the log says that it has no effect."""

Row = tuple[bytes, str, int, str]
"""The prefix of a bucket or type, the name of a property, its logical clock, and its value as JSON (null if reset)."""


def member_prefix(name: str) -> bytes:
    """Return the prefix of the rows in which a member describes itself.  No bucket type begins with a zero byte."""
    return b"\0" + name.encode()


class Quorum(NamedTuple):
    """How many replicas one request asks, and how many it waits for.  `pr` and `pw` count owners only."""

    n: int
    r: int
    w: int
    pr: int = 0
    pw: int = 0
    sloppy: bool = True
    notfound_ok: bool = True
    basic_quorum: bool = False


def count_of(name: str, value: object, n: int) -> int:
    """Return the number of replicas that `value` means for the property `name`.  Raises BadRequest."""
    text = str(value)
    least = COUNTS.get(name, 1)
    named = {"one": 1, "quorum": n // 2 + 1, "all": n}.get(text)
    if named and name in COUNTS:
        return named
    if not (text.isascii() and text.isdigit() and len(text) < 10 and least <= int(text) <= n):
        words = ', "one", "quorum" or "all"' if name in COUNTS else ""
        raise BadRequest(f"{name} must be an integer from {least} to {n}{words}")
    return int(text)


def switch_of(name: str, value: object) -> bool:
    """Return the truth value of a property or a parameter.  Raises BadRequest."""
    if str(value).lower() not in ("true", "false"):
        raise BadRequest(f"{name} must be true or false")
    return str(value).lower() == "true"


def quorum_of(properties: Mapping[str, Any], parameters: Mapping[str, str]) -> Quorum:
    """Return the quorum of a request with `parameters` in a bucket with `properties`.  Raises BadRequest."""
    asked = {name: value for name, value in parameters.items() if value != "default"}
    n = count_of("n_val", asked.get("n_val", properties["n_val"]), properties["n_val"])

    def count(name: str) -> int:
        """Return a number of replicas from the request, or else from the bucket."""
        inherited = properties.get(name, 0)
        if isinstance(inherited, int):
            inherited = min(inherited, n)
        return count_of(name, asked.get(name, inherited), n)

    def switch(name: str) -> bool:
        """Return a truth value from the request, or else from the bucket."""
        return switch_of(name, asked.get(name, properties[name]))

    # A replica answers after it has written, and no two replicas share a node.  So these three count the same thing.
    w = max(count("w"), count("dw"), count("node_confirms"))
    switches = switch("sloppy_quorum"), switch("notfound_ok"), switch("basic_quorum")
    return Quorum(n, count("r"), w, count("pr"), count("pw"), *switches)


def keeps_siblings(properties: Mapping[str, Any]) -> bool:
    """Return whether a bucket shows concurrent writes to its clients.  If not, the last write wins."""
    return bool(properties["allow_mult"] and not properties["last_write_wins"])


class Catalog:
    """The properties that clients have set, and what each member says about itself."""

    def __init__(self) -> None:
        self._set: dict[bytes, dict[str, tuple[int, str]]] = {}

    def rows(self) -> tuple[Row, ...]:
        """Return the whole catalog, in the same order on every node."""
        return tuple(sorted((prefix, name, *held) for prefix, each in self._set.items() for name, held in each.items()))

    def merge(self, rows: Iterable[Row]) -> bool:
        """Take the rows that are newer than ours, and return whether there were any."""
        changed = False
        for prefix, name, clock, text in rows:
            if (clock, text) > self._set.setdefault(prefix, {}).get(name, (0, "")):
                self._set[prefix][name] = (clock, text)
                changed = True
        return changed

    def own(self, prefix: bytes) -> dict[str, Any]:
        """Return the properties that were set on a bucket or type itself."""
        return {name: json.loads(text) for name, (_, text) in self._set.get(prefix, {}).items() if text != "null"}

    def properties(self, prefix: bytes, defaults: Mapping[str, Any]) -> dict[str, Any]:
        """Return all properties of a bucket or type.  Raises NotFound if the type does not exist."""
        bucket_type = type_prefix_of(prefix)
        if bucket_type == UNTYPED:
            return {**SWITCHES, **defaults, **self.own(prefix)}
        if bucket_type not in self._set:
            raise NotFound(f"Unknown bucket type: {bucket_type[:-1].decode(errors='replace')}")
        return {**SWITCHES, **defaults, "allow_mult": True, **self.own(bucket_type), **self.own(prefix)}

    def rows_for(self, prefix: bytes, changes: Mapping[str, Any], n: int) -> list[Row]:
        """Return the rows that make `changes` in a bucket or type whose N is `n`.  The value None resets a property.

        Raises BadRequest or TooLarge.
        """
        if changes.get("n_val") is not None:
            n = count_of("n_val", changes["n_val"], N_MAX)
        held = self.rows()
        clock = 1 + max((row[2] for row in held), default=0)
        rows = [(prefix, name, clock, json.dumps(_checked(name, value, n))) for name, value in changes.items()]
        sizes = {row[:2]: len(row[0]) + len(row[1]) + len(row[3]) for row in (*held, *rows)}
        if sum(sizes.values()) > CATALOG_BYTES_MAX:
            raise TooLarge(f"the properties of all buckets may have {CATALOG_BYTES_MAX} bytes: use a bucket type")
        return rows

    def n_values(self, default: int) -> dict[bytes, int]:
        """Return the N of each bucket and type that has its own, and `default` for the empty prefix."""
        texts = {prefix: each["n_val"][1] for prefix, each in self._set.items() if "n_val" in each}
        return {b"": default} | {prefix: int(text) for prefix, text in texts.items() if text != "null"}


def n_finder(n_values: Mapping[bytes, int]) -> Callable[[bytes], int]:
    """Return a function that gives the N of a key, for the result of `Catalog.n_values`."""
    default = n_values[b""]
    if len(n_values) == 1:
        return lambda key: default
    return lambda key: n_values.get(bucket_prefix_of(key)) or n_values.get(type_prefix_of(key), default)


def _checked(name: str, value: Any, n: int) -> Any:
    """Return the value of a property as it is kept.  Unknown properties are the user's own, as in Riak."""
    if not name.isprintable():
        raise BadRequest("the name of a property must be printable")
    if value is None:
        return None
    if name in LACKING and value:
        raise BadRequest(f"{name} is not supported")
    if name in SWITCHES:
        return switch_of(name, value)
    if name in COUNTS or name == "n_val":
        number = count_of(name, value, n)
        return number if str(value).isdigit() else value
    return value
