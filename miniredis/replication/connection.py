"""The replica's connection to its master: the only socket of replication that is not a client's.

To the server the master is one more client, so its connection takes turns with the others, and an acknowledgement leaves
like a reply.  But its bytes go to replica.py, and the limits for clients do not apply to it.
"""

from typing import TYPE_CHECKING

from miniredis.client import BLOCKED, Client, shown_address
from miniredis.replication.replica import CONNECTING, Replica
from miniredis.session import Session
from miniredis.settings.listening import outgoing_options
from miniredis.settings.option_kinds import dialed
from serving.connection import Limits
from serving.kernel_buffers import input_left_in
from serving.open_connections import OpenConnections
from serving.resolver import create_connection

if TYPE_CHECKING:
    from miniredis.server import Server


async def connect(server: Server, replica: Replica) -> None:
    """Connect `replica` to its master, or tell it why that failed."""
    settings = server.settings
    host, port = dialed(settings.dial, replica.host, replica.port)
    try:
        options = outgoing_options(settings)
        await create_connection(lambda: MasterConnection(server, replica), host, port, **options)
    except (OSError, ValueError) as error:
        replica.lose(f"there is no connection: {error}")


class MasterConnection(Client):
    """Passes the master's bytes to the replica, and sends what the replica has queued in its session."""

    leaves_cycles = True

    def __init__(self, server: Server, replica: Replica) -> None:
        super().__init__(server)
        self.connections = OpenConnections()
        self.limits = Limits()
        self.replica = replica

    def made(self) -> None:
        self.engine = engine = self.server.engine
        self.counted = engine.stats
        address = shown_address(self.transport.get_extra_info("peername"))
        local_address = shown_address(self.transport.get_extra_info("sockname"))
        self.session = session = Session(engine, address=address, local_address=local_address)
        session.connection = self
        session.become_master()
        self.server.sleeping.hold_if_asleep(self)
        if self.replica.state == CONNECTING:
            self.replica.connected(session, self.server.persistence)
            self.server.after_background_work()
        else:  # the role has changed meanwhile
            self.abort()

    def data_received(self, data: bytes) -> None:
        """Hand the master's bytes to the replica, and pause reading if it cannot apply them now."""
        if self.held or len(data) > self.unsliced_bytes:
            self.receive_in_slices(data)
        elif self.replica.session is self.session:
            self.replica.receive(data)
            if self.session.blocked:
                self.hold(BLOCKED, deaf=True)  # TCP holds the master back, so the stream piles up there and not here
            elif self.server.gate.over_limit and self.engine.to_flush:  # the stream has messages for our subscribers
                self.server.wait_for_room(self)
            self.server.after_background_work()

    def awaited_bytes(self) -> int:
        return 0

    def backlog_grew(self, size: int) -> None:
        """Stop reading if much input waits.  A client would be dropped at its limit instead."""
        self.read_ahead(size)

    def resumed(self) -> None:
        self.data_received(b"")

    def flush_session(self) -> None:
        """Queue the replica's output for its master, and resume reading or close as its session asks."""
        session = self.session
        session.scheduled = False
        if session.closing:
            self.abort(session.closing)
            return
        if session.out:
            self.only_checks_health = False  # WAIT counts an acknowledgement, so that waits for the fsync
            self.server.queue_replies(self)
        if not session.blocked:
            self.resume(BLOCKED)

    def lost(self, why: Exception | str | None) -> None:
        """Tell the replica that its link to the master has ended."""
        if self.replica.session is self.session:
            # `why` is a text if this server has closed the connection.  Otherwise the master may have died, and the replica
            # must still get the stream that has arrived behind the snapshot.
            if self.replica.is_loading and not isinstance(why, str):
                self.replica.receive(bytes(self.backlog) + input_left_in(self.transport))
            self.replica.lose(str(why or "the master has closed the connection"))
        self.session.end()
