"""A quorum write: a new version goes to all N replicas, and the client is answered when W have written it.

Sending a version twice is harmless, because a replica merges it.  So this part of a write may be repeated under a new
ring or at a fallback.  Source: Dynamo §4.5.  Next: overwrite.py adds a step for the writes that keep no siblings.
"""

from functools import partial
from operator import attrgetter
from typing import Any

from ..cluster.ring import Preference
from ..replica import Change
from ..wire.peer import PUT
from .operation import Operation


class Write(Operation):
    """The replication of one new version.  The client's reply gets the encoded copy."""

    __slots__ = ("_arguments", "_is_stored_here", "change")

    counts_of = attrgetter("w", "pw")

    def begin(self, change: Change, copy: bytes, made_from: int, is_stored_here: bool) -> None:
        """Send `copy`, which `change` has led to, to the replicas.  `made_from` is the digest of our copy before it."""
        self.change = change
        self._arguments = (self.key, copy, made_from)
        self._is_stored_here = is_stored_here
        self.ask_holders()

    def ask(self, name: str) -> None:
        """Send the new copy to the node `name`.  If this node has stored it already, that counts as its reply."""
        if name == self.peers.name and self._is_stored_here:
            self.coordinator.when_written(partial(self.on_answer, name, None))
        else:
            self.peers.call(name, PUT, self.version, self._arguments, self.on_answer)

    def take(self, name: str, result: Any) -> None:
        """Count the vote of the node `name`, which has stored the copy."""
        self.agreed.add(name)

    def judge(self) -> None:
        """Answer the client if W replicas have stored the copy."""
        if self.is_met(self.tally.votes(self.agreed)):
            self.on_quorum()

    def on_quorum(self) -> None:
        """Give the client the new copy."""
        _, copy, _ = self._arguments
        self.answer(copy)

    def conclude(self) -> None:
        """Count the write for the log if fallbacks have taken it."""
        if not self.tally.given_up:
            return
        fallbacks = self.agreed.difference(self.tally.holders)
        if fallbacks:
            sentence = "{node} left hints of {count} write{s} on {fallbacks}, since it cannot reach {owners}"
            owners = self.tally.given_up.intersection(self.tally.holders)
            self.coordinator.replica.summaries.note("hint kept", sentence, self.key, fallbacks=fallbacks, owners=owners)

    def shortfall(self) -> str:
        missing = self.unsatisfied("W", self.tally.votes(self.agreed))
        return f"{missing}; the write may still appear"

    def begin_again(self, preference: Preference) -> None:
        again = type(self)(self.coordinator, self.key, self.quorum, preference, self.reply, self.deadline)
        _, copy, made_from = self._arguments
        again.begin(self.change, copy, made_from, is_stored_here=False)
