"""What a node has produced for its caller, until it is handed out as the next `Ready`.

A Ready has only what is new since the last one.  So the outbox also remembers the state that it has last reported.
"""

from raft.log import Log
from raft.messages import HardState, Message, Snapshot
from raft.ready import Leadership, ReadState, Ready, Role


class Outbox:
    """The parts of the next Ready.  Its entries come from the log, which knows what it has handed out."""

    def __init__(self, log: Log, hard_state: HardState, leadership: Leadership) -> None:
        self.at_once: list[Message] = []  # the messages that may leave before the save
        self.after_save: list[Message] = []
        self.reads: list[ReadState] = []
        self.snapshot: Snapshot | None = None  # one that has come from the leader, and must be saved
        self._log = log
        self._last_number = 0
        self._last_hard_state = hard_state
        self._last_leadership = leadership

    def has_news(self, term: int, vote: int | None, leader: int | None, role: Role) -> bool:
        """Return whether the Ready of a node in this state would have any work for the caller."""
        log = self._log
        before = self._last_hard_state
        reported = self._last_leadership
        return bool(
            self.at_once
            or self.after_save
            or log.taken < log.last_index  # entries to save
            or log.applying < log.committed  # entries to apply
            or self.reads
            or self.snapshot
            or (before.term, before.vote, before.commit) != (term, vote, log.committed)
            or (reported.term, reported.leader, reported.role) != (term, leader, role)
        )

    def take_ready(self, hard_state: HardState, leadership: Leadership) -> Ready:
        """Empty the outbox into a Ready.  That has the hard state and the leadership only if they have changed."""
        self._last_number += 1
        before = self._last_hard_state
        entries = self._log.take_unsaved(self._last_number)

        # A new commit index alone needs no fsync, because a restarted server learns it again.
        term_or_vote_changed = (hard_state.term, hard_state.vote) != (before.term, before.vote)
        ready = Ready(
            number=self._last_number,
            hard_state=hard_state if hard_state != before else None,
            entries=entries,
            snapshot=self.snapshot,
            must_sync=bool(entries or self.snapshot or term_or_vote_changed),
            messages_at_once=self.at_once,
            messages=self.after_save,
            committed=self._log.hand_out_committed(),
            reads=self.reads,
            leadership=leadership if leadership != self._last_leadership else None,
        )

        self.at_once = []
        self.after_save = []
        self.reads = []
        self.snapshot = None
        self._last_hard_state = hard_state
        self._last_leadership = leadership
        return ready
