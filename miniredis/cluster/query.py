"""What routing.py must know of a request: its keys, and what its command and its client allow.

The channels of SPUBLISH and SSUBSCRIBE, the *shard channels*, belong to slots as keys do.  So they count as keys here.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from miniredis.command import Command, Flag
from miniredis.errors import RedisError
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session

SHARD_CHANNELS = {"spublish": slice(1, 2), "ssubscribe": slice(1, None), "sunsubscribe": slice(1, None)}
"""The commands whose channels belong to slots as keys do, and where they name them."""


def keys_of(command: Command, request: Request) -> Sequence[bytes]:
    """Return the keys or shard channels of `request`.  A malformed one has none, and gets its command's own error."""
    if command.name in SHARD_CHANNELS:
        return request[SHARD_CHANNELS[command.name]]
    try:
        keys = command.keys(request)
    except RedisError:
        return ()
    if command.runs_program:  # a script or a function
        announced = int(request[2])  # EVAL script numkeys key ...
        if len(keys) < announced:
            return ()
    return keys


class Query:
    """A client's `command` on one or more `keys`.  Each fact is worked out only if routing asks for it."""

    __slots__ = ("_client", "_command", "keys")

    def __init__(self, client: Session, command: Command, keys: Sequence[bytes]) -> None:
        self._client = client
        self._command = command
        self.keys = keys

    @property
    def is_write(self) -> bool:
        return bool(self._client.flags_of(self._command) & Flag.WRITE)

    @property
    def is_allowed_while_down(self) -> bool:
        """Whether the settings let a node serve such keys while the cluster is down.  That never includes writes."""
        settings = self._client.engine.settings
        if self._is_about_channels:
            return settings.cluster_allow_pubsubshard_when_down
        return settings.cluster_allow_reads_when_down

    @property
    def accepts_replica(self) -> bool:
        """Whether a replica may serve a read: the client has said READONLY, or the keys are channels."""
        return self._client.reads_replica or self._is_about_channels

    @property
    def has_said_asking(self) -> bool:
        """Whether ASKING came before the request.  RESTORE-ASKING and MIGRATE imply it."""
        return self._client.asking or bool(self._command.flags & Flag.ASKING) or self._moves_keys

    def missing_keys(self) -> list[bytes]:
        """Return the keys that the request needs and this node lacks.  Channels and MIGRATE need none.

        Like any lookup, this removes the keys that have expired, also those of MIGRATE.
        """
        if self._is_about_channels:
            return []
        missing = [key for key in self.keys if not self._is_here(key)]
        return [] if self._moves_keys else missing

    def _is_here(self, key: bytes) -> bool:
        """Return whether `key` exists.  A key that MIGRATE is sending counts even if it has expired."""
        # The copy of such a key may not have arrived yet, so the client must not be sent to the new owner.
        return key in self._client.engine.keys_in_flight or self._client.database.peek(key) is not None

    @property
    def _is_about_channels(self) -> bool:
        return self._command.name in SHARD_CHANNELS

    @property
    def _moves_keys(self) -> bool:
        """Whether the command is MIGRATE, which must run at either end of a slot's move."""
        return self._command.name == "migrate"
