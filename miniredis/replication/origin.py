"""The origin of a server's data, which keeps a master that has restarted empty from wiping its replicas.

A master that should keep its data, and finds none at its start, draws a random *origin*.  Snapshots carry the origin to
later starts and to the replicas.  So it stays the same through restarts and failovers, unlike the replication id.

A replica with keys refuses a full resync if its master *began empty*, and has another origin than the replica.
It keeps its data until it is promoted, or until a new REPLICAOF tells it to copy.  Sentinels promote it by themselves.

A replica that has restarted too cannot tell a lost disk from a reset on purpose.  So it refuses only a snapshot without
keys, and only for about a minute.  Then it saves its data (full_resync.py), and copies the master.

Another origin alone proves no loss: an operator may have restored a backup, or may have let the master copy another server.
And an empty snapshot proves nothing either: FLUSHALL causes one too, and a single write would hide the loss.

Data has no origin if it comes from Redis, from a cache without files, or from a cluster, which forbids REPLICAOF.

Redis has no origins.  Its replicas copy whoever answers at their master's address.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

ID_FIELD = "mini-origin"
BEGAN_EMPTY_FIELD = "mini-began-empty"


class Origin(NamedTuple):
    """Where some data comes from."""

    id: str = ""  # 40 hexadecimal digits, or "" if that is not known
    began_empty: bool = False  # the master that has the data found no keys at its last start
    is_new: bool = False  # it found no files either, and so drew the id; no snapshot carries this

    def aux_fields(self) -> dict[str, str]:
        """Return the auxiliary fields for a snapshot.  Redis skips those that it does not know."""
        fields = {}
        if self.id:
            fields[ID_FIELD] = self.id
        if self.began_empty:
            fields[BEGAN_EMPTY_FIELD] = "1"
        return fields


def origin_in(aux_fields: Mapping[bytes, bytes]) -> Origin:
    """Return the origin that the auxiliary fields of a snapshot name."""
    origin_id = aux_fields.get(ID_FIELD.encode(), b"")
    if not re.fullmatch(rb"\w{40}", origin_id):
        return Origin()
    return Origin(origin_id.decode(), began_empty=BEGAN_EMPTY_FIELD.encode() in aux_fields)
