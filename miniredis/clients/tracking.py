"""Client-side caching: the server tells a client when a key that the client may have cached has changed.

    client A   CLIENT TRACKING ON
    client A   GET price                the server notes that A has read `price`
    client B   SET price 12             the server pushes `invalidate [price]` to A, and forgets the note

The notes cost memory, so `tracking-table-max-keys` bounds them.  If there are more, the oldest keys are invalidated although
they have not changed.  That is safe: the client only reads them again.  In *broadcast* mode there are no notes, and a client
hears of every changed key that begins with one of its prefixes, if its user may read that key.
Both modes go by the key's name, whatever its database is.

An invalidation must never overtake the reply that it invalidates, or the client would keep the old value forever.  So what a
client's own command causes is sent after that command's reply (`Session.held_pushes`).

Source: Redis 7.2 `tracking.c`.  Next: commands/tracking.py.
"""

from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from miniredis.clients.pubsub import remove_subscriber
from miniredis.wire.replies import Push
from serving.shrinking import CHECKED_LENGTHS, shrink

if TYPE_CHECKING:
    from miniredis.engine import Engine
    from miniredis.session import Session

SHRINK_KEYS = 300  # dropped in one turn, after the limit of the table was lowered
CHANNEL = b"__redis__:invalidate"
"""RESP2 has no pushes.  Its clients redirect invalidations to a second connection, which gets them as messages."""


@dataclass(slots=True)
class Tracker:
    """How one client tracks keys: the options of its CLIENT TRACKING ON."""

    broadcast: bool = False
    prefixes: list[bytes] = field(default_factory=list)
    opt_in: bool = False  # only a read after CLIENT CACHING YES is noted
    opt_out: bool = False  # a read after CLIENT CACHING NO is not noted
    no_loop: bool = False  # the client is not told of its own changes
    redirect: int = 0  # the id of the client that gets the invalidations instead; 0 for none
    redirect_broken: bool = False
    caching_said: bool = False  # CLIENT CACHING applies to the next command or transaction

    @property
    def notes_reads(self) -> bool:
        """Whether the keys that the running command reads are to be noted."""
        if self.opt_in:
            return self.caching_said
        has_opted_out = self.opt_out and self.caching_said
        return not self.broadcast and not has_opted_out


class Change(NamedTuple):
    """Which client has changed a key in this turn."""

    client: Session | None  # None unless it was one client alone
    by_script: bool  # as in Redis, NOLOOP does not spare a client the broadcast of what its script has changed


class Tracking:
    """Which clients must be told of a change to which key."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.keys_of: dict[Session, dict[bytes, None]] = {}  # for each connected client that has ever tracked
        self.readers: OrderedDict[bytes, dict[Session, None]] = OrderedDict()  # by key, the oldest first
        self.listeners: dict[bytes, dict[Session, None]] = {}  # by prefix
        self.unsent: dict[bytes, dict[bytes, Change]] = {}  # by prefix and key
        self._tolerated = 0  # the size that the table may still have while it shrinks

    # -- clients --------------------------------------------------------------------------------------------------

    def start(self, session: Session, tracker: Tracker) -> None:
        """Let `session` track keys from now on, as `tracker` says."""
        session.tracker = tracker
        self.keys_of.setdefault(session, {})
        for prefix in tracker.prefixes:
            self.listeners.setdefault(prefix, {})[session] = None
        self.engine.tracked = True
        session.state_changed()

    def stop(self, session: Session) -> None:
        """Send `session` no more invalidations.  As in Redis, its notes count again if it starts tracking again."""
        prefixes = session.tracker.prefixes if session.tracker else ()
        for prefix in prefixes:
            remove_subscriber(self.listeners, prefix, session)
            if prefix not in self.listeners:
                self.unsent.pop(prefix, None)
        session.tracker = None
        session.state_changed()

    def forget(self, session: Session) -> None:
        """Remove all notes of a client whose connection has ended."""
        self.stop(session)
        for key in self.keys_of.pop(session, ()):
            remove_subscriber(self.readers, key, session)
        self.engine.tracked = bool(self.keys_of)

    # -- keys -----------------------------------------------------------------------------------------------------

    def note_read(self, session: Session, keys: Iterable[bytes]) -> None:
        """Note that `session` has read `keys`, if its options ask for that."""
        if session.tracker is None or not session.tracker.notes_reads:
            return
        for key in keys:
            self.readers.setdefault(key, {})[session] = None
            self.keys_of[session][key] = None
        if self._is_full():
            session.schedule()  # so that `end_turn` is called

    def invalidate(self, key: bytes, writer: Session | None) -> None:
        """Tell the clients that may have cached `key`.  `writer` is None if no client that tracks keys has changed it."""
        client = writer.client if writer else None
        by_script = writer is not None and writer.in_script

        # Broadcasts are collected, and sent at the end of the turn.
        for prefix, sessions in self.listeners.items():
            if key.startswith(prefix):
                changed = self.unsent.setdefault(prefix, {})
                is_only_writer = key not in changed or changed[key].client is client
                changed[key] = Change(client if is_only_writer else None, by_script)
                any_listener = next(iter(sessions))
                any_listener.schedule()  # so that `end_turn` is called

        self._invalidate_readers(key, client)

    def invalidate_all(self) -> None:
        """Tell every tracking client to empty its cache."""
        self.readers.clear()
        for session, keys in self.keys_of.items():
            keys.clear()
            self._send(session, None)

    def end_turn(self) -> None:
        """Send one message for each prefix with changed keys, and bring the table back to its limit."""
        unsent = self.unsent
        self.unsent = {}
        for prefix in sorted(unsent):
            changes = sorted(unsent[prefix].items())
            for session in self.listeners.get(prefix, ()):
                keys = []
                for key, change in changes:
                    wants_it = change.by_script or not _skipped_by_noloop(session, change.client)
                    if wants_it and session.account.may_read(key):
                        keys.append(key)
                if keys:
                    self._send(session, keys)

        while self._is_full():
            oldest_key = next(iter(self.readers))
            self._invalidate_readers(oldest_key, writer=None)

    def shrink(self) -> None:
        """Bring the table down to a new limit, by SHRINK_KEYS in each turn."""
        self._tolerated = len(self.readers) - SHRINK_KEYS
        self.end_turn()
        if 0 < self.engine.settings.tracking_table_max_keys < len(self.readers):
            self.engine.call_later(0, self.shrink)
        else:
            self._tolerated = 0

    def _is_full(self) -> bool:
        size = len(self.readers)
        return bool(0 < self.engine.settings.tracking_table_max_keys < size and size > self._tolerated)

    def _invalidate_readers(self, key: bytes, writer: Session | None) -> None:
        """Tell the clients that have read `key`, and forget their notes of it."""
        for session in self.readers.pop(key, ()):
            keys = self.keys_of[session]
            del keys[key]
            if len(keys) in CHECKED_LENGTHS:
                shrink(keys)
            if session.tracker and not session.tracker.broadcast and not _skipped_by_noloop(session, writer):
                self._send(session, [key])

    def _send(self, session: Session, keys: list[bytes] | None) -> None:
        """Send an invalidation of `keys`, or of all keys, to `session` or to the client that it redirects to."""
        tracker = session.tracker
        if tracker is None:
            return
        receiver = self.engine.sessions.get(tracker.redirect) if tracker.redirect else session
        if receiver is None or (receiver.closing and tracker.redirect):
            tracker.redirect_broken = True
            if session.protocol == 3:
                session.push(Push([b"tracking-redir-broken", tracker.redirect]))
        elif receiver.protocol == 3:
            receiver.push(Push([b"invalidate", keys]))
        elif tracker.redirect and receiver.subscriptions:
            receiver.push(Push([b"message", CHANNEL, keys]))


def _skipped_by_noloop(session: Session, writer: Session | None) -> bool:
    """Return whether `session` has made a change itself, and has said NOLOOP."""
    return session is writer and session.tracker is not None and session.tracker.no_loop
