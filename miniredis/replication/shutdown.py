"""The wait in a graceful shutdown: writes are paused until every replica has acknowledged the last one.

A master replies before its replicas have a write.  If it stopped at once, a replica that lags could be promoted without
that write.  It is not enough that the bytes have been sent, because they may still be in a buffer of the kernel.

    SHUTDOWN or a signal ──▶ wait ──▶ all have acknowledged, or `shutdown-timeout` is over ──▶ save, and end
                              └─────▶ SHUTDOWN ABORT ──▶ the paused writes run

A replica waits for its own replicas in the same way.  It also waits until it has loaded a snapshot that has arrived.

Source: Redis 7.2 `server.c`, prepareForShutdown.
"""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from miniredis.replication.connected_replica import ConnectedReplica

if TYPE_CHECKING:
    from miniredis.engine import Engine, Timer

logger = logging.getLogger("miniredis")

CHECK_S = 0.01  # how often a waiting shutdown looks at the replicas


class Shutdown:
    """Delays the end of one server.  Reads are served meanwhile."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self._deadline_s = 0.0
        self.when_over: list[Callable[[], None]] = []  # each is called once, however the wait ends
        self._timer: Timer | None = None

    @property
    def is_waiting(self) -> bool:
        return self._timer is not None

    @property
    def left_ms(self) -> int:
        """How long the wait may still last."""
        return max(0, round((self._deadline_s - self.engine.replication.running_s()) * 1000))

    def delay(self, end_server: Callable[[], object]) -> bool:
        """Call `end_server` after the wait.  Return False, and do nothing, if there is no reason to wait.

        If a shutdown is waiting already, it keeps its deadline and its `end_server`.
        """
        engine = self.engine
        seconds = self.engine.settings.shutdown_timeout
        may_begin = not self.is_waiting and seconds > 0
        awaited = self._awaited() if may_begin else []
        if awaited:
            logger.info("Writes are paused, and the shutdown waits up to %d s for %s", seconds, ", ".join(awaited))
            self._deadline_s = engine.replication.running_s() + seconds
            engine.pause.set_for_shutdown(True)
            if engine.replication.is_master:  # the request is part of the stream, to which a replica adds nothing
                engine.replication.master.ask_for_acknowledgements()
            self._timer = engine.call_later(0, lambda: self._check(end_server))
        return self.is_waiting

    def _check(self, end_server: Callable[[], object]) -> None:
        if self._awaited() and self.left_ms:
            self._timer = self.engine.call_later(CHECK_S, lambda: self._check(end_server))
        else:
            end_server()

    def _awaited(self) -> list[str]:
        """Return the name of each thing that the shutdown should wait for."""
        names = [f"replica {replica.name}" for replica in self.lagging()]
        if self.engine.replication.is_loading:
            names.append("the loading of the master's snapshot")
        return names

    def lagging(self) -> list[ConnectedReplica]:
        """Return the replicas that have not acknowledged the last write, except those that never acknowledge."""
        replication = self.engine.replication
        offset = replication.history.last_write_offset
        behind = [replica for replica in replication.master.replicas if replica.acked_offset < offset]
        return [replica for replica in behind if not replica.is_pre_psync]

    def finish(self) -> None:
        """Stop waiting because the server ends, and log what it gives up on.  Writes stay paused."""
        if self.is_waiting:
            for replica in self.lagging():
                self.engine.replication.master.drop(replica, "the shutdown waits no longer")
        self._stop_waiting()
        for name in self._awaited():
            self.give_up_on(name)

    def stop_waiting_for(self, replica: ConnectedReplica, reason: str) -> None:
        """Go on without a replica that is being dropped, if a shutdown waits for it."""
        if not self.is_waiting or replica not in self.lagging():
            return
        self.give_up_on(f"replica {replica.name}")
        if not replica.session.connection.closing:
            replica.session.connection.abort(reason)  # a graceful close would wait for this replica again

    def give_up_on(self, name: str) -> None:
        logger.warning("The shutdown gives up on %s, so a failover may lose writes", name)

    def abort(self) -> bool:
        """Let the paused writes run, and give each waiting SHUTDOWN its error.  Return False if no shutdown waits."""
        if not self.is_waiting:
            return False
        logger.warning("The shutdown is aborted, and the server goes on")
        self._stop_waiting()
        self.engine.pause.set_for_shutdown(False)
        blocked_clients = self.engine.blocked_clients
        for session, blocked in list(blocked_clients.sessions.items()):
            if blocked.command.name == "shutdown":
                blocked_clients.time_out(session)
        return True

    def _stop_waiting(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self.when_over:
            callback = self.when_over.pop()
            callback()
