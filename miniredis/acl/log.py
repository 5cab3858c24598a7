"""The ACL log: the latest denied requests and authentication failures.

A client that repeats one mistake must not push everything else out of the log.  So a denial that equals a recent one only
increases the count of that entry.

Source: Redis 7.2 `acl.c`, addACLLogEntry.
"""

from collections import deque
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from miniredis.acl.selectors import Denial, Reason
from miniredis.clients.listing import line_of

if TYPE_CHECKING:
    from miniredis.engine import Engine
    from miniredis.session import Session

RECENT_ENTRIES = 10
RECENT_MS = 60_000


class Incident(NamedTuple):
    """What was denied to whom.  The fields have the names and the order that ACL LOG shows."""

    reason: str
    context: str  # toplevel, multi or lua
    object: bytes
    username: bytes


@dataclass(slots=True)
class Entry:
    """An incident, and how often it has happened."""

    id: int
    incident: Incident
    created_ms: int
    updated_ms: int = 0
    count: int = 0
    client: str = ""  # the line of CLIENT LIST for the latest client


class AccessLog:
    """At most `acllog-max-len` entries, the newest first."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.entries: deque[Entry] = deque()
        self.next_id = 0

    def add(self, session: Session, denial: Denial, username: bytes) -> None:
        """Count a denial for INFO, and note it in the log."""
        engine = self.engine
        reason = denial.reason.name.lower()
        if denial.reason is Reason.AUTH:
            engine.stats.failed_authentications += 1
        else:
            engine.stats.denials[reason] += 1

        if session.in_script:
            context = "lua"
        elif session.in_transaction or session.in_exec:
            context = "multi"
        else:
            context = "toplevel"

        entry = self._pop_or_create_entry(Incident(reason, context, denial.name, username))
        entry.count += 1
        entry.updated_ms = engine.now_ms
        entry.client = line_of(session.client)
        self.entries.appendleft(entry)
        while len(self.entries) > engine.settings.acllog_max_len:
            self.entries.pop()

    def _pop_or_create_entry(self, incident: Incident) -> Entry:
        """Remove and return the recent entry for `incident`, or return a new one."""
        now_ms = self.engine.now_ms
        for entry in islice(self.entries, RECENT_ENTRIES):
            if entry.incident == incident and now_ms - entry.updated_ms <= RECENT_MS:
                self.entries.remove(entry)
                return entry
        self.next_id += 1
        return Entry(self.next_id - 1, incident, now_ms)
