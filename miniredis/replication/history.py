"""The history of a server's data: a stream of commands, in which a replication id and an offset name one state.

A master appends each change to the stream, and its replicas append the same bytes to theirs.  The *offset* counts these
bytes.  So two servers with the same id and offset have the same data, and a replica that was away needs only the bytes
after its offset: a *partial resync*.  The *backlog* keeps the newest bytes for that purpose.

A replica that is promoted takes a new id, because the old master may go on writing under the old one.  It keeps the old
id as its *second id*, which is valid only up to the offset of the promotion:

                                 offset 700
    id A   ──────────────────────────┬──────────▶ 900     the old master: its 200 bytes will be thrown away
    id B, second id A up to 700      └─────▶ 800          the promoted replica

Another replica at (A, 650) can continue with the new master.  The old master at (A, 900) needs a full resync.

Source: Redis 7.2 `replication.c`, masterTryPartialResynchronization and shiftReplicationId.
"""

from random import Random

from miniredis.persistence.aof_encoding import EXEC, MULTI, Unit, encode, select

NO_ID = "0" * 40
NO_HISTORY = "?"  # the replication id that a replica without data sends


def may_continue(
    replica_id: str, replica_offset: int, my_id: str, my_offset: int, second_id: str, second_until: int, start: int
) -> bool:
    """Return whether a replica needs only bytes of the backlog, which holds the stream from `start` to `my_offset`."""
    same_stream = replica_id == my_id or (replica_id == second_id and replica_offset <= second_until)
    return same_stream and start <= replica_offset <= my_offset


class History:
    """The id, the offset and the backlog of one server.

    A server that has no replicas records nothing.  Its history is not `active`, and then its id and offset mean nothing.
    """

    def __init__(self, random: Random) -> None:
        self._random = random
        self.active = False
        self.id = self.new_id()
        self.second_id = NO_ID
        self.second_until = -1  # the offset of the promotion, or -1 without a second id
        self.start = 0  # the offset at which the backlog begins
        self.backlog = bytearray()
        self.database = -1  # the number in the stream's last SELECT; after -1 the next command gets a SELECT
        # The offsets around the latest run of control messages (PING and GETACK) in the stream.
        self._control_start = 0
        self._control_end = 0

    @property
    def offset(self) -> int:
        """The number of bytes in the whole stream."""
        return self.start + len(self.backlog)

    @property
    def last_write_offset(self) -> int:
        """The offset that a replica must reach to have all changes.  Control messages at the end do not count."""
        ends_with_control = self.offset == self._control_end
        return self._control_start if ends_with_control else self.offset

    def append_changes(self, unit: Unit) -> None:
        """Append the changes of one command, script or transaction to the stream, which advances the offset.

        `unit` lists them, each as a database number and a command.  MULTI and EXEC make a replica apply all or none.
        """
        is_transaction = len(unit) > 1
        if is_transaction:
            self.backlog += MULTI
        for database, request in unit:
            if database != self.database:
                self.backlog += select(database)
                self.database = database
            self.backlog += encode(request)
        if is_transaction:
            self.backlog += EXEC

    def append_control_message(self, *words: bytes) -> None:
        """Append PING or GETACK to the stream.  It changes no data, so it moves the offset but not `last_write_offset`."""
        self._control_start = self.last_write_offset
        self.backlog += encode(words)
        self._control_end = self.offset

    def new_id(self) -> str:
        """Return a random replication id of 40 hexadecimal digits."""
        return f"{self._random.getrandbits(160):040x}"

    def begin(self, replication_id: str, offset: int, database: int = -1) -> None:
        """Forget the past, and record a stream that has reached `offset`."""
        self.active = True
        self.id = replication_id
        self.start = offset
        self.database = database
        self.second_id = NO_ID
        self.second_until = -1
        self.backlog.clear()

    def end(self) -> None:
        """Stop recording.  The id changes, because the data will change while the offset does not."""
        self.begin(self.new_id(), self.offset)
        self.active = False

    def branch(self, replication_id: str) -> None:
        """Go on under a new id, and keep the old one as the second id."""
        self.second_id = self.id
        self.second_until = self.offset
        self.id = replication_id

    def can_continue(self, replication_id: str, offset: int) -> bool:
        """Return whether a replica with this id and offset needs only bytes that are in the backlog."""
        return self.active and may_continue(
            replication_id, offset, self.id, self.offset, self.second_id, self.second_until, self.start
        )

    def since(self, offset: int) -> bytes:
        """Return the bytes after `offset`, which must be in the backlog."""
        return bytes(self.backlog[offset - self.start :])

    def trim(self, offset: int) -> None:
        """Drop the bytes before `offset` from the backlog."""
        if offset > self.start:
            del self.backlog[: offset - self.start]
            self.start = offset
