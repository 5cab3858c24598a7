"""How the fields of a hash expire.  As with keys, there are two ways:

    lazy      a command that asks for a field by name removes it if it has expired
    active    the expiry cycle (expiry.py) removes the others, the earliest first

`Database.fields_expired` logs each removal as an HDEL.  So a replica only hides an expired field and waits for its
master, and nothing expires while the log is replayed.  A hash that loses its last field is deleted.

`Database.expiring_hashes` has the earliest deadline of each hash, so the cycle looks only at hashes that are due.  A command
that changes a deadline, or puts a hash under a new key, must call `Database.note_deadlines`.

Source: Redis documentation, HEXPIRE and "Redis hashes"; the replies, events and log of redis-server 7.4.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from miniredis.keyspace.rules import is_expired

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.values.hashes import Hash


def has_expired(db: Database, stored: Hash, field: bytes) -> bool:
    """Return whether `field` has expired, without removing it."""
    at_ms = stored.deadline(field)
    return at_ms is not None and is_expired(at_ms, db.now_ms) and not db.engine.replaying


def live_fields(db: Database, stored: Hash) -> list[bytes]:
    """Return the fields that have not expired, in the order of replies.  Nothing is removed."""
    return [field for field in stored.in_order() if not has_expired(db, stored, field)]


def live_values(db: Database, key: bytes, stored: Hash, fields: Sequence[bytes]) -> list[bytes | None]:
    """Return the values of `fields`, with None for those that are missing or have expired.

    The expired ones are removed, unless expiring is paused.  That may delete `key`.
    """
    expired = {field: None for field in fields if has_expired(db, stored, field)}
    if expired and not db.engine.expiring_paused:
        for field in expired:
            stored.remove(field)
        db.fields_expired(key, stored, expired)
    return [None if field in expired else stored.get(field) for field in fields]


def live_value(db: Database, key: bytes, stored: Hash | None, field: bytes) -> bytes | None:
    """Return the value of one field as `live_values` does, or None if there is no hash."""
    if stored is None:
        return None
    if not stored.deadlines:
        return stored.get(field)
    [value] = live_values(db, key, stored, [field])
    return value
