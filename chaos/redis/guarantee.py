"""What a crash may lose.  That depends on the server's settings, which an operator may change while it runs.

    settings                 a killed process loses         a power failure loses
    none                     nothing                        nothing
    appendfsync always       nothing                        nothing
    appendfsync everysec     nothing                        the last two seconds
    appendfsync no           nothing                        all since the log was last known to be durable
    appendonly no            all since the last snapshot    the same

A restart brings back the settings of the start.  It reads a log that was switched on later, if it has save points.

Source: redis.io/docs, "Redis persistence"; docs/durability.md.
"""

from chaos.redis.checker import History

# Seconds of acknowledged writes that a power failure may take; everysec waits up to two for a slow fsync to end.
WINDOW_S = {"always": 0.0, "everysec": 2.0}


class Guarantee:
    """Follows the settings of one server, and tells `history` which writes each crash may have lost."""

    def __init__(self, history: History, appendfsync: str, appendonly: bool, defaults: bool = False) -> None:
        self.starts_from_log = appendonly
        self._defaults = defaults
        self.appendfsync_is_given = not defaults
        self._appendfsync_at_start = appendfsync
        self.appendfsync = appendfsync
        self.logged = appendonly  # each write gets into the files that the next start reads
        self.durable_until = 0.0  # every write that was acknowledged until then is durable
        self._history = history

    @property
    def may_exit(self) -> bool:
        """Whether the server may end when its disk fails."""
        return self.appendfsync == "always" and self.appendfsync_is_given

    def started(self) -> None:
        """Note that a new process serves.  It has made its log durable."""
        self.appendfsync = self._appendfsync_at_start
        self.appendfsync_is_given = not self._defaults
        self.logged = self.starts_from_log
        if self.logged:
            self.durable_until = self._history.now()

    def settings_will_change(self) -> None:
        """Note what the present settings have made durable so far."""
        if self.logged and self.appendfsync in WINDOW_S:
            self.durable_until = max(self.durable_until, self._history.now() - WINDOW_S[self.appendfsync])

    def saved(self, requested_at: float) -> None:
        """Note that a snapshot is complete, which was asked for at the time `requested_at`."""
        self.durable_until = max(self.durable_until, requested_at)

    def crashed(self, at: float, power_failed: bool) -> None:
        """Note a crash at the time `at`.  Call this after the last replies have arrived."""
        history = self._history
        if not self.logged or (power_failed and self.appendfsync == "no"):
            history.losses.append((self.durable_until, history.now()))
        elif power_failed and self.appendfsync == "everysec":
            history.power_failures.append((at, history.now()))
