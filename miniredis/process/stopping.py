"""How a server ends: by a graceful shutdown at SHUTDOWN or a signal, or at once if its log fails.

The second happens only if the user has given `appendfsync always`.

Both must make sure that no write is acknowledged after the data was last saved.  `Server.stop` then closes the sockets.

`server.rescuing` means that a script has run for too long, and that other clients are being answered in the middle of it.
"""

import logging
from typing import TYPE_CHECKING

from miniredis.client import ENDING
from miniredis.process.host import ShutdownOptions

if TYPE_CHECKING:
    from miniredis.server import Server

logger = logging.getLogger("miniredis")


def shut_down(server: Server, options: ShutdownOptions) -> bool:
    """Carry out a SHUTDOWN, or begin its wait for replicas.  Return False if a save failed and the server continues.

    While a script runs too long, only NOSAVE ends the server; any other SHUTDOWN raises Busy.  The script's changes
    are incomplete, so they are neither saved nor logged.
    """
    if server.rescuing and options.save is not False:
        raise server.engine.scripts.busy_error()
    may_wait = not options.now and not server.rescuing
    if may_wait and server.engine.shutdown.delay(lambda: _save_and_end(server, options)):
        return True
    return _save_and_end(server, options)


def _save_and_end(server: Server, options: ShutdownOptions) -> bool:
    if not server.persistence.prepare_stop(options) and not options.force:
        server.engine.shutdown.abort()
        return False
    server.engine.shutdown.finish()
    if server.rescuing:
        server.engine.abandon_unit()
        server.engine.scripts.caller.connection.abort("shutdown")
    _stop_serving(server)
    server.request_stop(0)
    return True


def _stop_serving(server: Server) -> None:
    """Run no further request.

    The data is saved, but the event loop still runs for some turns.  A write that is acknowledged in them would be lost.
    """
    server.ending = True
    server.stop_talking_to_peers()
    server.engine.replication.master.flush()
    server.listener.stop_accepting()
    for connection in server.connections:
        connection.hold(ENDING)
    for session in server.engine.sessions.values():
        session.closing = session.closing or "shutdown"


def fail(server: Server, reason: str) -> None:
    """Stop the server before another reply is sent, because nothing may be acknowledged any more."""
    logger.critical("%s: exiting", reason)
    server.failed = True
    server.engine.shutdown.finish()
    server.stop_talking_to_peers()
    server.gate.drop_all()  # the replies that wait for an fsync
    server.answering.clear()  # the clients that would get replies at the end of this turn
    if server.rescuing:
        server.engine.abandon_unit()
    for connection in server.connections:
        connection.abort("server failure")
    server.request_stop(1)
