"""One log line when a store stops answering, and one when it is back.

If limits are not enforced, every request passes, which looks the same as limits that nobody reaches.  So the first
failure is logged with the store's own error (a wrong password, a wrong port, no memory left).  When the store has
answered for CALM_MS without a failure, a second line says how many requests were decided without it.  A store that
fails now and then costs at most two lines a second, whatever the load.

An *overload* is not an outage.  A call may meet a limit of this process, or time out behind our own calls while the store
answers those.  If that counted as a failure of the store, a burst would open the circuit breaker and turn the limits off.
The same holds for one *node* of a cluster that does not answer, because the other nodes still enforce their limits.
"""

import logging
from collections.abc import Callable
from typing import Literal

CALM_MS = 1000
OVERLOAD_LOG_MS = 10_000
"""An overload, or the failure of a node, is logged at most once in this time."""

Cause = Literal["store", "node", "timeout", "own limit"]
"""Why a call has failed.  The errors of the stores have it as `cause`."""


class Outage:
    """Tracks and logs the outages of one store.

    logger      gets warnings, which Python shows even where nobody has set up logging
    meanwhile   what happens to requests while the store is down, as the end of a sentence
    answers     counts the calls that the store has answered; its user adds to it
    lasts       whether there is an outage now
    decided     counts the requests of this outage that were decided without the store; its user adds to it
    """

    def __init__(self, logger: logging.Logger, meanwhile: str, now_ms: Callable[[], int]) -> None:
        self.lasts = False
        self.decided = 0
        self.last_call_failed = False
        self._logger = logger
        self.meanwhile = meanwhile
        self._now_ms = now_ms
        self._failed_at_ms = 0
        self.answers = 0
        self._logged_ms: dict[str, int] = {}  # by the text of the line

    def blames_store(self, error: BaseException, answers_before: int) -> bool:
        """Note a failed call and its cause, and return whether it shows an outage of the whole store.

        answers_before  the value of `answers` when the call began
        """
        cause = "timeout" if isinstance(error, TimeoutError) else getattr(error, "cause", "store")
        has_answered_nobody = self.answers == answers_before
        if cause == "store" or (cause == "timeout" and has_answered_nobody):
            self.failed(error)
            return True

        if cause == "node":
            text = "A node of the store does not answer: %s.  For its keys, %s."
        else:
            text = "Too many calls wait for the store: %s.  For those that fail, %s."
        last_logged_ms = self._logged_ms.get(text)
        if last_logged_ms is None or self._now_ms() - last_logged_ms >= OVERLOAD_LOG_MS:
            self._logged_ms[text] = self._now_ms()
            self._logger.warning(text, str(error) or "no answer in time", self.meanwhile)
        return False

    def failed(self, error: BaseException) -> None:
        """Note that the store did not answer, or refused.  Log it if this begins an outage."""
        self._failed_at_ms = self._now_ms()
        self.last_call_failed = True
        if not self.lasts:
            self.lasts = True
            self.decided = 0
            reason = str(error) or "no answer in time"
            text = "The store does not answer: %s.  Until it does, %s."
            self._logger.warning(text, reason, self.meanwhile, extra={"event": "store lost"})

    def answered(self) -> None:
        """Note that the store answered.  This call is needed only while `lasts` is true."""
        self.last_call_failed = False
        if self.lasts and self._now_ms() - self._failed_at_ms >= CALM_MS:
            self.lasts = False
            text = "The store answers again.  Requests decided without it: %d."
            self._logger.warning(text, self.decided, extra={"event": "store back"})
