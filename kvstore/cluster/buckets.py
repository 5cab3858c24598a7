"""The properties of buckets and bucket types, and the quorum that they give to a request.

    the node's options  <  the bucket type  <  the bucket  <  the request        the later one wins

A bucket is a named group of keys, and a bucket type is a group of buckets.  Both are known by the prefix of their keys.

The catalog of properties spreads by gossip.  Each property has a logical clock of its own, so two nodes that change
different properties of one bucket do not overwrite each other.  Source: Riak KV 2.2, "Replication Properties".
"""

import json
from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from ..errors import BadRequest, NotFound, TooLarge
from ..keys import DEFAULT_TYPE, bucket_prefix_of, prefix_of, type_prefix_of

UNTYPED = prefix_of(DEFAULT_TYPE)
"""The prefix of the buckets that have no type of their own."""
N_MAX = 64
DIGITS_MAX = 9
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
"""The prefix of a bucket or type, the name of a property, its logical clock, and its value as JSON."""
RESET = "null"
"""The value of a property that was reset.  Its row stays, so that it wins over the older value in gossip."""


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
    sloppy: bool = True  # whether fallbacks stand in for owners that fail (a sloppy quorum)
    notfound_ok: bool = True  # whether an owner's "not found" counts for R at once
    basic_quorum: bool = False  # if not, whether it counts as soon as most owners say so


def count_of(name: str, value: object, n: int) -> int:
    """Return the number of replicas that `value` means for the property `name`.  Raises BadRequest."""
    text = str(value)
    least = COUNTS.get(name, 1)
    named = {"one": 1, "quorum": n // 2 + 1, "all": n}.get(text)
    if named and name in COUNTS:
        return named

    is_number = text.isascii() and text.isdigit() and len(text) <= DIGITS_MAX
    if not is_number or not least <= int(text) <= n:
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
    requested = {name: value for name, value in parameters.items() if value != "default"}
    bucket_n = properties["n_val"]
    n = count_of("n_val", requested.get("n_val", bucket_n), bucket_n)  # a request may lower N, but not raise it

    def count(name: str) -> int:
        """Return a number of replicas from the request, or else from the bucket."""
        inherited = properties.get(name, 0)
        if isinstance(inherited, int):
            inherited = min(inherited, n)
        return count_of(name, requested.get(name, inherited), n)

    def switch(name: str) -> bool:
        """Return a truth value from the request, or else from the bucket."""
        return switch_of(name, requested.get(name, properties[name]))

    # A replica answers after it has written, and no two replicas share a node.  So these three count the same thing.
    w = max(count("w"), count("dw"), count("node_confirms"))
    sloppy = switch("sloppy_quorum")
    notfound_ok = switch("notfound_ok")
    basic_quorum = switch("basic_quorum")
    return Quorum(n, count("r"), w, count("pr"), count("pw"), sloppy, notfound_ok, basic_quorum)


def keeps_siblings(properties: Mapping[str, Any]) -> bool:
    """Return whether a bucket shows concurrent writes to its clients.  If not, the last write wins."""
    return bool(properties["allow_mult"] and not properties["last_write_wins"])


class Register(NamedTuple):
    """One property, as a last-write-wins register.  The greater tuple wins, so the text decides between equal clocks."""

    clock: int
    text: str


NEVER_SET = Register(0, "")


class Catalog:
    """The properties that clients have set, and what each member says about itself."""

    def __init__(self) -> None:
        self._registers: dict[bytes, dict[str, Register]] = {}  # by prefix, and then by the property's name

        # These follow from the registers.  They are kept up to date, so that one change does not go through all rows.
        self._sorted_rows: list[Row] = []
        self._latest_clock = 0
        self._bytes = 0

    def rows(self) -> tuple[Row, ...]:
        """Return the whole catalog, in the same order on every node."""
        return tuple(self._sorted_rows)

    def merge(self, rows: Iterable[Row]) -> bool:
        """Take the rows that are newer than ours, and return whether there were any."""
        changed = False
        for prefix, name, clock, text in rows:
            registers = self._registers.setdefault(prefix, {})
            received = Register(clock, text)
            if received > registers.get(name, NEVER_SET):
                self._bytes += self._growth(prefix, name, text)
                self._latest_clock = max(self._latest_clock, clock)
                if name in registers:
                    del self._sorted_rows[bisect_left(self._sorted_rows, (prefix, name))]
                insort(self._sorted_rows, (prefix, name, clock, text))
                registers[name] = received
                changed = True
        return changed

    def _growth(self, prefix: bytes, name: str, text: str) -> int:
        """Return by how many bytes the catalog grows if a property gets the value `text`."""
        old = self._registers.get(prefix, {}).get(name)
        if old is None:
            return len(prefix) + len(name) + len(text)
        return len(text) - len(old.text)

    def own(self, prefix: bytes) -> dict[str, Any]:
        """Return the properties that were set on a bucket or type itself."""
        registers = self._registers.get(prefix, {})
        return {name: json.loads(register.text) for name, register in registers.items() if register.text != RESET}

    def properties(self, prefix: bytes, defaults: Mapping[str, Any]) -> dict[str, Any]:
        """Return all properties of a bucket or type.  Raises NotFound if the type does not exist."""
        bucket_type = type_prefix_of(prefix)
        if bucket_type == UNTYPED:
            return {**SWITCHES, **defaults, **self.own(prefix)}
        if bucket_type not in self._registers:
            type_name = bucket_type.removesuffix(b"\0").decode(errors="replace")
            raise NotFound(f"Unknown bucket type: {type_name}")
        # Unlike an untyped bucket, one with a type keeps siblings by default.
        return {**SWITCHES, **defaults, "allow_mult": True, **self.own(bucket_type), **self.own(prefix)}

    def rows_for(self, prefix: bytes, changes: Mapping[str, Any], n: int) -> list[Row]:
        """Return the rows that make `changes` in a bucket or type whose N is `n`.  The value None resets a property.

        Raises BadRequest or TooLarge.
        """
        if changes.get("n_val") is not None:
            n = count_of("n_val", changes["n_val"], N_MAX)
        new_rows = []
        new_bytes = self._bytes
        for name, value in changes.items():
            text = json.dumps(_checked(name, value, n))
            new_rows.append((prefix, name, self._latest_clock + 1, text))
            new_bytes += self._growth(prefix, name, text)

        if new_bytes > CATALOG_BYTES_MAX:
            raise TooLarge(f"the properties of all buckets may have {CATALOG_BYTES_MAX} bytes: use a bucket type")
        return new_rows

    def raises_n(self, prefix: bytes, changes: Mapping[str, Any], default: int) -> bool:
        """Return whether `changes` give more owners to the keys of a bucket or type.  Raises BadRequest.

        default  the N of the cluster
        """
        bucket_type = type_prefix_of(prefix)
        is_new_type = bucket_type != UNTYPED and bucket_type not in self._registers  # so it has no keys yet
        if "n_val" not in changes or is_new_type:
            return False

        inherited_n: int = default
        if prefix != bucket_type:
            inherited_n = self.own(bucket_type).get("n_val", default)
        old_n: int = self.own(prefix).get("n_val", inherited_n)
        is_reset = changes["n_val"] is None
        new_n = inherited_n if is_reset else count_of("n_val", changes["n_val"], N_MAX)
        return new_n > old_n

    def n_values(self, default: int) -> dict[bytes, int]:
        """Return the N of each bucket and type that has its own, and `default` for the empty prefix."""
        n_values = {b"": default}
        for prefix, registers in self._registers.items():
            register = registers.get("n_val")
            if register is not None and register.text != RESET:
                n_values[prefix] = int(register.text)
        return n_values


def n_finder(n_values: Mapping[bytes, int]) -> Callable[[bytes], int]:
    """Return a function that gives the N of a key, for the result of `Catalog.n_values`."""
    default = n_values[b""]
    if len(n_values) == 1:  # no bucket and no type has an N of its own
        return lambda key: default

    def n_of(key: bytes) -> int:
        """Return the N of the key's bucket, or else of its type, or else the default."""
        return n_values.get(bucket_prefix_of(key)) or n_values.get(type_prefix_of(key), default)

    return n_of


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
        return number if str(value).isdigit() else value  # a word such as "quorum" is kept, so that it follows N
    return value
