"""The commands of a pipeline that wait for the disk together.

A write is answered after its fsync.  If the next command began only then, each write of a pipeline would need an fsync of
its own.  So a write of one key *overlaps* the writes before it: it begins before they are answered (group commit).

    SET a 1   ├──────────────┤
    SET b 2    ├─────────────┤                  one fsync serves both
    MGET a b                  ├──┤              any other command waits until they are answered

Two rules hide this from the client.  The replies leave in the order of the requests.  And a command waits while an
earlier one may still change its key.  A single node has changed the key as soon as the command has begun, except for DEL,
which reads first.  So on a single node the reads of one key overlap too.

In a cluster, writes of different keys have different owners, so another client may see them in another order.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from ..network.peers import Reply
from .redis_commands import Keyspace, Session

WRITES = {b"SET", b"KV.PUT", b"KV.DEL"}
READS = {b"GET", b"KV.GET"}
DELETES = {b"DEL", b"UNLINK"}

COMMANDS_MAX = 128
"""The limit for all connections of a node together, so that the last command does not wait until its timeout."""
BYTES_MAX = 1024 * 1024
"""The limit for the requests of one connection, and for the stored copies that their replies may contain."""


@dataclass(slots=True)
class _Command:
    """A command that has begun, and whose reply has not left yet."""

    name: bytes  # of its key
    size: int
    is_changing: bool = False  # whether later commands on its key must wait
    has_ended: bool = False
    result: Any = None


class Pipeline:
    """The overlapping commands of one connection.

    reply       gets the result of each command, in the order of the requests
    on_room     called after each result, since a command that had to wait may begin now
    """

    def __init__(self, keyspace: Keyspace, reply: Reply, on_room: Callable[[], None]) -> None:
        self._keyspace = keyspace
        self._node = keyspace.node
        self._reply = reply
        self._on_room = on_room
        self.commands: deque[_Command] = deque()
        self._bytes = 0
        self._changing: set[bytes] = set()  # the names of the keys that these commands may still change

    def admits(self, request: list[bytes]) -> bool:
        """Return whether `request` may begin now, beside the commands that are under way."""
        if not self._may_overlap(request):
            return False
        has_room = self._keyspace.overlapping < COMMANDS_MAX and self._bytes < BYTES_MAX
        return has_room and request[1] not in self._changing

    def _may_overlap(self, request: list[bytes]) -> bool:
        """Return whether `request` is about one key, and would otherwise have to wait for an fsync."""
        if len(request) < 2:
            return False
        verb = request[0].upper()
        if verb in DELETES:
            return len(request) == 2
        if verb in READS:
            return bool(self.commands) and self._node.view.is_alone
        return verb in WRITES

    def begin(self, request: list[bytes]) -> None:
        """Begin a request that `admits` has accepted."""
        name = request[1]
        stored_bytes = self._node.replica.size(self._keyspace.prefix + name)
        command = _Command(name, size=sum(map(len, request)) + stored_bytes)
        self.commands.append(command)
        self._bytes += command.size
        self._keyspace.overlapping += 1

        takes_effect_at_once = self._node.view.is_alone and request[0].upper() not in DELETES
        if not takes_effect_at_once:
            self._changing.add(name)
            command.is_changing = True

        # A Session has one callback for its results, so each command gets a Session of its own.
        Session(self._keyspace, partial(self._on_result, command)).execute(request)

    def _on_result(self, command: _Command, result: Any) -> None:
        """Keep the result of a command, and pass on all results that no earlier command holds back."""
        command.has_ended = True
        command.result = result
        while self.commands and self.commands[0].has_ended:
            oldest = self.commands.popleft()
            self._bytes -= oldest.size
            self._keyspace.overlapping -= 1
            if oldest.is_changing:
                self._changing.remove(oldest.name)
            self._reply(oldest.result)
            oldest.result = None  # the traceback of an error leads back here, and that cycle would hold the request
        self._on_room()
