"""A fast path for routing.  You may skip this file: it only recognises the requests that routing.py would let run."""

from binascii import crc_hqx

from miniredis.cluster.query import SHARD_CHANNELS, keys_of
from miniredis.command import Command
from miniredis.keyspace.slots import OPENING_BRACE, SLOT_MASK, digits_of, key_slot
from miniredis.wire.requests import Request


class FastRouting:
    """Knows the slots that need no further look: this node owns them, they are not moving, and the cluster is up."""

    __slots__ = ("_is_served", "_slots")

    def __init__(self) -> None:
        self._slots = -1
        self.use(0)

    def use(self, slots: int) -> None:
        """Turn the bit set `slots` into a table with one byte for each slot.  The byte is 0 unless the slot is in the set."""
        if slots != self._slots:
            self._slots = slots
            self._is_served = digits_of(slots).replace("0", "\0").encode()

    def serves(self, command: Command, request: Request) -> bool:
        """Return True if `request` surely runs here.  It has the right number of words, and is not EXEC."""
        if command.has_one_key:
            key = request[command.first_key]
            if OPENING_BRACE in key:  # this is `key_slot`, without its two calls
                _, _, after_brace = key.partition(b"{")
                tag, closing_brace, _ = after_brace.partition(b"}")
                if tag and closing_brace:
                    key = tag
            slot = crc_hqx(key, 0) & SLOT_MASK
            return self._is_served[slot] != 0

        if not command.first_key and command.find_keys is None:  # it has no keys
            return command.name not in SHARD_CHANNELS

        slots = set(map(key_slot, keys_of(command, request)))
        if not slots:
            return True
        return len(slots) == 1 and self._is_served[slots.pop()] != 0
