"""The plain path of a request: find its command, check that it may run, run it, and reply.

The checks are in Redis's order (`server.c`, processCommand), because the order decides which error the client sees.
This path is right for every request.  fast.py skips it if no check can fail.

Several calls stand between the socket and a command's function, because other callers enter on the way:

    Session.run         takes one client's requests in order
    run_checked         checks one request
    Session.carry_out   times and counts a command; EXEC and scripts enter here
    Engine.call         calls its function, and queues its changes for the log and the replicas

Next: `Engine.call` in engine.py.
"""

from typing import TYPE_CHECKING

from miniredis.absent_commands import absent_error
from miniredis.clients.blocking import Wait
from miniredis.command import Command, Flag, find
from miniredis.errors import Redirection, RedisError, unknown_command, unknown_subcommand, wrong_arity
from miniredis.wire.replies import NO_REPLY, QUEUED
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session

SUBSCRIBING = {"subscribe", "ssubscribe", "psubscribe", "unsubscribe", "sunsubscribe", "punsubscribe"}
"""The commands that reply with one push per channel."""

IN_SUBSCRIPTION = SUBSCRIBING | {"ping", "quit", "reset"}
"""The commands that a subscribed RESP2 client may send.  It could not tell other replies from messages."""

UNQUEUED = {"exec", "discard", "multi", "watch", "quit", "reset"}
"""The commands that run at once inside MULTI."""


def run_checked(session: Session, request: Request) -> None:
    """Check `request`.  Then refuse it, postpone it during CLIENT PAUSE, queue it for EXEC, or run it."""
    engine = session.engine
    command = find(request, engine.commands)
    if command is not None and command.runs_program:
        command = engine.scripts.declared(command, request)  # a script may declare that it only reads, for example

    # This name is only for CLIENT LIST.
    session.last_command = "NULL" if command is None or unknown_below(command, request) else command.name

    try:
        command = _check_request(command, request)
        _check_permission(session, command, request)
        if engine.cluster is not None:
            engine.cluster.check(session, command, request)
        _check_state(session, command)
    except RedisError as error:
        _refuse(session, command, request, error)
        return

    if engine.pause.holds(session, command, request):
        session.queue.append(request)
        engine.pause.hold(session)
        return

    if session.in_transaction and command.name not in UNQUEUED:
        queue_for_exec(session, command, request)
        session.reply(QUEUED)
    else:
        _perform(session, command, request)
    if not session.blocked:
        session.end_command()


def queue_for_exec(session: Session, command: Command, request: Request) -> None:
    """Add a request that has passed the checks to the session's transaction."""
    if not (session.transaction_failed or session.transaction_broken):  # else EXEC would not run it
        session.transaction.append((command, request))


def _perform(session: Session, command: Command, request: Request) -> None:
    """Run a command that has passed the checks, and queue its reply or block the client."""
    engine = session.engine

    # These two conditions are for rare modes.  Usually both are false.
    if session.subscriptions or session.in_transaction or session.tracker:
        session.held_pushes = []  # a message that this command causes for its own client must follow the reply
    if session.no_touch and command.name != "touch":
        engine.touching = False  # CLIENT NO-TOUCH: for eviction, this command does not count as a use of its keys

    reply = session.carry_out(command, request)
    engine.touching = True

    if isinstance(reply, Wait):
        session.reply(NO_REPLY)  # sends no reply, but a monitor gets the lines about its own commands
        engine.end_unit()
        engine.blocked_clients.block(session, command, request, reply)
    else:
        session.reply(reply)  # first, because the blocked clients that this command wakes are served later
        engine.end_unit()
    if session.held_pushes is not None:
        session.release_pushes()


def _refuse(session: Session, command: Command | None, request: Request, error: RedisError) -> None:
    """Reply to a rejected request with `error`.  An open transaction fails too."""
    if command is not None and not unknown_below(command, request):
        session.engine.stats.commands[command.name].rejected += 1
    if command is not None and command.name == "exec":
        session.end_transaction()
        session.engine.feed_monitors(session, request)  # so that monitors see the transaction end
        if not isinstance(error, Redirection):
            error = RedisError(f"EXECABORT Transaction discarded because of: {error.text.removeprefix('ERR ')}")
    elif session.in_transaction:
        session.transaction_failed = True
    session.engine.stats.count_error(error.code)
    session.reply(error)
    session.end_command()


def _check_request(command: Command | None, request: Request) -> Command:
    """Return `command` if it exists and `request` has the right number of words for it.  Raises RedisError."""
    if command is None:
        raise absent_error(request) or unknown_command(request)
    if unknown_below(command, request):
        raise absent_error(request) or unknown_subcommand(request)
    if command.handler is None or not command.accepts(len(request)):
        raise wrong_arity(command.name)
    return command


def _check_permission(session: Session, command: Command, request: Request) -> None:
    """Raise RedisError if this client may not send `request`."""
    engine = session.engine
    if command.name == "debug" and not _may_debug(session):
        raise RedisError(
            'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can run it '
            "from a local connection, otherwise you need to set this option in the configuration file, and then "
            "restart the server."
        )
    flags = command.flags
    if not session.authenticated and engine.acl.auth_required and not flags & Flag.NO_AUTH:
        raise RedisError("NOAUTH Authentication required.")
    if session.in_transaction and flags & Flag.NO_MULTI:
        raise RedisError("ERR Command not allowed inside a transaction")
    engine.acl.check(session, command, request)


def _check_state(session: Session, command: Command) -> None:
    """Raise RedisError if the present state of the server or of the session forbids `command`.  This may evict keys."""
    engine = session.engine
    flags = command.flags
    if engine.guards:  # the server is in a special state, such as having `maxmemory` or a failed disk
        engine.check_memory_and_disk(session, command)
    if engine.replication.may_refuse:
        engine.replication.check(session.flags_of(command))
    if session.protocol == 2 and session.subscriptions and command.name not in IN_SUBSCRIPTION:
        raise RedisError(
            f"ERR Can't execute '{command.name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
            "are allowed in this context"
        )
    if engine.loading and not session.flags_of(command) & Flag.LOADING:
        raise RedisError("LOADING Redis is loading the dataset in memory")
    if "busy" in engine.guards and not flags & Flag.ALLOW_BUSY:  # a script is running for too long
        raise engine.scripts.busy_error()
    if (session.monitoring or session.peer) and flags & (Flag.WRITE | Flag.READONLY | Flag.MAY_REPLICATE):
        raise RedisError("ERR Replica can't interact with the keyspace")
    if session.peer and command.name not in ("replconf", "ping", "quit"):  # a reply would corrupt the stream
        raise RedisError("ERR Command is not valid when client is a replica.")


def _may_debug(session: Session) -> bool:
    allowed = session.engine.settings.enable_debug_command
    return bool(allowed == "yes" or (allowed == "local" and session.is_local))


def unknown_below(command: Command, request: Request) -> bool:
    """Return whether `request` names a subcommand that the container `command` does not have."""
    return bool(command.subcommands) and len(request) > 1
